//! The first commands of a link: the login, the check of the node's id, and the version.
//!
//! Another server may have taken a node's address. So nothing counts that a server says, not even
//! that it lacks PEER, before it has shown the right id.

use crate::link::{Lane, Unreachable, encode_renamed};
use crate::reply;
use std::collections::VecDeque;
use tessera_cluster::OUTDATED;
use tessera_config::Config;
use tessera_peer::wire;
use tessera_slot::NodeId;

/// A command whose reply is still to come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Login,
    Identity,
    /// PEER NODE, on a plain lane. A node may refuse it, which does no harm.
    Introduction,
    /// HELLO or SELECT, on a plain lane.
    Setting,
    PeerHello,
    /// Any reply will do, also NOAUTH.
    Probe,
}

#[derive(Debug)]
pub(crate) struct Handshake {
    me: NodeId,
    node: NodeId,
    awaited: VecDeque<Step>,
    /// A node without a password refuses AUTH, and lets the link in all the same.
    login_error: Option<String>,
}

impl Handshake {
    /// The handshake of this node with `node`.
    pub(crate) fn new(me: NodeId, node: NodeId) -> Handshake {
        Handshake { me, node, awaited: VecDeque::new(), login_error: None }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.awaited.is_empty()
    }

    /// Appends the first commands to `out`. `is_stock`: the node is Redis or Valkey.
    pub(crate) fn begin(&mut self, lane: Lane, is_stock: bool, config: &Config, out: &mut Vec<u8>) {
        let mut send = |step, words: &[&[u8]]| {
            self.awaited.push_back(step);
            encode_renamed(config, out, words);
        };
        // CLUSTER MYID would wait for the node's disk.
        if self.node != self.me && lane != Lane::Probe {
            let login = &config.replication;
            match (login.masteruser.as_bytes(), login.masterauth.reveal()) {
                (_, None) => {}
                (b"", Some(password)) => send(Step::Login, &[b"AUTH", password]),
                (user, Some(password)) => send(Step::Login, &[b"AUTH", user, password]),
            }
            send(Step::Identity, &[b"CLUSTER", b"MYID"]);
        }
        if lane.is_plain() && !is_stock {
            send(Step::Introduction, &[b"PEER", b"NODE", &self.me.to_hex()]);
        }
        match lane {
            Lane::Search(_) => {}
            Lane::Plain { db, is_resp3 } | Lane::Own { db, is_resp3, .. } => {
                send(Step::Setting, &[b"HELLO", if is_resp3 { b"3" } else { b"2" }]);
                send(Step::Setting, &[b"SELECT", db.to_string().as_bytes()]);
            }
            Lane::Probe => send(Step::Probe, &[b"PING"]),
            Lane::Commands | Lane::Scripts(_) | Lane::Recovery => self.offer_version(config, out),
        }
    }

    fn offer_version(&mut self, config: &Config, out: &mut Vec<u8>) {
        let version = wire::VERSION.to_string();
        let me = self.me.to_string();
        let proof = wire::proof_of_names(config);
        let words = ["PEER", "HELLO", &version, &me].into_iter().chain(proof.as_deref());
        encode_renamed(config, out, &words.map(str::as_bytes).collect::<Vec<_>>());
        self.awaited.push_back(Step::PeerHello);
    }

    /// Takes the next reply.
    pub(crate) fn take_reply(&mut self, bytes: &[u8], config: &Config) -> Result<(), Unreachable> {
        let step = *self.awaited.front().expect("the handshake is not done");
        match (step, reply::error_text(bytes)) {
            (Step::Login, error) => self.login_error = error,
            (Step::Identity, None) => {
                if reply::string(bytes) != Some(&self.node.to_hex()[..]) {
                    return Err(stranger());
                }
            }
            (Step::Introduction | Step::Probe, _) | (Step::Setting | Step::PeerHello, None) => {}
            (_, Some(error)) => return Err(self.failure(step, error, config)),
        }
        self.awaited.pop_front();
        Ok(())
    }

    fn failure(&mut self, step: Step, error: String, config: &Config) -> Unreachable {
        match (step, error.split(' ').next()) {
            // A new password does not reach both nodes at the same moment, so commands wait.
            (_, Some("NOAUTH")) if config.cluster.shared_settings => {
                let why = self.login_error.take().unwrap_or(error);
                Unreachable::Unusable(format!("see primaryuser and primaryauth: {why}"))
            }
            (_, Some("NOAUTH")) => Unreachable::Refused(self.login_error.take().unwrap_or(error)),
            (_, Some("NOPERM" | "DENIED")) => Unreachable::Refused(error),
            (Step::Identity, _) if error.ends_with("cluster support disabled") => stranger(),
            (Step::PeerHello, _) if is_outdated(&error) => {
                Unreachable::Unusable(format!("it {OUTDATED}"))
            }
            (Step::PeerHello, Some("NOPROTO")) => Unreachable::Unusable(format!(
                "it has no version of PEER in common with this node: {error}"
            )),
            (Step::PeerHello, _) if error.starts_with("ERR unknown command") => {
                Unreachable::Foreign
            }
            (Step::Setting, _) if error.contains("DB index") || error.contains("SELECT") => {
                Unreachable::Refused(error)
            }
            _ => Unreachable::Down(error),
        }
    }
}

/// Whether release 0.2.0 or 0.3.0 has refused the version. A later release may refuse it too.
fn is_outdated(error: &str) -> bool {
    error.starts_with("ERR unknown version") || error.ends_with("PEER versions 1 to 3")
}

fn stranger() -> Unreachable {
    Unreachable::Unusable("another server has its address".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId([2; 20]);

    fn run(replies: &[&str]) -> Result<(), Unreachable> {
        let config = Config::default();
        let mut handshake = Handshake::new(NodeId([1; 20]), NODE);
        handshake.begin(Lane::Recovery, false, &config, &mut Vec::new());
        for reply in replies {
            handshake.take_reply(format!("{reply}\r\n").as_bytes(), &config)?;
        }
        assert!(handshake.is_done());
        Ok(())
    }

    #[test]
    fn only_an_old_release_is_called_outdated() {
        let id = &format!("$40\r\n{NODE}");
        for (refusal, is_old) in [
            ("-ERR unknown version of PEER", true),
            ("-NOPROTO This node speaks PEER versions 1 to 3", true),
            ("-NOPROTO This node speaks PEER version 5", false),
        ] {
            let Err(Unreachable::Unusable(why)) = run(&[id, refusal]) else { panic!("{refusal}") };
            assert_eq!(why.contains(OUTDATED), is_old, "{why}");
        }
        assert_eq!(run(&[id, ":7"]), Ok(()));
        assert_eq!(run(&[id, "-ERR unknown command 'PEER'"]), Err(Unreachable::Foreign));
    }

    #[test]
    fn a_server_without_the_id_is_not_the_node() {
        assert_eq!(run(&[&format!("$40\r\n{}", NodeId([3; 20]))]), Err(stranger()));
        assert_eq!(run(&["-ERR This instance has cluster support disabled"]), Err(stranger()));
        assert!(matches!(run(&["-ERR unknown command 'CLUSTER'"]), Err(Unreachable::Down(_))));
    }
}
