//! Why a request, or one node's part of it, has failed.

use serde_json::{Value, json};
use tessera_admin::ops::{Error, Obstacle};
use tessera_client::cluster::LinkError;

/// The kind of a failure, which decides the HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Code {
    Invalid,
    Login,
    Forbidden,
    Missing,
    Conflict,
    Refused,
    Busy,
    Unreachable,
}

impl Code {
    pub(crate) fn because(self, text: impl Into<String>) -> Failure {
        Failure { code: self, text: text.into() }
    }

    /// Its HTTP status, and its name in replies.
    pub(crate) fn status(self) -> (u16, &'static str) {
        match self {
            Code::Invalid => (400, "invalid"),
            Code::Login => (401, "login"),
            Code::Forbidden => (403, "forbidden"),
            Code::Missing => (404, "missing"),
            Code::Conflict => (409, "conflict"),
            Code::Refused => (422, "refused"),
            Code::Busy => (429, "busy"),
            Code::Unreachable => (502, "unreachable"),
        }
    }
}

/// A failure with its sentence for people.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub(crate) struct Failure {
    pub(crate) code: Code,
    pub(crate) text: String,
}

impl Failure {
    /// A node's error reply.
    pub(crate) fn of_reply(error: &[u8]) -> Failure {
        let is_denied = error.starts_with(b"NOPERM") || error.starts_with(b"NOAUTH");
        let code = if is_denied { Code::Forbidden } else { Code::Refused };
        code.because(String::from_utf8_lossy(error))
    }

    /// The failure as a gap in a reply that the other nodes fill.
    pub(crate) fn gap(&self, node: &str) -> Value {
        let kind = match self.code {
            Code::Login | Code::Forbidden => "denied",
            Code::Unreachable | Code::Busy => "unreachable",
            _ => "unsupported",
        };
        json!({ "node": node, "kind": kind, "error": self.text })
    }
}

impl From<tessera_admin::Refusal> for Failure {
    fn from(refusal: tessera_admin::Refusal) -> Failure {
        Code::Refused.because(refusal.to_string())
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Failure {
        Code::Busy.because(format!("The dashboard's system says: {error}"))
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        let reply = match &error {
            Error::Stopped => return Code::Refused.because("It was stopped before its end."),
            Error::Link(LinkError::Refused(refusal)) => &refusal.reply,
            Error::Blocked(Obstacle::Unusable { why, .. }) => why,
            _ => "",
        };
        Failure::of_reply(reply.as_bytes()).code.because(error.to_string().replace('\n', " "))
    }
}
