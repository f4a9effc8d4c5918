//! A node as a line of CLUSTER NODES and of nodes.conf.

use crate::links::Links;
use crate::node::Node;
use crate::nodes::Nodes;
use crate::ownership::open_slots::OpenSlots;
use crate::{ClientAddress, ClientWay, Now};
use std::fmt::Write;
use tessera_slot::Millis;

/// The reader of the line.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reader {
    /// A client, connected this way.
    Client(ClientWay),
    /// This node after a restart: with the fields that clients are not shown.
    File,
}

/// The state from which the lines are built.
#[derive(Clone, Copy)]
pub(crate) struct Register<'a> {
    pub(crate) nodes: &'a Nodes,
    pub(crate) links: &'a Links,
    pub(crate) open: &'a OpenSlots,
    pub(crate) now: Now,
}

impl Register<'_> {
    /// `id ip:port@bus-port[,hostname[,name=value…]] flags primary ping pong epoch link slots…`
    pub(crate) fn line(self, node: &Node, reader: Reader) -> String {
        let is_me = node.id == self.nodes.my_id();
        let (ip, port) = match reader {
            Reader::Client(way) => (node.client_ip_text(way), node.client_port(way)),
            Reader::File => (node.ip_text(), node.address.client_port(false)),
        };
        let mut line = format!("{} {ip}:{port}@{}", node.id, node.address.bus_port);
        push_names(&mut line, node, reader);
        // A reader of the file only asks whether a time is 0, and the line should rarely change.
        let shown = |moment: Option<Millis>| match reader {
            Reader::Client(_) => moment.map_or(0, |at| self.now.unix_of(at).0),
            Reader::File => moment.is_some().into(),
        };
        let primary = node.primary().map_or_else(|| "-".to_owned(), |id| id.to_string());
        let linked = is_me || self.links.to(node).is_some();
        push(&mut line, format_args!(" {} {primary}", node.flag_names(is_me)));
        let (ping, pong) = if is_me {
            (0, 0)
        } else {
            (shown(node.heartbeat.ping_sent), shown(node.heartbeat.pong_received))
        };
        push(&mut line, format_args!(" {ping} {pong} {}", self.nodes.epoch_of(node.id)));
        line.push_str(if linked { " connected" } else { " disconnected" });
        for range in node.slots.ranges() {
            push(&mut line, format_args!(" {range}"));
        }
        if is_me {
            let leaving = self.open.migrating().iter().map(|(slot, to)| (slot, "->-", to));
            let coming = self.open.importing().iter().map(|(slot, from)| (slot, "-<-", from));
            let mut open: Vec<_> = leaving.chain(coming).collect();
            open.sort_by_key(|&(slot, ..)| slot);
            for (slot, arrow, other) in open {
                push(&mut line, format_args!(" [{slot}{arrow}{other}]"));
            }
        }
        line
    }
}

fn push(line: &mut String, text: std::fmt::Arguments<'_>) {
    line.write_fmt(text).expect("writing to a string does not fail");
}

fn push_names(line: &mut String, node: &Node, reader: Reader) {
    if !node.announced.hostname.is_empty() || reader == Reader::File {
        push(line, format_args!(",{}", node.announced.hostname));
    }
    if reader != Reader::File {
        return;
    }
    push(line, format_args!(",tls-port={}", node.address.tls_port));
    if !node.announced.human_name.is_empty() {
        push(line, format_args!(",nodename={}", node.announced.human_name));
    }
    let ClientAddress { ipv4, ipv6, port, tls_port } = &node.announced.for_clients;
    for (name, ip) in [("client-ipv4", ipv4), ("client-ipv6", ipv6)] {
        if !ip.is_empty() {
            push(line, format_args!(",{name}={ip}"));
        }
    }
    for (name, port) in [("client-tcp-port", port), ("client-tls-port", tls_port)] {
        if *port != 0 {
            push(line, format_args!(",{name}={port}"));
        }
    }
    push(line, format_args!(",shard-id={}", node.shard.0));
}
