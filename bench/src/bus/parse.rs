//! Reads CLUSTER NODES, and the kernel's counters of network devices.

/// A node, as a line of CLUSTER NODES shows it.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Member<'a> {
    pub(super) id: &'a str,
    /// Whether its handshake is complete, and it is not suspected.
    pub(super) is_healthy: bool,
    /// The node that it replicates.
    pub(super) primary: Option<&'a str>,
    /// How many slots it owns.
    pub(super) slots: usize,
}

/// The members in a reply to CLUSTER NODES, sorted by name. No slot may be on the move.
pub(super) fn members(text: &str) -> Option<Vec<Member<'_>>> {
    let mut members = text.lines().map(member).collect::<Option<Vec<_>>>()?;
    members.sort_by_key(|member| member.id);
    Some(members)
}

fn member(line: &str) -> Option<Member<'_>> {
    let fields: Vec<&str> = line.split_ascii_whitespace().collect();
    let [id, _address, flags, primary, _ping, _pong, _epoch, _link, ranges @ ..] = &fields[..]
    else {
        return None;
    };
    let is_doubt = |flag| matches!(flag, "fail" | "fail?" | "handshake" | "noaddr");
    Some(Member {
        id,
        is_healthy: !flags.split(',').any(is_doubt),
        primary: Some(*primary).filter(|primary| *primary != "-"),
        slots: ranges.iter().map(|range| slots_in(range)).sum::<Option<usize>>()?,
    })
}

fn slots_in(range: &str) -> Option<usize> {
    let (first, last) = range.split_once('-').unwrap_or((range, range));
    Some(usize::from(last.parse::<u16>().ok()?.checked_sub(first.parse().ok()?)?) + 1)
}

/// How many slots belong to healthy members that are not among the dead.
pub(super) fn slots_without(members: &[Member<'_>], dead: &[String]) -> usize {
    let serves = |member: &&Member<'_>| member.is_healthy && !dead.iter().any(|id| id == member.id);
    members.iter().filter(serves).map(|member| member.slots).sum()
}

/// The bytes that the loopback device has sent: its ninth counter in /proc/net/dev (proc(5)).
pub(super) fn loopback_bytes(devices: &str) -> Option<u64> {
    let counters = devices.lines().find_map(|line| line.trim_start().strip_prefix("lo:"))?;
    counters.split_ascii_whitespace().nth(8)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: &str = "\
        c 127.0.0.1:3@13 slave a 0 5 1 connected\n\
        a 127.0.0.1:1@11 myself,master,nofailover - 0 0 1 connected 0-99 200\n\
        d 127.0.0.1:4@14 master,fail? - 7 5 4 disconnected 300-309\n\
        b 127.0.0.1:2@12 master - 0 5 2 connected 100-199\n";

    #[test]
    fn members_are_sorted_and_have_roles_health_and_slots() {
        let expected = [
            Member { id: "a", is_healthy: true, primary: None, slots: 101 },
            Member { id: "b", is_healthy: true, primary: None, slots: 100 },
            Member { id: "c", is_healthy: true, primary: Some("a"), slots: 0 },
            Member { id: "d", is_healthy: false, primary: None, slots: 10 },
        ];
        assert_eq!(members(NODES).unwrap(), expected);
    }

    #[test]
    fn malformed_lines_are_refused() {
        for rest in ["", "0 0 1 connected 9-3", "0 0 1 connected x", "0 0 1 connected 1-"] {
            assert_eq!(members(&format!("a 127.0.0.1:1@11 master - {rest}")), None, "{rest}");
        }
    }

    #[test]
    fn slots_of_a_dead_node_are_not_served_even_before_it_is_suspected() {
        let members = members(NODES).unwrap();
        assert_eq!(slots_without(&members, &[]), 201);
        assert_eq!(slots_without(&members, &["b".to_owned()]), 101);
    }

    #[test]
    fn sent_bytes_of_the_loopback_device() {
        let devices = "Inter-|   Receive |  Transmit\n \
            wlo: 1 2 0 0 0 0 0 0 3 4 0 0 0 0 0 0\n    \
            lo:12345678901 6 0 0 0 0 0 0 700 8 0 0 0 0 0 0\n";
        assert_eq!(loopback_bytes(devices), Some(700));
        assert_eq!(loopback_bytes("lo: 1 2"), None);
        assert_eq!(loopback_bytes(""), None);
    }
}
