//! Addresses of servers as URIs: `redis://user:password@host:port/database`.
//!
//! The scheme may be `redis` or `valkey`, with an `s` for TLS. What is left out stays as it was.

use super::options::{UsageError, number, port};

/// The parts of a URI.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Uri {
    pub(crate) tls: bool,
    pub(crate) user: Option<Vec<u8>>,
    pub(crate) password: Option<Vec<u8>>,
    pub(crate) host: Option<String>,
    pub(crate) port: Option<u16>,
    pub(crate) database: Option<i64>,
}

/// Reads a URI.
pub(crate) fn parse(uri: &[u8]) -> Result<Uri, UsageError> {
    let uri = String::from_utf8_lossy(uri);
    let (scheme, rest) = uri.split_once("://").ok_or(UsageError::UriScheme)?;
    let tls = match scheme.to_ascii_lowercase().as_str() {
        "redis" | "valkey" => false,
        "rediss" | "valkeys" => true,
        _ => return Err(UsageError::UriScheme),
    };
    let mut found = Uri { tls, ..Uri::default() };
    let mut rest = rest;
    if let Some((account, after)) = rest.rsplit_once('@') {
        rest = after;
        let password = match account.split_once(':') {
            Some((user, password)) => {
                found.user = Some(decode(user)?).filter(|user| !user.is_empty());
                password
            }
            None => account,
        };
        found.password = Some(decode(password)?);
    }
    let (place, database) = rest.split_once('/').unwrap_or((rest, ""));
    let (host, own_port) = match place.strip_prefix('[').and_then(|place| place.split_once(']')) {
        Some((host, after)) => (host, after.strip_prefix(':')),
        None => match place.split_once(':') {
            Some((host, port)) => (host, Some(port)),
            None => (place, None),
        },
    };
    found.host = Some(host.to_owned()).filter(|host| !host.is_empty());
    found.port = own_port.map(|text| port(text.as_bytes())).transpose()?;
    found.database = Some(database).filter(|text| !text.is_empty()).map(|t| number(t.as_bytes()));
    Ok(found)
}

/// Undoes the escapes `%XX`.
fn decode(text: &str) -> Result<Vec<u8>, UsageError> {
    let mut decoded = Vec::new();
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        if byte != b'%' {
            decoded.push(byte);
            continue;
        }
        let (Some(high), Some(low)) = (bytes.next(), bytes.next()) else {
            return Err(UsageError::UriIncomplete);
        };
        let digit = |byte: u8| char::from(byte).to_digit(16);
        let (Some(high), Some(low)) = (digit(high), digit(low)) else {
            return Err(UsageError::UriCharacter);
        };
        decoded.push((high * 16 + low) as u8);
    }
    Ok(decoded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_may_be_missing() {
        let bytes = |text: &str| Some(text.as_bytes().to_vec());
        let host = |text: &str| Some(text.to_owned());
        for (uri, expected) in [
            ("redis://", Uri::default()),
            ("valkeys://h", Uri { tls: true, host: host("h"), ..Uri::default() }),
            (
                "REDIS://h:7/2",
                Uri { host: host("h"), port: Some(7), database: Some(2), ..Uri::default() },
            ),
            (
                "redis://p%40ss@h",
                Uri { password: bytes("p@ss"), host: host("h"), ..Uri::default() },
            ),
            (
                "redis://me:a:b@[::1]:7000/",
                Uri {
                    user: bytes("me"),
                    password: bytes("a:b"),
                    host: host("::1"),
                    port: Some(7000),
                    ..Uri::default()
                },
            ),
            ("redis://:p@ss@h", Uri { password: bytes("p@ss"), host: host("h"), ..Uri::default() }),
            ("redis:///3", Uri { database: Some(3), ..Uri::default() }),
        ] {
            assert_eq!(parse(uri.as_bytes()).expect(uri), expected, "{uri}");
        }
        for uri in ["h:1", "http://h", "redis://%4@h", "redis://%zz@h", "redis://h:99999"] {
            assert!(parse(uri.as_bytes()).is_err(), "{uri}");
        }
    }
}
