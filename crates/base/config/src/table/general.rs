//! The process: databases, logging, scripts, access.

use super::{
    COUNT, Effect, FLAG, INT_MAX, LONG_COUNT, Spec, TEXT, checked, checks, choice, family, integer,
};
use crate::special::{OomScores, ShutdownOptions};
use crate::value::{Kind, choices};

choices! {
    /// How much the server logs.
    LogLevel {
        /// Everything, for development.
        Debug = "debug",
        /// Much that is rarely of use.
        Verbose = "verbose",
        /// Events that an operator wants to see.
        Notice = "notice",
        /// Only what is wrong.
        Warning = "warning",
        /// No line is logged.
        Nothing = "nothing",
    }
}

choices! {
    /// The form of log lines.
    LogFormat {
        /// As Redis has always written them.
        Legacy = "legacy",
        /// `key=value` pairs.
        Logfmt = "logfmt",
        /// One JSON object on each line.
        Json = "json",
    }
}

choices! {
    /// The form of times in the log.
    LogTimestampFormat {
        /// As Redis has always written them.
        Legacy = "legacy",
        /// ISO 8601.
        Iso8601 = "iso8601",
        /// Milliseconds since the epoch.
        Milliseconds = "milliseconds",
    }
}

choices! {
    /// The supervisor of the process.
    Supervised {
        /// Upstart.
        Upstart = "upstart",
        /// systemd, told through `NOTIFY_SOCKET`.
        Systemd = "systemd",
        /// Found out from the environment.
        Auto = "auto",
        /// No supervisor is notified.
        No = "no",
    }
}

choices! {
    /// The facility of syslog to use.
    SyslogFacility {
        /// LOG_USER.
        User = "user",
        /// LOG_LOCAL0.
        Local0 = "local0",
        /// LOG_LOCAL1.
        Local1 = "local1",
        /// LOG_LOCAL2.
        Local2 = "local2",
        /// LOG_LOCAL3.
        Local3 = "local3",
        /// LOG_LOCAL4.
        Local4 = "local4",
        /// LOG_LOCAL5.
        Local5 = "local5",
        /// LOG_LOCAL6.
        Local6 = "local6",
        /// LOG_LOCAL7.
        Local7 = "local7",
    }
}

choices! {
    /// Whom a dangerous action is allowed to.
    ProtectedAction {
        /// No client may.
        No = "no",
        /// Every client may.
        Yes = "yes",
        /// Clients on the same machine.
        Local = "local",
    }
}

choices! {
    /// How the kernel's out-of-memory score is adjusted.
    OomScoreAdj {
        /// Not at all.
        No = "no",
        /// Added to the score at start.
        Relative = "yes" | "relative",
        /// Set as it stands.
        Absolute = "absolute",
    }
}

choices! {
    /// The channels that a new ACL user may use.
    AclPubsubDefault {
        /// A new user may use all channels.
        AllChannels = "allchannels",
        /// A new user may use no channel.
        ResetChannels = "resetchannels",
    }
}

choices! {
    /// The reaction when a replicated command fails.
    PropagationErrorBehavior {
        /// A replica stops replicating, and a start ends.
        Halt = "halt",
        /// The command is logged, counted and skipped.
        Ignore = "ignore",
        /// A replica aborts, and a start ends.
        Panic = "panic",
        /// Treated like `panic`.
        PanicOnReplicas = "panic-on-replicas",
    }
}

family! {
    /// Process, databases, logging, scripts, access.
    General in general {
        /// Run in the background.
        daemonize: bool = false, "daemonize", FLAG.immutable().effective();
        /// File that holds the process id while the server runs; empty: none, unless daemonized.
        pidfile: String = String::new(), "pidfile", TEXT.immutable().effective();
        /// The supervisor to notify when the server is ready.
        supervised: Supervised = Supervised::No,
            "supervised", choice(Supervised::WORDS).immutable().effective();
        /// Number of databases, chosen by SELECT; cluster mode uses `cluster-databases` instead.
        databases: u32 = 16, "databases", integer(1, INT_MAX).immutable().effective();
        /// Working directory, from which all relative paths of data files start. CONFIG GET and
        /// REWRITE show it as an absolute path.
        dir: String = ".".to_owned(),
            "dir", TEXT.protected().deny_loading().takes(Effect::Directory);
        /// Background scans per second for expired keys and idle values, 1 to 500.
        hz: u32 = 10, "hz", COUNT.effective();
        /// Raise `hz` with the number of clients.
        dynamic_hz: bool = true,
            "dynamic-hz", FLAG.ignored("the work for clients does not go by hz");
        /// How much is logged.
        loglevel: LogLevel = LogLevel::Notice,
            "loglevel", choice(LogLevel::WORDS).takes(Effect::Log);
        /// File to log to; empty: standard output.
        logfile: String = String::new(), "logfile", TEXT.immutable().effective();
        /// The form of log lines.
        log_format: LogFormat = LogFormat::Legacy, "log-format",
            choice(LogFormat::WORDS).takes(Effect::Log);
        /// The form of times in the log.
        log_timestamp_format: LogTimestampFormat = LogTimestampFormat::Legacy,
            "log-timestamp-format", choice(LogTimestampFormat::WORDS).takes(Effect::Log);
        /// Keep keys and values of users out of the log. With `no`, the verbose log shows the
        /// beginning of a malformed request, unless its command can carry a password.
        hide_user_data_from_log: bool = true, "hide-user-data-from-log", FLAG.effective();
        /// Log to syslog as well.
        syslog_enabled: bool = false, "syslog-enabled", FLAG.immutable().effective();
        /// The name that syslog shows.
        syslog_ident: String = "tessera".to_owned(), "syslog-ident", TEXT.immutable().effective();
        /// The facility of syslog.
        syslog_facility: SyslogFacility = SyslogFacility::Local0,
            "syslog-facility", choice(SyslogFacility::WORDS).immutable().effective();
        /// Log a report when an internal error crashes the server.
        crash_log_enabled: bool = true, "crash-log-enabled", FLAG.takes(Effect::Log);
        /// Test the memory when the server crashes.
        crash_memcheck_enabled: bool = true,
            "crash-memcheck-enabled", FLAG.ignored("a crash report tests no memory");
        /// Show the logo at start also when not logging to a terminal.
        always_show_logo: bool = false,
            "always-show-logo", FLAG.immutable().ignored("there is no logo");
        /// Change the title of the process.
        set_proc_title: bool = true, "set-proc-title", FLAG.immutable().effective();
        /// The process title, truncated to the length of the original command line. Variables:
        /// {title} (the program), {listen-addr}, {server-mode}, {port}, {tls-port}, {unixsocket}
        /// and {config-file}.
        proc_title_template: String = "{title} {listen-addr} {server-mode}".to_owned(),
            "proc-title-template", checked(checks::process_title).takes(Effect::Title);
        /// Locale for comparing strings in Lua; empty: from the environment.
        locale_collate: String = String::new(),
            "locale-collate", TEXT.ignored("strings are always compared by their bytes");
        /// Warnings of the checks at start that shall not stop the server.
        ignore_warnings: String = String::new(),
            "ignore-warnings", TEXT.ignored("no warning stops this server");
        /// Whether and how to adjust the kernel's out-of-memory score.
        oom_score_adj: OomScoreAdj = OomScoreAdj::No, "oom-score-adj",
            choice(OomScoreAdj::WORDS).takes(Effect::OomScore);
        /// The adjustments: as a primary, as a replica, and for children, of which there are none
        /// here.
        oom_score_adj_values: OomScores = OomScores::default(),
            "oom-score-adj-values", super::LIST.takes(Effect::OomScore);
        /// Keep page faults from allocating transparent huge pages, which can take the kernel more
        /// than ten milliseconds. See also `collapse-huge-pages`.
        disable_thp: bool = true, "disable-thp", FLAG.immutable().effective();
        /// CPUs for the threads that serve clients; empty: all.
        server_cpulist: String = String::new(),
            "server_cpulist", TEXT.immutable().also(&["server-cpulist"])
                .ignored("threads are not pinned; use taskset or a cpuset");
        /// CPUs for background threads; empty: all.
        bio_cpulist: String = String::new(),
            "bio_cpulist", TEXT.immutable().also(&["bio-cpulist"])
                .ignored("threads are not pinned; use taskset or a cpuset");
        /// CPUs for a rewrite of the append-only file; empty: all.
        aof_rewrite_cpulist: String = String::new(),
            "aof_rewrite_cpulist", TEXT.immutable().also(&["aof-rewrite-cpulist"])
                .ignored("threads are not pinned; use taskset or a cpuset");
        /// CPUs for writing a snapshot; empty: all.
        bgsave_cpulist: String = String::new(),
            "bgsave_cpulist", TEXT.immutable().also(&["bgsave-cpulist"])
                .ignored("threads are not pinned; use taskset or a cpuset");
        /// How long a shutdown waits for replicas that lag, in seconds.
        shutdown_timeout: u32 = 10, "shutdown-timeout", COUNT.effective();
        /// The actions on SIGINT.
        shutdown_on_sigint: ShutdownOptions = ShutdownOptions::default(),
            "shutdown-on-sigint", Spec::new(Kind::Choices(ShutdownOptions::WORDS)).effective();
        /// The actions on SIGTERM.
        shutdown_on_sigterm: ShutdownOptions = ShutdownOptions::default(),
            "shutdown-on-sigterm", Spec::new(Kind::Choices(ShutdownOptions::WORDS)).effective();
        /// How long a script or command may run before other clients get -BUSY, in milliseconds; 0:
        /// without limit.
        busy_reply_threshold: u64 = 5000,
            "busy-reply-threshold", LONG_COUNT.also(&["lua-time-limit"]).effective();
        /// Let scripts call `getfenv`, `setfenv` and `newproxy`.
        lua_enable_insecure_api: bool = false,
            "lua-enable-insecure-api", FLAG.hidden().protected().also(&["lua-enable-deprecated-api"])
                .ignored("the sandbox of scripts cannot be changed");
        /// File of ACL users; empty: users are defined in the configuration.
        aclfile: String = String::new(), "aclfile", TEXT.immutable().effective();
        /// Maximum number of ACL LOG entries.
        acllog_max_len: u64 = 128, "acllog-max-len", LONG_COUNT.effective();
        /// Channels that a new ACL user may use.
        acl_pubsub_default: AclPubsubDefault = AclPubsubDefault::ResetChannels,
            "acl-pubsub-default", choice(AclPubsubDefault::WORDS).effective();
        /// Password of the default user; empty: none is asked for.
        requirepass: crate::value::Secret = Default::default(),
            "requirepass", super::SECRET.effective();
        /// The clients that may change `dir` and `dbfilename` at run time.
        enable_protected_configs: ProtectedAction = ProtectedAction::No,
            "enable-protected-configs", choice(ProtectedAction::WORDS).immutable().effective();
        /// The clients that may use DEBUG.
        enable_debug_command: ProtectedAction = ProtectedAction::No,
            "enable-debug-command", choice(ProtectedAction::WORDS).immutable().effective();
        /// The clients that may use MODULE.
        enable_module_command: ProtectedAction = ProtectedAction::No,
            "enable-module-command", choice(ProtectedAction::WORDS).immutable()
                .ignored("no module can be loaded");
        /// The action when a command from the primary or the append-only file fails. With halt a
        /// replica stops replicating, and with panic it aborts. At startup, both make the server
        /// exit. With ignore the command is skipped, and the data then differs.
        propagation_error_behavior: PropagationErrorBehavior = PropagationErrorBehavior::Halt,
            "propagation-error-behavior", choice(PropagationErrorBehavior::WORDS).effective();
        /// Call itself Redis in replies that name the server.
        extended_redis_compatibility: bool = false,
            "extended-redis-compatibility", FLAG.ignored("replies always use the name Redis");
        /// Suspend expiry and eviction while data is imported from another server. Importing
        /// clients send CLIENT IMPORT-SOURCE ON.
        import_mode: bool = false, "import-mode", FLAG.effective();
        /// Availability zone reported to clients; empty: unknown.
        availability_zone: String = String::new(), "availability-zone", TEXT.takes(Effect::Cluster);
        /// For tests: accept DEBUG ASSERT.
        enable_debug_assert: bool = false,
            "enable-debug-assert", FLAG.immutable().hidden()
                .ignored("it serves the tests of Valkey");
        /// For tests: end by exit instead of abort on a panic.
        use_exit_on_panic: bool = false,
            "use-exit-on-panic", FLAG.hidden().ignored("it serves the tests of Valkey");
        /// For tests: a text that crash reports show.
        debug_context: String = String::new(),
            "debug-context", TEXT.hidden().ignored("it serves the tests of Valkey");
        /// Milliseconds after which a stuck main loop is reported; 0: never.
        watchdog_period: u32 = 0,
            "watchdog-period", COUNT.hidden()
                .ignored("there is no watchdog; see SLOWLOG and LATENCY");
    }
}
