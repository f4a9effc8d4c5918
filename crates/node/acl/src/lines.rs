//! Users as text: `user` lines of the configuration and of the ACL file.

use super::selector::has_spaces;
use super::user::{RuleFault, User};
use crate::user::{DEFAULT, has_all_channels};
use std::collections::BTreeMap;
use tessera_config::Config;
use tessera_config::text::{LINE_BYTES_MAX, TextError, hidden_cause, shown};

/// The most lines of an ACL file that an error names.
const ERRORS_MAX: usize = 20;

/// Why users cannot be read.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "each variant's message says what it is")]
pub enum UsersError {
    #[error("{}", declaration(name, fault, *cause))]
    Declaration { name: String, fault: RuleFault, cause: Option<&'static str> },
    #[error("Error loading ACLs, opening file '{path}': {error}")]
    Unreadable { path: String, error: std::io::Error },
    #[error("{}", lines.iter().map(|line| line.in_words(path)).collect::<Vec<_>>().join(" "))]
    File { path: String, lines: Vec<BadLine> },
}

fn declaration(name: &str, fault: &RuleFault, cause: Option<&str>) -> String {
    let text = fault.in_words(&format!("Error in user declaration '{name}', at rule"));
    match cause {
        Some(cause) => format!("{text}. {cause}"),
        None => text,
    }
}

/// A line of an ACL file that is refused.
#[derive(Debug)]
pub struct BadLine {
    number: usize,
    fault: LineFault,
    /// A cause that the reader of the file may not see.
    cause: Option<&'static str>,
}

impl BadLine {
    fn in_words(&self, path: &str) -> String {
        let text = format!("{path}:{}{}", self.number, self.fault);
        match self.cause {
            Some(cause) => format!("{}. {cause}.", text.trim_end_matches('.')),
            None => text,
        }
    }
}

/// Why a line is refused. The text follows the line's number.
#[derive(Debug, thiserror::Error)]
enum LineFault {
    #[error(": {}.", TextError::LineTooLong)]
    TooLong,
    #[error(" should start with user keyword followed by the username.")]
    NoUser,
    #[error(": Duplicate user '{0}' found.")]
    Duplicate(String),
    #[error("{}", .0.in_words(": Error in applying operation"))]
    Rule(RuleFault),
}

/// Users that were read and are good.
#[derive(Debug, Default)]
pub struct Users(BTreeMap<Box<[u8]>, User>);

impl Users {
    /// The users of a configuration's `user` lines.
    ///
    /// # Errors
    /// The first rule that cannot be, and why.
    pub fn of_config(config: &Config) -> Result<Users, UsersError> {
        let user = |line: &Vec<Vec<u8>>| Ok((line[0].as_slice().into(), declared(line, config)?));
        config.users.iter().map(user).collect::<Result<_, _>>().map(Users)
    }

    /// A `user` line of the configuration in the words of [`config_users`].
    ///
    /// # Errors
    /// The first rule that cannot be, and why.
    pub fn normal_line(line: &[Vec<u8>], config: &Config) -> Result<Vec<Vec<u8>>, UsersError> {
        Ok(words(&line[0], &declared(line, config)?.describe()))
    }

    /// The users of an ACL file with this path and text.
    ///
    /// # Errors
    /// The first lines that cannot be, and why.
    pub fn of_file(path: &str, text: &[u8], config: &Config) -> Result<Users, UsersError> {
        let mut users = Users::default();
        let lines = (1..).zip(text.split(|&byte| byte == b'\n'));
        let faults = lines.filter_map(|(number, line)| {
            let fault = users.add(line.trim_ascii(), config).err()?;
            Some(BadLine { number, fault, cause: hidden_cause(line) })
        });
        let lines: Vec<_> = faults.take(ERRORS_MAX).collect();
        if lines.is_empty() {
            Ok(users)
        } else {
            Err(UsersError::File { path: path.to_owned(), lines })
        }
    }

    /// Adds the user of a line of an ACL file.
    fn add(&mut self, line: &[u8], config: &Config) -> Result<(), LineFault> {
        if line.is_empty() || line.starts_with(b"#") {
            return Ok(());
        }
        if line.len() > LINE_BYTES_MAX {
            return Err(LineFault::TooLong);
        }
        let mut words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
        let (Some(b"user"), Some(name)) = (words.next(), words.next()) else {
            return Err(LineFault::NoUser);
        };
        if self.0.contains_key(name) {
            return Err(LineFault::Duplicate(shown(name)));
        }
        let user = with_rules(&words.map(<[u8]>::to_vec).collect::<Vec<_>>(), config);
        let user = user.map_err(LineFault::Rule)?;
        self.0.insert(name.into(), user);
        Ok(())
    }

    /// The lines of a file that holds these users.
    pub fn lines(&self) -> Vec<Vec<u8>> {
        self.0.iter().map(|(name, user)| line(name, user)).collect()
    }

    /// The names of users that nobody can log in as, which may be a mistake.
    pub fn disabled(&self) -> impl Iterator<Item = String> {
        let disabled = self.0.iter().filter(|(_, user)| !user.is_on);
        disabled.map(|(name, _)| String::from_utf8_lossy(name).into_owned())
    }

    /// The users by name. The default one is always there: with the password of the configuration,
    /// if no line has said anything else.
    pub fn into_map(mut self, config: &Config) -> BTreeMap<Box<[u8]>, User> {
        let password = &config.general.requirepass;
        self.0.entry(DEFAULT.into()).or_insert_with(|| User::unrestricted(password));
        self.0
    }
}

fn with_rules(rules: &[Vec<u8>], config: &Config) -> Result<User, RuleFault> {
    let all_channels = has_all_channels(config);
    let mut user = User::new(all_channels);
    user.apply(rules, all_channels)?;
    Ok(user)
}

/// The user of a `user` line of the configuration: the name, and the rules.
fn declared(line: &[Vec<u8>], config: &Config) -> Result<User, UsersError> {
    with_rules(&line[1..], config).map_err(|fault| {
        let cause = hidden_cause(&line[1..].join(&b' '));
        UsersError::Declaration { name: shown(&line[0]), fault, cause }
    })
}

/// The words of a `user` line of the configuration: the name, and each rule.
pub fn words(name: &[u8], rules: &[u8]) -> Vec<Vec<u8>> {
    std::iter::once(name).chain(rules.split(|&byte| byte == b' ')).map(<[u8]>::to_vec).collect()
}

/// A user's line in the ACL file, and in ACL LIST.
pub fn line(name: &[u8], user: &User) -> Vec<u8> {
    [b"user ", name, b" ", &user.describe()].concat()
}

/// Whether a user can have this name, which must be one word of a line.
pub fn is_name(name: &[u8]) -> bool {
    !has_spaces(name)
}
