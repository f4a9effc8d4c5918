//! The sections of a PEM file (RFC 7468).
//!
//! The errors of the libraries' readers quote the file, which may hold a private key. These never
//! do.

use base64ct::{Base64, Encoding};
use tessera_config::text::{TextError, decode};

/// The header of a key that is encrypted in OpenSSL's legacy format.
const ENCRYPTED_BEFORE: &str = "Proc-Type: 4,ENCRYPTED";

/// Why a file is no PEM.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PemError {
    #[error(transparent)]
    Text(#[from] TextError),
    #[error("it is DER and not PEM. 'openssl x509 -inform DER' or 'openssl pkey' converts it")]
    Der,
    #[error(
        "line {0} has more than its BEGIN or END. PEM needs its line breaks, and takes no comment \
         there"
    )]
    Joined(usize),
    #[error("the section that begins in line {0} has no END")]
    Unended(usize),
    #[error("the section that begins in line {0} is not base64. PEM takes no comment there")]
    NotBase64(usize),
    #[error(
        "it is encrypted in an old form of OpenSSL, which is not safe. 'openssl pkcs8 -topk8 -in \
         OLD -out NEW' gives it today's"
    )]
    EncryptedBefore,
}

/// The sections whose label is wanted: each with that label and its bytes. The others may be
/// damaged.
pub(crate) fn sections(
    file: &[u8],
    labels: &[&'static str],
) -> Result<Vec<(&'static str, Vec<u8>)>, PemError> {
    // A sequence whose length has the long form.
    if matches!(file, [0x30, 0x81..=0x83, ..]) {
        return Err(PemError::Der);
    }
    let text = decode(file)?;
    let text = String::from_utf8_lossy(&text);
    let mut lines = (1..).zip(text.lines().map(str::trim_ascii));
    let mut found = Vec::new();
    while let Some((number, line)) = lines.next() {
        let Some((label, rest)) = boundary(line, "-----BEGIN ") else { continue };
        let Some(&label) = labels.iter().find(|wanted| **wanted == label) else { continue };
        if !rest.is_empty() {
            return Err(PemError::Joined(number));
        }
        found.push((label, body(&mut lines, number)?));
    }
    Ok(found)
}

/// The label of a BEGIN or END line, and what follows its dashes.
fn boundary<'a>(line: &'a str, start: &str) -> Option<(&'a str, &'a str)> {
    line.strip_prefix(start)?.split_once("-----")
}

/// Reads up to the END of the section that begins in line `begin`.
fn body<'a>(
    lines: &mut impl Iterator<Item = (usize, &'a str)>,
    begin: usize,
) -> Result<Vec<u8>, PemError> {
    let mut base64 = String::new();
    for (number, line) in lines {
        match boundary(line, "-----END ") {
            // Files that lack their last line feed were joined.
            Some((_, rest)) if rest.contains("-----") => return Err(PemError::Joined(number)),
            Some(_) => return Base64::decode_vec(&base64).map_err(|_| PemError::NotBase64(begin)),
            None if line == ENCRYPTED_BEFORE => return Err(PemError::EncryptedBefore),
            None => base64.extend(line.split_ascii_whitespace()),
        }
    }
    Err(PemError::Unended(begin))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn sections_are_found_or_the_cause_is_named() {
        let one = "-----BEGIN A-----\nYW\nJj\n-----END A-----";
        let read = |text: &str| sections(text.as_bytes(), &["A"]);
        let other = "note\n-----BEGIN B-----\n?\n-----END B-----\n";
        for text in [one, &format!("{other}{one}"), &one.replace('\n', " \r  ")] {
            assert_eq!(read(text), Ok(vec![("A", b"abc".to_vec())]), "{text}");
        }
        for (text, error) in [
            (one.replace('\n', " "), PemError::Joined(1)),
            (one.replace('\n', "\\n"), PemError::Joined(1)),
            (one.repeat(2), PemError::Joined(4)),
            (one.replace("Jj", "Jj # note"), PemError::NotBase64(1)),
            (one.replace("END", "AND"), PemError::Unended(1)),
        ] {
            assert_eq!(read(&text), Err(error), "{text}");
        }
    }

    proptest! {
        #[test]
        fn no_error_is_long(text in "(-----(BEGIN|END) A-----|[-A= é\r\n]){0,30}") {
            let error = sections(text.as_bytes(), &["A"]).err();
            prop_assert!(error.is_none_or(|error| error.to_string().len() < 120));
        }
    }
}
