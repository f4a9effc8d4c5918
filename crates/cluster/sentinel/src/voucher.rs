//! The voucher, by which a Sentinel that has a password says that an address may get it too.
//!
//! It travels on the channel of hello messages, where other Sentinels ignore it. It does not show
//! the password, and a copy of it vouches only for the same address.

use crate::hello::address;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use std::fmt;

/// `voucher,host,port,code,name`, with the name of a primary.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Voucher {
    pub(crate) address: (String, u16),
    /// The first half of the HMAC-SHA-256 of `voucher,host,port` under the password.
    code: [u8; 16],
    pub(crate) name: String,
}

impl Voucher {
    pub(crate) fn new(password: &[u8], address: (String, u16), name: &str) -> Voucher {
        let code = code(password, &address).finalize().into_bytes();
        let code = *code.first_chunk().expect("a hash is longer");
        Voucher { address, code, name: name.to_owned() }
    }

    /// Reads a message; `None`: it is no voucher.
    pub fn parse(message: &[u8]) -> Option<Voucher> {
        let mut parts = std::str::from_utf8(message).ok()?.strip_prefix("voucher,")?.splitn(4, ',');
        let address = address(parts.next()?, parts.next()?)?;
        let code = u128::from_str_radix(parts.next()?, 16).ok()?.to_be_bytes();
        Some(Voucher { address, code, name: parts.next()?.to_owned() })
    }

    /// Whether it was made with this password.
    pub(crate) fn is_for(&self, password: &[u8]) -> bool {
        let is_right = || code(password, &self.address).verify_truncated_left(&self.code).is_ok();
        !password.is_empty() && is_right()
    }
}

fn code(password: &[u8], (host, port): &(String, u16)) -> Hmac<Sha256> {
    let mut code = Hmac::new_from_slice(password).expect("a key may have any length");
    Mac::update(&mut code, format!("voucher,{host},{port}").as_bytes());
    code
}

impl fmt::Display for Voucher {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Voucher { address: (host, port), code, name } = self;
        write!(out, "voucher,{host},{port},{:032x},{name}", u128::from_be_bytes(*code))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Other releases must agree. The code is from Python's `hmac`.
    #[test]
    fn a_voucher_holds_for_one_password_and_one_address() {
        let text = Voucher::new(b"secret", ("10.0.0.3".to_owned(), 26_379), "m").to_string();
        assert_eq!(text, "voucher,10.0.0.3,26379,704c23c57527d597fa911a68797f0466,m");
        let holds = |text: &str, password: &str| {
            Voucher::parse(text.as_bytes()).expect("it is one").is_for(password.as_bytes())
        };
        assert!(holds(&text, "secret"));
        assert!(!holds(&text, "another"));
        assert!(!holds(&text.replace("10.0.0.3", "10.0.0.9"), "secret"));
        assert!(!holds(&text.replace("26379", "26380"), "secret"));
    }
}
