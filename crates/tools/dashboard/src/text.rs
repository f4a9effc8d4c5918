//! Binary data in JSON: as text for people, and in hexadecimal for the way back.

use std::fmt::Write as _;

use serde_json::{Value, json};

/// Two lowercase digits for each byte.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Reads [`hex`] back, in either case.
pub fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let byte = |pair: &[u8]| Some((digit(pair.first()?)? * 16 + digit(pair.get(1)?)?) as u8);
    text.as_bytes().chunks(2).map(byte).collect()
}

/// Text in which different bytes look different.
pub(crate) fn printable(bytes: &[u8]) -> String {
    fn escape(text: &mut String, bytes: &[u8]) {
        for byte in bytes {
            let _ = write!(text, "\\x{byte:02x}");
        }
    }
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        for one in chunk.valid().chars() {
            match one {
                '\\' => text.push_str("\\\\"),
                _ if is_hidden(one) => escape(&mut text, one.encode_utf8(&mut [0; 4]).as_bytes()),
                _ => text.push(one),
            }
        }
        escape(&mut text, chunk.invalid());
    }
    text
}

/// Whether a character is invisible, or changes the direction of the text around it.
fn is_hidden(one: char) -> bool {
    one.is_control()
        || matches!(one, '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}')
        || matches!(one, '\u{2060}'..='\u{2069}' | '\u{feff}')
}

/// The type `Bytes` of the interface, showing at most `limit` bytes.
pub(crate) fn shown(bytes: &[u8], limit: usize) -> Value {
    let text = printable(&bytes[..bytes.len().min(limit)]);
    json!({ "text": text, "length": bytes.len(), "cut": bytes.len() > limit })
}

/// As [`shown`], for a JSON document. It keeps its own escapes, so the text is still that JSON.
pub(crate) fn shown_json(bytes: &[u8], limit: usize) -> Value {
    let mut text = String::new();
    for one in String::from_utf8_lossy(&bytes[..bytes.len().min(limit)]).chars() {
        if is_hidden(one) {
            let _ = write!(text, "\\u{:04x}", u32::from(one));
        } else {
            text.push(one);
        }
    }
    json!({ "text": text, "length": bytes.len(), "cut": bytes.len() > limit })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_shown_without_ambiguity() {
        assert_eq!(printable("é\\\n\u{202e}".as_bytes()), r"é\\\x0a\xe2\x80\xae");
        assert_eq!(shown(b"a\xffbc", 2), json!({ "text": r"a\xff", "length": 4, "cut": true }));
    }

    #[test]
    fn hexadecimal_loses_nothing() {
        let all: Vec<u8> = (0..=255).collect();
        assert_eq!(from_hex(&hex(&all)), Some(all));
        assert_eq!(["a", "+1", "é", "0g"].map(from_hex), [None, None, None, None]);
    }
}
