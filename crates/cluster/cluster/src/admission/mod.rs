//! Admission to the bus of a node that has a password and no `cluster-bus-secret`.
//!
//! A node trusts the addresses that it connects to, since they come from nodes.conf, from the
//! operator or from a member. Whoever connects to it must show who it is:
//!
//! - A newcomer answers a challenge with a proof of the password.
//! - A member shows its *pass*. Each node derives its passes from a secret of its own, one for each
//!   peer. Its pongs carry the hash of that pass, the *check*, which the peer keeps. So a member
//!   stays welcome when its address or the password changes.
//! - A member whose pongs have no check, such as Redis, is believed by its name.
//!
//! Not here: defense against those who can read or change the traffic. That takes sealed links
//! ([`crate::bus::seal`]) or TLS.

mod message;

pub(crate) use message::{Message, Token};

use crate::context::Context;
use crate::nodes::Nodes;
use hmac::{Hmac, KeyInit, Mac};
use ipnet::IpNet;
use sha2::{Digest, Sha256};
use std::net::IpAddr;
use tessera_slot::NodeId;

/// The most passwords that are proved or tried. This limits the work and the guesses of a packet.
const MOST_PASSWORDS: usize = 16;

/// How a node guards its bus.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Guard {
    /// Whether it refuses those that do not show who they are.
    pub is_on: bool,
    /// The SHA-256 hashes of the passwords with which a client may run CLUSTER MEET.
    pub passwords: Vec<[u8; 32]>,
    /// `cluster-bus-trusted`.
    pub trusted: Vec<IpNet>,
    /// Fresh, unpredictable bytes. The core's own generator shows its state in node names.
    pub random: [u8; 32],
}

impl std::fmt::Debug for Guard {
    /// Prints no secret.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Guard").field("is_on", &self.is_on).finish_non_exhaustive()
    }
}

/// The evidence that a link needs to speak under a member's name.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Credential {
    /// Nothing: the member has no pass, or has not been asked since this node got its password.
    #[default]
    Name,
    /// Gossip has brought the member, and it has not replied yet. No link speaks for it until then.
    Unknown,
    /// The pass with this check.
    Pass(Token),
}

/// The part of a link in admission.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LinkAdmission {
    /// Its other end is a Tessera node, which skips the extensions that it does not know.
    pub(crate) is_tessera: bool,
    /// The challenge in its last pong. On an accepted link, the one that this node has made.
    pub(crate) challenge: Option<Token>,
    /// The last pong had no challenge, so the other end needs no pass.
    pub(crate) is_believed: bool,
}

/// This node's secret, and its guard.
#[derive(Clone, Debug, Default)]
pub(crate) struct Admission {
    guard: Guard,
    /// Made with the first password, and kept for good, because peers ask for its passes.
    secret: Option<Token>,
}

impl Admission {
    pub(crate) fn set_guard(&mut self, mut guard: Guard, context: &mut Context) {
        guard.passwords.truncate(MOST_PASSWORDS);
        if self.secret.is_none() && (guard.is_on || !guard.passwords.is_empty()) {
            self.secret = Some(derive(&guard.random, "secret", &[]));
            // A peer that has got a check would refuse this node if a crash lost the secret.
            context.save_durably();
        }
        self.guard = guard;
    }

    /// Whether this node exchanges passes.
    pub(crate) fn has_secret(&self) -> bool {
        self.secret.is_some()
    }

    /// Whether a link from this address need not show who it is.
    pub(crate) fn trusts(&self, peer: Option<IpAddr>) -> bool {
        let is_listed = |ip: IpAddr| self.guard.trusted.iter().any(|it| it.contains(&ip));
        !self.guard.is_on || peer.is_some_and(|ip| is_listed(ip.to_canonical()))
    }

    pub(crate) fn pass_for(&self, peer: NodeId) -> Option<Token> {
        Some(derive(&self.secret?.0, "pass", &peer.0))
    }

    /// The challenge for the accepted link with this number.
    pub(crate) fn challenge(&self, link: u64) -> Token {
        derive(&self.guard.random, "challenge", &link.to_be_bytes())
    }

    /// The answers to a challenge, one for each password.
    pub(crate) fn proofs(&self, challenge: Token) -> impl Iterator<Item = Token> {
        self.guard.passwords.iter().map(move |hash| derive(hash, "proof", &challenge.0))
    }

    /// Whether one of these answers to a challenge is right.
    pub(crate) fn is_proven(&self, challenge: Token, shown: &[Token]) -> bool {
        !shown.is_empty() && self.proofs(challenge).any(|own| shown.iter().any(|it| it.is(own)))
    }

    /// The variable of nodes.conf after a blank: the secret, then `name:check` for each member that
    /// needs more than its name. The check is empty if it is unknown.
    pub(crate) fn to_var(&self, nodes: &Nodes) -> String {
        let Some(secret) = self.secret else { return String::new() };
        let members = nodes.others().filter_map(|node| match node.credential {
            Credential::Name => None,
            Credential::Unknown => Some(format!(",{}:", node.id)),
            Credential::Pass(check) => Some(format!(",{}:{check}", node.id)),
        });
        format!(" busPasses {secret}{}", members.collect::<String>())
    }

    /// Reads the value of that variable.
    pub(crate) fn parse(text: &str) -> Option<(Admission, Vec<(NodeId, Credential)>)> {
        let mut parts = text.split(',');
        let secret = Some(Token::parse(parts.next()?)?);
        let members = parts.map(|part| match part.split_once(':')? {
            (id, "") => Some((id.parse().ok()?, Credential::Unknown)),
            (id, check) => Some((id.parse().ok()?, Credential::Pass(Token::parse(check)?))),
        });
        Some((Admission { guard: Guard::default(), secret }, members.collect::<Option<_>>()?))
    }
}

/// The check of a pass. It may be shown to anybody.
pub(crate) fn check_of(pass: Token) -> Token {
    Token::start_of(&Sha256::digest(pass.0).into())
}

fn derive(key: &[u8], label: &str, subject: &[u8]) -> Token {
    let mut code = Hmac::<Sha256>::new_from_slice(key).expect("a key may have any length");
    code.update(label.as_bytes());
    code.update(subject);
    Token::start_of(&code.finalize().into_bytes().into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::id;

    /// Other releases and processors must agree. The answers are from Python's `hmac`.
    #[test]
    fn proofs_and_checks_have_known_bytes() {
        let guard = Guard { passwords: vec![[1; 32]], ..Guard::default() };
        let admission = Admission { guard, secret: Some(Token([2; 16])) };
        let proof = admission.proofs(Token([3; 16])).next().expect("it has a password");
        assert_eq!(proof.to_string(), "d235b5b8cb47d3eb615c76be83f2f1c0");
        let pass = admission.pass_for(id(4)).expect("it has a secret");
        assert_eq!(check_of(pass).to_string(), "375b9bf3a0419762d256fde886247bb1");
    }
}
