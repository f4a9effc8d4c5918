//! Checks of texts, with Redis' words for what is wrong.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::value::Refused;

/// Longest host name, in bytes.
const HOST_NAME_MAX: usize = 255;

/// Accepts every text.
pub(super) fn anything(_: &str) -> Result<(), Refused> {
    Ok(())
}

/// Accepts a number between 0 and 1, without those two.
pub(super) fn rate(text: &str) -> Result<(), Refused> {
    let rate = text.parse().ok().filter(|&rate: &f64| rate > 0.0 && rate < 1.0);
    rate.map(drop).ok_or(Refused::NotRate)
}

fn base_name(directive: &'static str, what: &'static str, text: &str) -> Result<(), Refused> {
    if text.is_empty() {
        return Err(Refused::Empty(directive));
    }
    if text.contains(['/', '\\']) {
        return Err(Refused::Path { directive, what });
    }
    Ok(())
}

pub(super) fn db_file_name(text: &str) -> Result<(), Refused> {
    base_name("dbfilename", "filename", text)
}

pub(super) fn append_file_name(text: &str) -> Result<(), Refused> {
    base_name("appendfilename", "filename", text)
}

pub(super) fn append_dir_name(text: &str) -> Result<(), Refused> {
    base_name("appenddirname", "dirname", text)
}

pub(super) fn cluster_config_file(text: &str) -> Result<(), Refused> {
    if text.is_empty() { Err(Refused::Empty("cluster-config-file")) } else { Ok(()) }
}

/// An address of either family, or nothing.
pub(super) fn ip_address(text: &str) -> Result<(), Refused> {
    let is_valid = text.is_empty() || text.parse::<IpAddr>().is_ok();
    if is_valid { Ok(()) } else { Err(Refused::NotIpAddress) }
}

pub(super) fn host_id(text: &str) -> Result<(), Refused> {
    let is_word = !text.chars().any(|char| char.is_whitespace() || char.is_control());
    if is_word && text.len() <= HOST_NAME_MAX { Ok(()) } else { Err(Refused::HostId) }
}

pub(super) fn host_name(text: &str) -> Result<(), Refused> {
    if text.len() > HOST_NAME_MAX {
        return Err(Refused::HostNameTooLong(HOST_NAME_MAX + 1));
    }
    if text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.')) {
        Ok(())
    } else {
        Err(Refused::HostNameCharacter)
    }
}

/// A name that can stand in nodes.conf: nothing that separates its fields.
pub(super) fn node_name(text: &str) -> Result<(), Refused> {
    let forbidden = |byte: u8| {
        !byte.is_ascii_alphanumeric() && b"!#$%&()*+:;<>?@[]^{|}~, =\"'\\/\t\r\n".contains(&byte)
    };
    if text.bytes().any(|byte| forbidden(byte) || byte.is_ascii_control()) {
        Err(Refused::NodeNameCharacter)
    } else {
        Ok(())
    }
}

pub(super) fn ipv4(text: &str) -> Result<(), Refused> {
    if text.is_empty() || text.parse::<Ipv4Addr>().is_ok() { Ok(()) } else { Err(Refused::NotIpv4) }
}

pub(super) fn ipv6(text: &str) -> Result<(), Refused> {
    if text.is_empty() || text.parse::<Ipv6Addr>().is_ok() { Ok(()) } else { Err(Refused::NotIpv6) }
}

/// The variables that `proc-title-template` may name.
const TITLE_VARIABLES: [&str; 6] =
    ["title", "listen-addr", "server-mode", "port", "tls-port", "unixsocket"];

pub(super) fn process_title(text: &str) -> Result<(), Refused> {
    let refused = || Refused::Template;
    if text.is_empty() {
        return Err(refused());
    }
    let mut rest = text;
    while let Some(open) = rest.find('{') {
        let after = &rest[open + 1..];
        let close = after.find('}').ok_or_else(refused)?;
        let name = &after[..close];
        if !TITLE_VARIABLES.contains(&name) && name != "config-file" {
            return Err(refused());
        }
        rest = &after[close + 1..];
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts() {
        assert!(db_file_name("dump.rdb").is_ok());
        assert!(db_file_name("../dump.rdb").is_err());
        assert!(append_dir_name("").is_err());
        assert!(host_name("node-1.example").is_ok());
        assert!(host_name("node_1").is_err());
        assert!(host_name(&"x".repeat(256)).is_err());
        assert!(node_name("shard-1_a").is_ok());
        assert!(node_name("a,b").is_err());
        assert!(ipv4("10.0.0.1").is_ok() && ipv4("").is_ok());
        assert!(ipv4("10.0.0").is_err());
        assert!(ipv6("::1").is_ok());
        assert!(ipv6("10.0.0.1").is_err());
        assert!(process_title("{title} {listen-addr} {server-mode}").is_ok());
        assert!(process_title("{nonsense}").is_err());
        assert!(process_title("{title").is_err());
    }
}
