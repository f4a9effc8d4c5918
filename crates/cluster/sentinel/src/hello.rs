//! The hello message, by which Sentinels find each other and spread a new primary.

use crate::address::is_host;
use std::fmt;
use tessera_slot::Epoch;

/// The channel of hello messages, on servers and on Sentinels.
pub const HELLO_CHANNEL: &str = "__sentinel__:hello";

/// The length of a Sentinel's id.
const ID_LEN: usize = 40;

/// Whether a text can be the id of a Sentinel.
pub(crate) fn is_id(text: &str) -> bool {
    text.len() == ID_LEN && text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b',')
}

/// How a hello has arrived.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Origin {
    /// Over the channel of a watched server, where any of its clients may publish.
    Server,
    /// On this Sentinel's port, from any other client.
    Client,
    /// On this Sentinel's port, from a client that has logged in as Sentinels do.
    AuthenticatedClient,
}

/// `ip,port,id,current-epoch,name,primary-ip,primary-port,config-epoch`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hello {
    pub(crate) sender: (String, u16),
    pub(crate) id: String,
    pub(crate) current_epoch: Epoch,
    pub(crate) name: String,
    pub(crate) primary: (String, u16),
    pub(crate) config_epoch: Epoch,
}

impl Hello {
    /// Reads a message; `None`: it is no hello.
    pub fn parse(message: &[u8]) -> Option<Hello> {
        let mut front = std::str::from_utf8(message).ok()?.splitn(5, ',');
        let sender = address(front.next()?, front.next()?)?;
        let id = front.next().filter(|id| is_id(id))?.to_owned();
        let current_epoch = Epoch(front.next()?.parse().ok()?);
        // The name may have commas.
        let mut back = front.next()?.rsplitn(4, ',');
        let config_epoch = Epoch(back.next()?.parse().ok()?);
        let (port, host) = (back.next()?, back.next()?);
        let (primary, name) = (address(host, port)?, back.next()?.to_owned());
        Some(Hello { sender, id, current_epoch, name, primary, config_epoch })
    }
}

pub(crate) fn address(host: &str, port: &str) -> Option<(String, u16)> {
    is_host(host).then_some((host.to_owned(), port.parse().ok()?))
}

impl fmt::Display for Hello {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Hello { sender: (ip, port), id, current_epoch, name, primary, config_epoch } = self;
        write!(out, "{ip},{port},{id},{current_epoch},{name},")?;
        write!(out, "{},{},{config_epoch}", primary.0, primary.1)
    }
}
