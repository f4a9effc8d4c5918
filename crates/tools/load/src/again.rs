//! Commands that a cluster has not run: which they are, and where they go next.
//!
//! A slot that moves changes the node for its keys. The old one sends MOVED or ASK. While a
//! failed primary is being replaced, others send CLUSTERDOWN, and its own connections break. None
//! of that is an error of the load. Every other error is.

use std::net::{SocketAddr, ToSocketAddrs as _};

use tessera_client::Redirection;

use super::LoadError;

/// Where commands go next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// To the node of the connection, by the newest map of the slots.
    Home,
    /// To the node that serves the slot now.
    Moved(SocketAddr),
    /// To the node that the slot is on its way to. It wants to hear ASKING before.
    Ask(SocketAddr),
}

impl Next {
    /// Reads from an error where to retry. `asked` is the node that sent the error, which may omit
    /// its own host.
    fn read(error: &str, asked: SocketAddr) -> Option<Next> {
        if error.starts_with("CLUSTERDOWN ") || error.starts_with("TRYAGAIN ") {
            return Some(Next::Home);
        }
        let to = Redirection::read(error.as_bytes())?;
        let asked = asked.ip().to_string();
        let address = (to.host_or(&asked), to.port).to_socket_addrs().ok()?.next()?;
        Some(if to.asks { Next::Ask(address) } else { Next::Moved(address) })
    }
}

/// Commands that belong together: one, or a sequence such as a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Unit {
    pub(super) commands: Vec<Vec<u8>>,
    pub(super) next: Next,
}

impl Unit {
    /// Appends what is to be sent; gives how many replies there will be.
    pub(super) fn write(&self, bytes: &mut Vec<u8>) -> u64 {
        let asks = matches!(self.next, Next::Ask(_));
        for command in &self.commands {
            if asks {
                bytes.extend_from_slice(Redirection::ASKING);
            }
            bytes.extend_from_slice(command);
        }
        self.replies()
    }

    fn replies(&self) -> u64 {
        let for_each = if matches!(self.next, Next::Ask(_)) { 2 } else { 1 };
        self.commands.len() as u64 * for_each
    }
}

/// The units that must go again. `replied`: how many replies have come; `errors`: those among
/// them, by their places.
///
/// # Errors
/// The first reply that is an error of the load.
pub(super) fn sort_out(
    units: Vec<Unit>,
    replied: u64,
    errors: &[(u64, String)],
    asked: SocketAddr,
) -> Result<Vec<Unit>, LoadError> {
    let (mut again, mut end) = (Vec::new(), 0);
    for unit in units {
        let begin = end;
        end += unit.replies();
        let mut own = errors.iter().filter(|(at, _)| (begin..end).contains(at));
        let first = own.clone().next();
        // The rest of a sequence fails, too, where one command was sent elsewhere.
        let next = own.find_map(|(_, error)| Next::read(error, asked));
        match (next, first) {
            (Some(next), _) => again.push(Unit { next, ..unit }),
            (None, Some((_, error))) => return Err(LoadError::Refused(error.clone())),
            (None, None) if end > replied => again.push(Unit { next: Next::Home, ..unit }),
            (None, None) => {}
        }
    }
    Ok(again)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(text: &str) -> SocketAddr {
        text.parse().expect("an address")
    }

    fn unit(commands: &[&str], next: Next) -> Unit {
        Unit { commands: commands.iter().map(|one| one.as_bytes().to_vec()).collect(), next }
    }

    #[test]
    fn only_what_the_cluster_has_sent_away_goes_again() {
        let asked = address("10.0.0.1:7000");
        let units = || ["a", "b", "c", "d", "e"].map(|name| unit(&[name], Next::Home)).to_vec();
        let errors = [
            (0, "MOVED 1 10.0.0.2:7001".to_owned()),
            (2, "ASK 1 :7002".to_owned()),
            (3, "CLUSTERDOWN The cluster is down".to_owned()),
        ];
        let again = sort_out(units(), 4, &errors, asked).expect("no error of the load");
        let expected = [
            unit(&["a"], Next::Moved(address("10.0.0.2:7001"))),
            unit(&["c"], Next::Ask(address("10.0.0.1:7002"))),
            unit(&["d"], Next::Home),
            // The connection broke before its reply.
            unit(&["e"], Next::Home),
        ];
        assert_eq!(again, expected);
        let mut bytes = Vec::new();
        assert_eq!((again[0].write(&mut bytes), again[1].write(&mut bytes)), (1, 2));
        assert_eq!(bytes, b"a*1\r\n$6\r\nASKING\r\nc");

        let errors = [errors[0].clone(), (1, "ERR no".to_owned())];
        let error = sort_out(units(), 5, &errors, asked).expect_err("it is one").to_string();
        assert_eq!(error, "Error from server: ERR no");
    }

    #[test]
    fn a_transaction_goes_again_as_a_whole() {
        let asked = address("10.0.0.1:7000");
        let units = vec![
            unit(&["multi", "set", "exec"], Next::Home),
            unit(&["multi", "set", "exec"], Next::Ask(asked)),
        ];
        let errors = [
            (1, "MOVED 1 10.0.0.2:7001".to_owned()),
            (2, "EXECABORT Transaction discarded because of previous errors.".to_owned()),
        ];
        let again = sort_out(units.clone(), 9, &errors, asked).expect("no error of the load");
        assert_eq!(
            again,
            [Unit { next: Next::Moved(address("10.0.0.2:7001")), ..units[0].clone() }]
        );
    }
}
