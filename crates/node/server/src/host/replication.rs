//! This node's role, its primary and its replicas.

use super::ServerHost;
use crate::replication::failover::Failover;
use crate::replication::receiver::{Order, Primary, ReceiverStatus};
use crate::replication::role::set_primary;
use crate::server::Server;
use std::sync::Arc;
use tessera_config::special::ReplicaOf;
use tessera_engine::{
    ClientInfo, FailoverRequest, Mode, Outcome, Park, PrimaryStatus, Promise, ReplicaStatus,
    Replication, ReplicationHost,
};
use tessera_resp::Value;
use tessera_table::Fail;

impl ReplicationHost for ServerHost {
    fn replicate(
        &self,
        client: &Arc<ClientInfo>,
        primary: Option<(&str, u16)>,
        may_wait: bool,
    ) -> Result<Outcome, Fail> {
        let server = self.server();
        if server.failover.is_under_way() {
            return Err(Fail::text("ERR REPLICAOF not allowed while failing over."));
        }
        let primary = primary.map(|(host, port)| Primary { host: host.to_owned(), port, id: None });
        if primary.is_some() {
            // The client's next write is refused already: what it wrote would be lost in the
            // synchronization.
            let read_only = server.engine.config().replication.replica_read_only;
            server.engine.set_mode(Mode::REPLICA, true);
            server.engine.set_mode(Mode::READ_ONLY, read_only);
        }
        // Following waits until the global lock is free, in which this command still is: the client
        // gets its reply after that.
        let receiving = Arc::clone(&server);
        let start = || {
            std::thread::Builder::new()
                .name("replicaof".to_owned())
                .spawn(move || {
                    receiving.receiver.carry_out(|order| {
                        set_primary(&receiving, order.primary);
                        if let Some(client) = &order.client {
                            receiving.complete(client, Value::ok());
                        }
                    });
                })
                .map(drop)
        };
        let order = Order { client: may_wait.then(|| Arc::clone(client)), primary };
        server
            .receiver
            .order(order, start)
            .map_err(|error| Fail::text(format!("ERR no thread for this: {error}")))?;
        // A client that does not wait must not be completed either: it may be waiting for something
        // else by then.
        Ok(if may_wait { Outcome::Wait(Park::Elsewhere) } else { Outcome::Next })
    }

    fn fail_over(&self, request: FailoverRequest) -> Result<(), Fail> {
        Failover::request(&self.server(), request)
    }

    fn replication(&self) -> Replication {
        let server = self.server();
        replication(&server)
    }

    fn replica_count(&self) -> usize {
        self.server().replicas.count()
    }

    fn acknowledged(&self, promise: Promise) -> usize {
        let server = self.server();
        server.acknowledged(promise)
    }

    fn followed(&self) -> ReplicaOf {
        let server = self.server();
        server.followed()
    }
}

fn replication(server: &Server) -> Replication {
    let primary = server.receiver.shown().map(|(primary, status)| PrimaryStatus {
        host: primary.host,
        port: primary.port,
        link: status.as_ref().map(|status| status.link),
        is_up: status.as_ref().is_some_and(ReceiverStatus::is_up),
        error: server.receiver.error(),
    });
    let replicas = server.replicas.all().into_iter().map(|replica| {
        let (ip, port) = replica.endpoint();
        let (state, offset, lag) = (replica.status.state, replica.status.offset, replica.lag());
        ReplicaStatus { ip, port, state, is_online: replica.online, offset, lag }
    });
    Replication { primary, replicas: replicas.collect(), failover: server.failover.state() }
}
