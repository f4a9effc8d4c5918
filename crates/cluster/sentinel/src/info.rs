//! The fields that a Sentinel reads in a server's reply to INFO.

use crate::address::is_host;
use crate::hello::is_id;

/// The most replicas of a primary that are watched.
pub(crate) const REPLICAS_MAX: usize = 256;

/// The role that a server reports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Role {
    Primary,
    Replica,
}

impl Role {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Role::Primary => "master",
            Role::Replica => "slave",
        }
    }
}

/// The fields of INFO that a Sentinel acts on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Info {
    pub(crate) run_id: Option<String>,
    pub(crate) role: Option<Role>,
    pub(crate) replicas: Vec<(String, u16)>,
    /// A replica's primary; empty and 0: none.
    pub(crate) primary: (String, u16),
    pub(crate) is_link_up: bool,
    /// For how many seconds a replica's link is down; negative: it was never up.
    pub(crate) link_down_seconds: i64,
    /// 0: never to be promoted. Of the others the lowest goes first.
    pub(crate) priority: u64,
    pub(crate) offset: u64,
    pub(crate) is_announced: bool,
    /// Whether a FAILOVER command is under way; `None`: the server has no such command.
    pub(crate) is_failing_over: Option<bool>,
}

impl Default for Info {
    fn default() -> Info {
        Info {
            run_id: None,
            role: None,
            replicas: Vec::new(),
            primary: (String::new(), 0),
            is_link_up: false,
            link_down_seconds: 0,
            priority: 100,
            offset: 0,
            is_announced: true,
            is_failing_over: None,
        }
    }
}

impl Info {
    /// Reads a reply. A line that cannot be read is left out.
    pub fn parse(reply: &[u8]) -> Info {
        let mut info = Info::default();
        for line in reply.split(|&byte| byte == b'\n') {
            let line = std::str::from_utf8(line.trim_ascii_end()).unwrap_or_default();
            if let Some((name, value)) = line.split_once(':') {
                info.take(name, value);
            }
        }
        info
    }

    fn take(&mut self, name: &str, value: &str) -> Option<()> {
        match name {
            "run_id" if is_id(value) => self.run_id = Some(value.to_owned()),
            "role" if value == "master" => self.role = Some(Role::Primary),
            "role" if value == "slave" => self.role = Some(Role::Replica),
            "master_host" if is_host(value) => self.primary.0 = value.to_owned(),
            "master_port" => self.primary.1 = value.parse().ok()?,
            "master_link_status" => self.is_link_up = value == "up",
            "master_link_down_since_seconds" => self.link_down_seconds = value.parse().ok()?,
            "slave_priority" => self.priority = value.parse().ok()?,
            "slave_repl_offset" => self.offset = value.parse().ok()?,
            "replica_announced" => self.is_announced = value != "0",
            "master_failover_state" => self.is_failing_over = Some(value != "no-failover"),
            _ if self.replicas.len() < REPLICAS_MAX => {
                name.strip_prefix("slave")?.parse::<u32>().ok()?;
                let field = |name| value.split(',').find_map(|pair: &str| pair.strip_prefix(name));
                let host = field("ip=").filter(|host| is_host(host))?;
                self.replicas.push((host.to_owned(), field("port=")?.parse().ok()?));
            }
            _ => {}
        }
        Some(())
    }
}
