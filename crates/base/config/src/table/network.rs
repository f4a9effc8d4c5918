//! Sockets, connections and their buffers.

use super::{
    COUNT, Effect, FLAG, INT_MAX, LIST, PORT, SIZE_MAX, Spec, TEXT, bytes, checked, checks, family,
    integer,
};
use crate::special::{BindAddresses, OutputLimits};
use crate::value::{Bytes, FileMode, Kind};

/// The most I/O threads.
pub(crate) const IO_THREADS_MAX: u16 = 128;

/// The largest C `unsigned int`.
const UINT_MAX: i64 = u32::MAX as i64;

family! {
    /// Sockets, connections and their buffers.
    Network in network {
        /// TCP port to listen on; 0: none.
        port: u16 = 6379, "port", PORT.takes(Effect::Listen);
        /// Addresses to listen on. `*` is every IPv4 address, `::*` every IPv6 one; a leading -
        /// makes an address optional. The cluster bus keeps the addresses it had at startup.
        bind: BindAddresses = BindAddresses::default(), "bind", LIST.takes(Effect::Addresses);
        /// IP address that outgoing connections start from; empty: the system's choice.
        bind_source_addr: String = String::new(),
            "bind-source-addr", checked(checks::ip_address).effective();
        /// Path of the unix socket; empty: none.
        unixsocket: String = String::new(), "unixsocket", TEXT.immutable().effective();
        /// Permissions of the unix socket, octal; 0: as the umask gives.
        unixsocketperm: FileMode = FileMode(0),
            "unixsocketperm", Spec::new(Kind::Octal(0, 0o777)).immutable().effective();
        /// Group of the unix socket; empty: unchanged.
        unixsocketgroup: String = String::new(), "unixsocketgroup", TEXT.immutable().effective();
        /// Port for administrators, on the `bind` addresses. It stays responsive at `maxclients`
        /// and while all I/O threads are busy; 0: none.
        admin_port: u16 = 0, "admin-port", PORT.takes(Effect::Administration);
        /// Path of a unix socket for administrators, with the permissions and the group of
        /// `unixsocket`; empty: none.
        admin_socket: String = String::new(),
            "admin-socket", TEXT.protected().takes(Effect::AdministrationSocket);
        /// Refuse other machines while no password and no address is configured. With a
        /// password, refuse new nodes on the cluster bus that do not have it.
        protected_mode: bool = true, "protected-mode", FLAG.effective();
        /// Let clients connect over several paths at a time (MPTCP).
        mptcp: bool = false,
            "mptcp", FLAG.recently_immutable().ignored("connections use plain TCP");
        /// Connections that may wait to be accepted.
        tcp_backlog: u32 = 511, "tcp-backlog", COUNT.immutable().effective();
        /// Seconds after which an idle client is disconnected; 0: never.
        timeout: u32 = 0, "timeout", COUNT.effective();
        /// Seconds between TCP keep-alive probes; 0: none.
        tcp_keepalive: u32 = 300, "tcp-keepalive", COUNT.effective();
        /// Maximum number of clients.
        maxclients: u32 = 10_000, "maxclients", integer(1, UINT_MAX).takes(Effect::Descriptors);
        /// Threads that serve clients. The default is the number of cores, and 1 is only an
        /// example. More than 128 count as 128. A change needs a restart, since each thread has its
        /// own share of the locks and queues.
        io_threads: u16 = 1,
            "io-threads", integer(1, 256).immutable().effective();
        /// Read in I/O threads too. They always do here, so `no` has no effect.
        io_threads_do_reads: bool = true,
            "io-threads-do-reads", FLAG.immutable().hidden()
                .ignored("each I/O thread always serves its own clients");
        /// Events that make another I/O thread worth while.
        events_per_io_thread: u32 = 2,
            "events-per-io-thread", COUNT.hidden()
                .ignored("each I/O thread always serves its own clients");
        /// Keep all I/O threads at work, whatever the load.
        io_threads_always_active: bool = false,
            "io-threads-always-active", FLAG.hidden()
                .ignored("each I/O thread always serves its own clients");
        /// I/O threads from which on values are sent without a copy.
        min_io_threads_avoid_copy_reply: u32 = 7,
            "min-io-threads-avoid-copy-reply", COUNT.hidden()
                .ignored("it tunes the reply buffers of Valkey");
        /// Bytes from which on a value is sent without a copy.
        min_string_size_avoid_copy_reply: u32 = 16_384,
            "min-string-size-avoid-copy-reply", COUNT.hidden()
                .ignored("it tunes the reply buffers of Valkey");
        /// Bytes from which on a value is sent without a copy, with several I/O threads.
        min_string_size_avoid_copy_reply_threaded: u32 = 65_536,
            "min-string-size-avoid-copy-reply-threaded", COUNT.hidden()
                .ignored("it tunes the reply buffers of Valkey");
        /// Commands of a batch whose keys are prefetched together; 0 or 1: none.
        prefetch_batch_max_size: u16 = 16,
            "prefetch-batch-max-size", integer(0, 128).ignored("the size of batches is fixed");
        /// Commands of a pipeline that Redis 8 parses before it runs the first.
        lookahead_commands: u32 = 16,
            "lookahead", integer(1, INT_MAX).ignored("the size of batches is fixed");
        /// Connections accepted before clients are served again.
        max_new_connections_per_cycle: u32 = 10,
            "max-new-connections-per-cycle", integer(1, 1000)
                .ignored("the pace of accepting is fixed");
        /// TLS handshake steps that a thread performs before serving clients again.
        max_new_tls_connections_per_cycle: u32 = 1,
            "max-new-tls-connections-per-cycle", integer(1, 1000).effective();
        /// SO_MARK of listening sockets; 0: none.
        socket_mark_id: u32 = 0,
            "socket-mark-id", integer(0, UINT_MAX).immutable().ignored("sockets are not marked");
        /// Longest argument of a command, in bytes.
        proto_max_bulk_len: Bytes = Bytes::mib(512),
            "proto-max-bulk-len", bytes(1 << 20, SIZE_MAX).effective();
        /// Maximum bytes of commands that a client may have waiting.
        client_query_buffer_limit: Bytes = Bytes::mib(1024),
            "client-query-buffer-limit", bytes(1 << 20, SIZE_MAX).effective();
        /// When a client that does not read its replies is disconnected, for each class of clients.
        client_output_buffer_limit: OutputLimits = OutputLimits::default(),
            "client-output-buffer-limit", LIST.effective();
        /// RDMA port; 0: none.
        rdma_port: u16 = 0, "rdma-port", PORT.ignored("there is no RDMA");
        /// Addresses for RDMA; empty: none.
        rdma_bind: String = String::new(), "rdma-bind", TEXT.ignored("there is no RDMA");
        /// RDMA receive buffer of a connection, in bytes.
        rdma_rx_size: u32 = 1 << 20,
            "rdma-rx-size", integer(64 * 1024, 16 << 20).recently_immutable()
                .ignored("there is no RDMA");
        /// RDMA completion vector; -1: chosen at random.
        rdma_completion_vector: i32 = -1,
            "rdma-completion-vector", integer(-1, 1024).recently_immutable()
                .ignored("there is no RDMA");
        /// Bytes of a snapshot loaded between two looks at the clients.
        loading_process_events_interval_bytes: Bytes = Bytes::mib(2),
            "loading-process-events-interval-bytes", bytes(1024, INT_MAX as u64).hidden()
                .ignored("other threads answer clients while data is loaded");
    }
}
