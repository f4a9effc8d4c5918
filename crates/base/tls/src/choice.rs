//! The choices of `tls-protocols`, `tls-groups`, `tls-ciphers` and `tls-ciphersuites`.
//!
//! The last two are strings of OpenSSL (its manual's page `ciphers(1)`): names, and words that mean
//! many ciphers. rustls has those alone that are safe today, so most words for old ones mean none.

use rustls::crypto::SupportedKxGroup;
use rustls::crypto::aws_lc_rs::{DEFAULT_KX_GROUPS, kx_group};
use rustls::version::{TLS12, TLS13};
use rustls::{CipherSuite, SupportedProtocolVersion};

/// Why a choice of protocols, ciphers or key exchanges is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "each variant's message says what it is")]
pub enum ChoiceError {
    #[error(
        "Invalid tls-protocols specified: '{0}'. Use a combination of 'TLSv1.2' and 'TLSv1.3'."
    )]
    UnknownProtocol(String),
    #[error(
        "tls-protocols asks for {0} alone, which is not safe and not available. Use 'TLSv1.2' or \
         'TLSv1.3'."
    )]
    OldProtocols(String),
    #[error("Failed to configure ciphers: {text}: none of them is among {names}")]
    Ciphers { text: String, names: String },
    #[error("Failed to configure ciphersuites: {text}: '{first}' is none of {names}")]
    Suites { text: String, first: String, names: String },
    #[error("Failed to configure groups: {text}: '{name}' is none of {names}")]
    Group { text: String, name: String, names: String },
}

/// A cipher of TLS 1.2, and the words of OpenSSL that mean it among others.
struct Cipher {
    suite: CipherSuite,
    name: &'static str,
    words: &'static [&'static str],
}

/// The words that mean all of them.
const ALL: &[&str] = &[
    "ALL",
    "DEFAULT",
    "HIGH",
    "ECDHE",
    "EECDH",
    "kECDHE",
    "kEECDH",
    "ECDH",
    "TLSv1.2",
    "PROFILE=SYSTEM",
];

/// In the order of rustls' own preference.
const CIPHERS: [Cipher; 6] = [
    Cipher {
        suite: CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
        name: "ECDHE-ECDSA-AES256-GCM-SHA384",
        words: &["ECDSA", "aECDSA", "AES", "AESGCM", "AES256"],
    },
    Cipher {
        suite: CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
        name: "ECDHE-ECDSA-AES128-GCM-SHA256",
        words: &["ECDSA", "aECDSA", "AES", "AESGCM", "AES128"],
    },
    Cipher {
        suite: CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
        name: "ECDHE-ECDSA-CHACHA20-POLY1305",
        words: &["ECDSA", "aECDSA", "CHACHA20"],
    },
    Cipher {
        suite: CipherSuite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
        name: "ECDHE-RSA-AES256-GCM-SHA384",
        words: &["aRSA", "AES", "AESGCM", "AES256"],
    },
    Cipher {
        suite: CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
        name: "ECDHE-RSA-AES128-GCM-SHA256",
        words: &["aRSA", "AES", "AESGCM", "AES128"],
    },
    Cipher {
        suite: CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
        name: "ECDHE-RSA-CHACHA20-POLY1305",
        words: &["aRSA", "CHACHA20"],
    },
];

/// The cipher suites of TLS 1.3.
const SUITES: [(CipherSuite, &str); 3] = [
    (CipherSuite::TLS13_AES_256_GCM_SHA384, "TLS_AES_256_GCM_SHA384"),
    (CipherSuite::TLS13_AES_128_GCM_SHA256, "TLS_AES_128_GCM_SHA256"),
    (CipherSuite::TLS13_CHACHA20_POLY1305_SHA256, "TLS_CHACHA20_POLY1305_SHA256"),
];

/// The key exchanges, each with its names in OpenSSL.
static GROUPS: [(&dyn SupportedKxGroup, &[&str]); 5] = [
    (kx_group::X25519MLKEM768, &["X25519MLKEM768"]),
    (kx_group::SECP256R1MLKEM768, &["SecP256r1MLKEM768"]),
    (kx_group::SECP384R1, &["P-384", "secp384r1"]),
    (kx_group::X25519, &["X25519"]),
    (kx_group::SECP256R1, &["P-256", "secp256r1", "prime256v1"]),
];

impl Cipher {
    /// Whether an element of a string means it: a name, a word, or several words joined by `+`.
    fn is_meant(&self, element: &str) -> bool {
        element
            .split('+')
            .all(|word| self.name == word || ALL.contains(&word) || self.words.contains(&word))
    }
}

/// The protocols of `tls-protocols`, and those asked for that are not there.
///
/// # Errors
/// If a word names no protocol, or no protocol is left.
pub(crate) fn protocols(
    text: &str,
) -> Result<(Vec<&'static SupportedProtocolVersion>, Vec<String>), ChoiceError> {
    if text.trim().is_empty() {
        return Ok((vec![&TLS13, &TLS12], Vec::new()));
    }
    let (mut wanted, mut missing) = (Vec::new(), Vec::new());
    for word in text.split_whitespace() {
        match word.to_ascii_lowercase().as_str() {
            "tlsv1.3" => wanted.push(&TLS13),
            "tlsv1.2" => wanted.push(&TLS12),
            "tlsv1" | "tlsv1.1" => missing.push(word.to_owned()),
            _ => {
                return Err(ChoiceError::UnknownProtocol(word.to_owned()));
            }
        }
    }
    if wanted.is_empty() {
        return Err(ChoiceError::OldProtocols(missing.join(" and ")));
    }
    Ok((wanted, missing))
}

/// The elements of a string of ciphers. A command that begins with `@` needs no separator.
fn elements(text: &str) -> Vec<String> {
    let text = text.replace('@', ":@");
    text.split([':', ',', ' ', ';']).filter(|one| !one.is_empty()).map(str::to_owned).collect()
}

fn suite_names(text: &str) -> impl Iterator<Item = &str> {
    text.split(':').map(str::trim).filter(|name| !name.is_empty())
}

/// Warnings about what `tls-ciphers` and `tls-ciphersuites` ask for in vain.
pub(crate) fn unavailable(ciphers: &str, suites: &str) -> Vec<String> {
    let level = |one: &String| one.strip_prefix("@SECLEVEL=")?.parse::<u8>().ok();
    let level = elements(ciphers).iter().rev().find_map(level).filter(|level| *level > 2);
    let level = level.map(|level| format!("tls-ciphers: @SECLEVEL={level} counts as level 2"));
    let missing = suite_names(suites).filter(|name| SUITES.iter().all(|(_, known)| known != name));
    let missing = missing.map(|name| format!("tls-ciphersuites: {name} is not available"));
    missing.chain(level).collect()
}

/// The ciphers of `tls-ciphers`, in the order that it gives them.
///
/// # Errors
/// If no cipher is left.
pub(crate) fn ciphers(text: &str) -> Result<Vec<CipherSuite>, ChoiceError> {
    let all = || CIPHERS.iter().collect::<Vec<_>>();
    if text.is_empty() {
        return Ok(all().into_iter().map(|cipher| cipher.suite).collect());
    }
    let (mut available, mut chosen) = (all(), Vec::<&Cipher>::new());
    for element in elements(text) {
        let (sign, element) = match element.split_at_checked(1) {
            Some((sign @ ("!" | "-" | "+" | "@"), rest)) => (sign, rest),
            _ => ("", element.as_str()),
        };
        match sign {
            "!" => {
                available.retain(|cipher| !cipher.is_meant(element));
                chosen.retain(|cipher| !cipher.is_meant(element));
            }
            "-" => chosen.retain(|cipher| !cipher.is_meant(element)),
            "+" => chosen.sort_by_key(|cipher| cipher.is_meant(element)),
            "@" if element == "STRENGTH" => {
                chosen.sort_by_key(|cipher| cipher.words.contains(&"AES128"));
            }
            // `@SECLEVEL`: rustls' level is 2, always.
            "@" => {}
            _ => {
                let is_new = |cipher: &&&Cipher| {
                    cipher.is_meant(element) && !chosen.iter().any(|old| old.suite == cipher.suite)
                };
                let more: Vec<_> = available.iter().filter(is_new).copied().collect();
                chosen.extend(more);
            }
        }
    }
    if chosen.is_empty() {
        let names = CIPHERS.map(|cipher| cipher.name).join(", ");
        return Err(ChoiceError::Ciphers { text: text.to_owned(), names });
    }
    Ok(chosen.into_iter().map(|cipher| cipher.suite).collect())
}

/// The suites of `tls-ciphersuites`, in the order that it gives them.
///
/// # Errors
/// If no suite is left.
pub(crate) fn suites(text: &str) -> Result<Vec<CipherSuite>, ChoiceError> {
    let Some(first) = suite_names(text).next() else {
        return Ok(SUITES.map(|(suite, _)| suite).to_vec());
    };
    let mut chosen = Vec::new();
    for name in suite_names(text) {
        let found = SUITES.iter().find(|(suite, known)| *known == name && !chosen.contains(suite));
        chosen.extend(found.map(|&(suite, _)| suite));
    }
    if chosen.is_empty() {
        let names = SUITES.map(|(_, name)| name).join(", ");
        return Err(ChoiceError::Suites { text: text.to_owned(), first: first.to_owned(), names });
    }
    Ok(chosen)
}

/// The key exchanges of `tls-groups`, in the order that it gives them.
///
/// # Errors
/// The name that means none.
pub(crate) fn groups(text: &str) -> Result<Vec<&'static dyn SupportedKxGroup>, ChoiceError> {
    let mut chosen: Vec<&dyn SupportedKxGroup> = Vec::new();
    for name in text.split(':').filter(|name| !name.is_empty()) {
        let is_meant = |names: &[&str]| names.iter().any(|known| known.eq_ignore_ascii_case(name));
        let Some(&(group, _)) = GROUPS.iter().find(|(_, names)| is_meant(names)) else {
            let names = GROUPS.map(|(_, names)| names[0]).join(", ");
            return Err(ChoiceError::Group { text: text.to_owned(), name: name.to_owned(), names });
        };
        if !chosen.iter().any(|old| old.name() == group.name()) {
            chosen.push(group);
        }
    }
    Ok(if chosen.is_empty() { DEFAULT_KX_GROUPS.to_vec() } else { chosen })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The names of what a string chooses, without `ECDHE-`.
    fn chosen(text: &str) -> String {
        let suites = ciphers(text).expect("there is one");
        let name = |suite| CIPHERS.iter().find(|cipher| cipher.suite == suite).expect("known").name;
        let names = suites.into_iter().map(|suite| name(suite).trim_start_matches("ECDHE-"));
        names.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn strings_of_openssl_choose_ciphers() {
        let all = chosen("");
        assert_eq!(all.split(' ').count(), CIPHERS.len());
        for (text, wanted) in [
            ("DEFAULT", all.as_str()),
            ("HIGH:!aNULL:!MD5:@SECLEVEL=2", &all),
            ("DEFAULT@SECLEVEL=2", &all),
            ("ALL:!COMPLEMENTOFALL", &all),
            ("ECDH+AESGCM+aRSA+AES128", "RSA-AES128-GCM-SHA256"),
            ("DEFAULT:-AES128-SHA256", &all),
            ("ECDHE-RSA-AES128-GCM-SHA256", "RSA-AES128-GCM-SHA256"),
            // In its order, each once.
            (
                "ECDHE-RSA-CHACHA20-POLY1305:AESGCM+aRSA:CHACHA20+aRSA",
                "RSA-CHACHA20-POLY1305 RSA-AES256-GCM-SHA384 RSA-AES128-GCM-SHA256",
            ),
            ("AES+aRSA:+AES256", "RSA-AES128-GCM-SHA256 RSA-AES256-GCM-SHA384"),
            (
                "aECDSA+AES:-AES128:aECDSA",
                "ECDSA-AES256-GCM-SHA384 ECDSA-AES128-GCM-SHA256 ECDSA-CHACHA20-POLY1305",
            ),
            // A cipher that was removed with `!` cannot be added again.
            ("ALL:!AES:!aRSA:AES", "ECDSA-CHACHA20-POLY1305"),
            ("AES128 AES256:@STRENGTH:!aRSA", "ECDSA-AES256-GCM-SHA384 ECDSA-AES128-GCM-SHA256"),
        ] {
            assert_eq!(chosen(text), wanted, "{text}");
        }
        for text in ["AES128-SHA256", "RC4", "DEFAULT:!ALL", "nonsense", "ünsinn"] {
            let error = ciphers(text).expect_err("rustls has none of them").to_string();
            assert!(error.contains(text) && error.contains("ECDHE-RSA-AES128"), "{error}");
        }
    }

    #[test]
    fn suites_have_their_own_names() {
        let both = suites("TLS_CHACHA20_POLY1305_SHA256:TLS_AES_128_GCM_SHA256").expect("known");
        let [first, second] = [2, 1].map(|at: usize| SUITES[at].0);
        assert_eq!(both, [first, second]);
        assert_eq!(suites("").expect("all").len(), 3);
        let mixed = "TLS_AES_128_CCM_SHA256:TLS_AES_128_GCM_SHA256";
        assert_eq!(suites(mixed), Ok(vec![second]));
        assert_eq!(unavailable("ALL@SECLEVEL=3", mixed).len(), 2);
        assert!(
            suites("TLS_AES_128_CCM_SHA256")
                .expect_err("not there")
                .to_string()
                .contains("'TLS_AES_128_CCM")
        );
    }

    #[test]
    fn groups_are_chosen_by_any_of_their_names() {
        use rustls::NamedGroup::{X25519, secp256r1};
        let names = |groups: &[&dyn SupportedKxGroup]| -> Vec<_> {
            groups.iter().map(|group| group.name()).collect()
        };
        assert_eq!(names(&groups("prime256v1:x25519:P-256").expect("known")), [secp256r1, X25519]);
        assert_eq!(names(&groups("").expect("the usual")), names(&crate::provider().kx_groups));
        assert!(
            groups("X25519:X448")
                .expect_err("not there")
                .to_string()
                .contains("'X448' is none of X25519")
        );
    }

    #[test]
    fn old_protocols_are_missed_or_refused() {
        let (wanted, missing) = protocols("TLSv1.1 tlsv1.2").expect("one is there");
        assert_eq!((wanted, missing), (vec![&TLS12], vec!["TLSv1.1".to_owned()]));
        assert_eq!(protocols("").expect("the usual ones").0.len(), 2);
        assert!(protocols("TLSv1").expect_err("it is old").to_string().contains("not safe"));
        assert!(protocols("SSLv3 TLSv1.2").expect_err("unknown").to_string().contains("'SSLv3'"));
    }
}
