//! The ping extension of admission: words such as `name=value`, separated by single spaces. A
//! reader skips the words that it does not know.

use super::MOST_PASSWORDS;
use crate::bus::Extension;
use std::fmt;

/// A secret, a pass, a check, a challenge or a proof. Its text is 32 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Token(pub(super) [u8; 16]);

impl Token {
    pub(super) fn start_of(hash: &[u8; 32]) -> Token {
        Token(*hash.first_chunk().expect("a hash is longer"))
    }

    pub(super) fn parse(text: &str) -> Option<Token> {
        let number = u128::from_str_radix(text, 16).ok().filter(|_| text.len() == 32)?;
        Some(Token(number.to_be_bytes()))
    }

    /// Whether both are the same, in a time that says nothing about them.
    pub(super) fn is(self, other: Token) -> bool {
        std::hint::black_box(u128::from_ne_bytes(self.0) ^ u128::from_ne_bytes(other.0)) == 0
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

impl fmt::Debug for Token {
    /// Prints no secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token")
    }
}

/// A ping's part in admission.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Message {
    /// From the end that has connected: its pass for the receiver.
    pub(crate) pass: Option<Token>,
    /// From that end, in a MEET: its answers to the challenge.
    pub(crate) proofs: Vec<Token>,
    /// From the end that has accepted: the check of its pass for the receiver.
    pub(crate) check: Option<Token>,
    /// From that end, while it does not believe the link.
    pub(crate) challenge: Option<Token>,
}

impl Message {
    /// Removes the message from a ping's extensions. It may be the only one, and then the others
    /// must not count as withdrawn.
    pub(crate) fn take(extensions: &mut Vec<Extension>) -> Message {
        let at = extensions.iter().position(|it| matches!(it, Extension::Admission(_)));
        match at.map(|at| extensions.remove(at)) {
            Some(Extension::Admission(text)) => Message::parse(&text),
            _ => Message::default(),
        }
    }

    /// `None` if it says nothing.
    pub(crate) fn to_extension(&self) -> Option<Extension> {
        let single = [("pass", self.pass), ("check", self.check), ("challenge", self.challenge)];
        let all = single.into_iter().chain(self.proofs.iter().map(|it| ("proof", Some(*it))));
        let words: Vec<_> = all.filter_map(|(name, it)| Some(format!("{name}={}", it?))).collect();
        (!words.is_empty()).then(|| Extension::Admission(words.join(" ")))
    }

    /// A malformed word counts as unknown.
    fn parse(text: &str) -> Message {
        let mut message = Message::default();
        for (name, value) in text.split(' ').filter_map(|word| word.split_once('=')) {
            let token = Token::parse(value);
            match name {
                "pass" => message.pass = token,
                "proof" if message.proofs.len() < MOST_PASSWORDS => message.proofs.extend(token),
                "check" => message.check = token,
                "challenge" => message.challenge = token,
                _ => {}
            }
        }
        message
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_read_as_it_was_written() {
        let [pass, check, challenge] = [0, 1, 255].map(|byte| Some(Token([byte; 16])));
        let message = Message { pass, proofs: vec![Token([3; 16]); 2], check, challenge };
        let mut extensions = Vec::from_iter(message.to_extension());
        assert_eq!(Message::take(&mut extensions), message);
        assert_eq!(extensions, []);
        assert_eq!(Message::default().to_extension(), None);
    }

    #[test]
    fn unknown_malformed_and_surplus_words_are_skipped() {
        assert_eq!(Message::parse("later=1 pass=12 check  proof=é"), Message::default());
        let guesses = format!("proof={} ", Token([3; 16])).repeat(100);
        assert_eq!(Message::parse(&guesses).proofs.len(), MOST_PASSWORDS);
    }
}
