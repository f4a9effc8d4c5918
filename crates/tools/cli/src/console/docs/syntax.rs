//! The arguments of a command: how they are written, and which may follow those that were typed.
//!
//! Optional arguments that stand side by side come in any order. So the typed words are followed
//! from left to right: each is given to the first argument that takes it.

use tessera_client::Reply;

/// The type of an argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Text,
    Integer,
    Number,
    /// The token alone.
    Token,
    /// One of the parts.
    OneOf,
    /// All parts.
    Block,
}

/// An argument of a command.
#[derive(Clone, Debug)]
pub(super) struct Argument {
    name: String,
    kind: Kind,
    /// A word that stands before it.
    token: Option<String>,
    is_optional: bool,
    is_multiple: bool,
    /// The token stands before each repetition, too.
    repeats_token: bool,
    parts: Vec<Argument>,
}

/// How far words fit an argument.
struct Fit {
    /// The number of words that the argument consumes.
    words: usize,
    /// It has all that it needs.
    is_whole: bool,
    /// The hint for the rest of the argument.
    rest: String,
}

const NO_FIT: Fit = Fit { words: 0, is_whole: false, rest: String::new() };

impl Argument {
    /// Reads an element of `arguments`.
    pub(super) fn read(entry: &Reply) -> Argument {
        let field = |name: &str| entry.field(name).and_then(Reply::text);
        let flags = entry.field("flags").and_then(Reply::array).unwrap_or_default();
        let has = |flag: &str| flags.iter().any(|one| one.bytes() == Some(flag.as_bytes()));
        let parts = entry.field("arguments").and_then(Reply::array).unwrap_or_default();
        let kind = match field("type").as_deref() {
            Some("integer" | "unix-time") => Kind::Integer,
            Some("double") => Kind::Number,
            Some("pure-token") => Kind::Token,
            Some("oneof") => Kind::OneOf,
            Some("block") => Kind::Block,
            _ => Kind::Text,
        };
        Argument {
            name: field("display_text").or(field("name")).unwrap_or_default(),
            kind,
            token: field("token"),
            is_optional: has("optional"),
            is_multiple: has("multiple"),
            repeats_token: has("multiple_token"),
            parts: parts.iter().map(Argument::read).collect(),
        }
    }

    /// All tokens in it.
    pub(super) fn tokens(&self) -> Vec<String> {
        let parts = self.parts.iter().flat_map(Argument::tokens);
        self.token.clone().into_iter().chain(parts).collect()
    }

    /// The syntax of the argument's value, without its token.
    fn value(&self) -> String {
        let parts = |between: &str| {
            self.parts.iter().map(Argument::usage).collect::<Vec<_>>().join(between)
        };
        match self.kind {
            Kind::Token => String::new(),
            Kind::OneOf => parts("|"),
            Kind::Block => parts(" "),
            _ => self.name.clone(),
        }
    }

    /// Its token; an empty one is shown as quotes.
    fn shown_token(&self) -> Option<&str> {
        self.token.as_deref().map(|token| if token.is_empty() { "\"\"" } else { token })
    }

    /// How it may be repeated; empty: it may not.
    fn repetition(&self) -> String {
        let token = self.shown_token().filter(|_| self.repeats_token);
        match (self.is_multiple, token) {
            (false, _) => String::new(),
            (true, None) => format!("[{} ...]", self.value()),
            (true, Some(token)) => format!("[{token} {} ...]", self.value()),
        }
    }

    /// How it is written.
    fn usage(&self) -> String {
        let parts = [self.shown_token().unwrap_or_default(), &self.value(), &self.repetition()];
        let usage = joined(parts);
        if self.is_optional { format!("[{usage}]") } else { usage }
    }

    /// How far words fit it, with all its repetitions.
    fn fit(&self, words: &[String]) -> Fit {
        let mut fit = self.fit_once(words, true);
        if !self.is_multiple || fit.words == 0 {
            return fit;
        }
        while fit.is_whole {
            let more = self.fit_once(&words[fit.words..], self.repeats_token);
            if more.words == 0 {
                break;
            }
            fit = Fit { words: fit.words + more.words, ..more };
        }
        fit.rest = joined([fit.rest.as_str(), &self.repetition()]);
        fit
    }

    fn fit_once(&self, words: &[String], with_token: bool) -> Fit {
        let Some(first) = words.first() else { return NO_FIT };
        let Some(token) = self.token.as_ref().filter(|_| with_token) else {
            return self.fit_value(words);
        };
        if !first.eq_ignore_ascii_case(token) {
            return NO_FIT;
        }
        if self.kind == Kind::Token {
            return Fit { words: 1, is_whole: true, rest: String::new() };
        }
        match &words[1..] {
            [] => Fit { words: 1, is_whole: false, rest: self.value() },
            value => {
                let fit = self.fit_value(value);
                Fit { words: fit.words + 1, ..fit }
            }
        }
    }

    fn fit_value(&self, words: &[String]) -> Fit {
        let is_right = match self.kind {
            Kind::Text => true,
            Kind::Integer => words[0].parse::<i64>().is_ok(),
            Kind::Number => words[0].parse::<f64>().is_ok(),
            Kind::Token => false,
            Kind::OneOf => {
                let mut fits = self.parts.iter().map(|part| part.fit(words));
                return fits.find(|fit| fit.words > 0).unwrap_or(NO_FIT);
            }
            Kind::Block => return fit_all(&self.parts, words),
        };
        if is_right { Fit { words: 1, is_whole: true, rest: String::new() } } else { NO_FIT }
    }
}

/// How far words fit arguments that follow each other.
fn fit_all(arguments: &[Argument], words: &[String]) -> Fit {
    let mut used = 0;
    // The hint for the rest of the argument that was typed last.
    let mut rest = String::new();
    let mut arguments: Vec<&Argument> = arguments.iter().collect();
    while used < words.len() {
        // Optional arguments in any order, or the first that must be there.
        let near = arguments.iter().take_while(|one| one.is_optional).count() + 1;
        let mut fits = arguments.iter().take(near).map(|one| one.fit(&words[used..])).enumerate();
        let Some((at, fit)) = fits.find(|(_, fit)| fit.words > 0) else { break };
        used += fit.words;
        rest = fit.rest;
        let is_whole = fit.is_whole;
        if arguments[at].is_optional {
            arguments.remove(at);
        } else {
            arguments.drain(..=at);
        }
        if !is_whole {
            return Fit { words: used, is_whole, rest: joined([rest.as_str(), &list(&arguments)]) };
        }
    }
    let is_whole = arguments.iter().all(|one| one.is_optional);
    Fit { words: used, is_whole, rest: joined([rest.as_str(), &list(&arguments)]) }
}

fn list(arguments: &[&Argument]) -> String {
    arguments.iter().map(|one| one.usage()).collect::<Vec<_>>().join(" ")
}

/// The texts that are not empty, with spaces between them.
fn joined<const COUNT: usize>(parts: [&str; COUNT]) -> String {
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(" ")
}

/// How the arguments are written.
pub(super) fn usage(arguments: &[Argument]) -> String {
    list(&arguments.iter().collect::<Vec<_>>())
}

/// The arguments that may follow these words; `None`: the words do not fit the syntax.
pub(super) fn hint(arguments: &[Argument], words: &[String]) -> Option<String> {
    let fit = fit_all(arguments, words);
    (fit.words == words.len()).then_some(fit.rest)
}
