//! One connection to a server or a Sentinel, and the replies that are still to come over it.

use crate::context::Context;
use crate::{Effect, LinkId};
use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use tessera_slot::{Epoch, Millis};

/// With so many commands unanswered, a link gets no more.
const PENDING_MAX: usize = 100;
/// How long opening a connection may take, in milliseconds.
const CONNECT_TIMEOUT: u64 = 5000;

/// The command that a reply belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Awaited {
    /// A command whose effect shows in INFO, if anywhere.
    Nothing,
    Auth,
    Ping,
    /// INFO, with the time at which it was sent.
    Info(Millis),
    Subscribe,
    /// SENTINEL MASTER.
    Primary,
    /// A command that reconfigures a server.
    Reconfiguration,
    /// IS-MASTER-DOWN-BY-ADDR about the primary of this config epoch, with the epoch of the vote
    /// that was asked for.
    Opinion(Epoch, Option<Epoch>),
}

#[derive(Debug)]
struct Open {
    id: LinkId,
    since: Millis,
    /// The address of this end; `None` until it is connected.
    local: Option<IpAddr>,
    pending: VecDeque<Awaited>,
}

/// A connection that is opened again when it has ended.
#[derive(Debug, Default)]
pub(crate) struct Link {
    open: Option<Open>,
    /// When the last attempt to connect began.
    pub(crate) tried_at: Option<Millis>,
}

impl Link {
    pub(crate) fn id(&self) -> Option<LinkId> {
        Some(self.open.as_ref()?.id)
    }

    pub(crate) fn local(&self) -> Option<IpAddr> {
        self.open.as_ref()?.local
    }

    pub(crate) fn is_up(&self) -> bool {
        self.local().is_some()
    }

    pub(crate) fn pending(&self) -> usize {
        self.open.as_ref().map_or(0, |open| open.pending.len())
    }

    pub(crate) fn awaits(&self, is_it: impl Fn(&Awaited) -> bool) -> bool {
        self.open.as_ref().is_some_and(|open| open.pending.iter().any(is_it))
    }

    pub(crate) fn has_room(&self) -> bool {
        self.is_up() && self.pending() < PENDING_MAX
    }

    /// Whether it is old enough to be replaced if it is silent.
    pub(crate) fn may_be_replaced(&self, cx: &Context) -> bool {
        self.open.as_ref().is_some_and(|open| match open.local {
            Some(_) => cx.since(open.since) > cx.periods.min_link_reconnect,
            None => cx.since(open.since) > CONNECT_TIMEOUT,
        })
    }

    pub(crate) fn connect(&mut self, cx: &mut Context, watch: u64, to: SocketAddr) {
        let id = LinkId { watch, serial: cx.serial() };
        self.open = Some(Open { id, since: cx.now, local: None, pending: VecDeque::new() });
        cx.effects.push(Effect::Connect(id, to));
    }

    pub(crate) fn connected(&mut self, local: IpAddr) {
        self.open.iter_mut().for_each(|open| open.local = Some(local));
    }

    pub(crate) fn send(&mut self, cx: &mut Context, awaited: Awaited, words: Vec<Vec<u8>>) {
        if let Some(open) = self.open.as_mut().filter(|open| open.local.is_some()) {
            open.pending.push_back(awaited);
            cx.effects.push(Effect::Send(open.id, words));
        }
    }

    /// The command of the reply that has come; `None`: it is a published message.
    pub(crate) fn answered(&mut self) -> Option<Awaited> {
        self.open.as_mut()?.pending.pop_front()
    }

    /// The other end, or the network, has ended it.
    pub(crate) fn ended(&mut self) {
        self.open = None;
    }

    pub(crate) fn close(&mut self, cx: &mut Context) {
        cx.effects.extend(self.open.take().map(|open| Effect::Close(open.id)));
    }
}
