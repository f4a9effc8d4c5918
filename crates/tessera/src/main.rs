//! The multi-call binary: `tessera server`, `sentinel`, `cli`, `cluster`, `bench`, `up`,
//! `dashboard`, the `check-*` commands, `health`, `version`. Started under the name of a server
//! (`redis-server`, `valkey-server`, `tessera-server`) it is the server. Under that of a Sentinel
//! (`redis-sentinel`), a client (`redis-cli`, `valkey-cli`), a load generator (`redis-benchmark`,
//! `valkey-benchmark`) or a checker (`redis-check-rdb`, `valkey-check-aof`) it is that.

use clap::{Parser, Subcommand};
use std::ffi::OsString;
use std::io::{self, Write as _};
use std::os::unix::ffi::OsStringExt;
use std::process::ExitCode;
use tessera_server::{CalledAs, CommandTrial};

#[global_allocator]
static ALLOCATOR: tessera_store::CountingAlloc = tessera_store::CountingAlloc;

/// Redis Cluster, rebuilt: a sharded, replicated in-memory data store that speaks Redis'
/// protocols.
#[derive(Parser)]
#[command(name = "tessera", version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run one server: `tessera server [redis.conf] [--port 7000 …]`.
    Server {
        /// The arguments of redis-server: a configuration file, then `--directive value …`.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, num_args = 0..)]
        args: Vec<OsString>,
    },
    /// Watch primaries outside a cluster, and replace those that fail: `tessera sentinel
    /// sentinel.conf`.
    Sentinel {
        /// The arguments of redis-sentinel: a configuration file, then `--directive value …`.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, num_args = 0..)]
        args: Vec<OsString>,
    },
    /// Talk to a server: one command, or many line by line.
    #[command(disable_help_flag = true)]
    Cli {
        /// The options of redis-cli, then a command; `--help` lists them.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, num_args = 0..)]
        args: Vec<OsString>,
    },
    /// Look at a cluster and change it: status, doctor, create, reshard and more.
    #[command(disable_help_flag = true)]
    Cluster {
        /// A command with its options; `help` lists them.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, num_args = 0..)]
        args: Vec<OsString>,
    },
    /// Make load for a server or a cluster, and measure it.
    #[command(disable_help_flag = true)]
    Bench {
        /// The options of redis-benchmark, then a command; `--help` lists them.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, num_args = 0..)]
        args: Vec<OsString>,
    },
    /// Run a whole cluster on this machine, and watch it.
    Up(tessera_cli::up::command::UpArgs),
    /// Show a cluster in a browser.
    Dashboard(Box<tessera_cli::dashboard::DashboardArgs>),
    /// Check an append-only file, and cut off what is not valid.
    CheckAof(tessera_cli::check::aof::CheckAofArgs),
    /// Check a cluster's backup, in a directory or in S3.
    CheckBackup(tessera_cli::check::backup::CheckBackupArgs),
    /// Check a snapshot file, and say what it holds or what is wrong.
    CheckRdb {
        /// The file, such as dump.rdb.
        file: std::path::PathBuf,
    },
    /// Ask a server how it is; the exit code is the answer.
    Health(tessera_cli::health::HealthArgs),
    /// Write the Helm chart's Secrets from inside Kubernetes.
    #[command(hide = true)]
    ChartSecrets(tessera_cli::chart_secrets::ChartSecretsArgs),
    /// Print the version.
    Version,
}

fn main() -> ExitCode {
    let mut args = std::env::args_os();
    let name = args.next().unwrap_or_default();
    let base = std::path::Path::new(&name).file_name().unwrap_or_default();
    match base.to_str().unwrap_or_default() {
        "redis-server" => return server(CalledAs::Redis, args.collect()),
        "valkey-server" => return server(CalledAs::Valkey, args.collect()),
        "tessera-server" => return server(CalledAs::Tessera, args.collect()),
        name @ ("redis-cli" | "valkey-cli") => return cli(name, args.collect()),
        name @ ("redis-benchmark" | "valkey-benchmark") => return bench(name, args.collect()),
        name @ ("redis-check-aof" | "valkey-check-aof") => {
            let args: Vec<OsString> = args.collect();
            let (version, mut trial) = (tessera_server::VERSION, CommandTrial::default());
            return tessera_cli::check::aof::main_as(name, &args, version, &mut |command| {
                trial.objection(command)
            });
        }
        name @ ("redis-check-rdb" | "valkey-check-rdb" | "tessera-check-rdb") => {
            let args: Vec<OsString> = args.collect();
            return tessera_cli::check::rdb::main_as(name, &args, tessera_server::VERSION);
        }
        "redis-sentinel" => return sentinel(CalledAs::Redis, args.collect()),
        "valkey-sentinel" => return sentinel(CalledAs::Valkey, args.collect()),
        _ => {}
    }
    match Cli::parse().command {
        Command::Server { args } => server(CalledAs::Tessera, args),
        Command::Sentinel { args } => sentinel(CalledAs::Tessera, args),
        Command::Cli { args } => cli("redis-cli", args),
        Command::Cluster { args } => tessera_cli::console::cluster_main(args, &client_version()),
        Command::Bench { args } => bench("tessera", args),
        Command::Up(args) => up(args),
        Command::Dashboard(args) => tessera_cli::dashboard::main(*args),
        Command::CheckAof(args) => {
            let mut trial = CommandTrial::default();
            tessera_cli::check::aof::main(&args, &mut |command| trial.objection(command))
        }
        Command::CheckBackup(args) => tessera_cli::check::backup::main(&args),
        Command::CheckRdb { file } => tessera_cli::check::rdb::main(&file),
        Command::Health(args) => tessera_cli::health::main(&args),
        Command::ChartSecrets(args) => tessera_cli::chart_secrets::main(&args),
        Command::Version => {
            tessera_cli::print(format!("{}\n", tessera_server::VERSION));
            ExitCode::SUCCESS
        }
    }
}

fn server(name: CalledAs, args: Vec<OsString>) -> ExitCode {
    let args: Vec<Vec<u8>> = args.into_iter().map(OsString::into_vec).collect();
    match tessera_server::run(name, &args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(io::stderr(), "{error}");
            ExitCode::FAILURE
        }
    }
}

fn sentinel(name: CalledAs, args: Vec<OsString>) -> ExitCode {
    server(name, ["--sentinel".into()].into_iter().chain(args).collect())
}

fn cli(name: &str, args: Vec<OsString>) -> ExitCode {
    tessera_cli::console::main_as(name, args, &client_version())
}

fn bench(name: &str, args: Vec<OsString>) -> ExitCode {
    tessera_cli::bench::main_as(name, args, &client_version())
}

/// The version of redis-cli whose options and output are there, and the own one.
fn client_version() -> String {
    format!("{} (tessera {})", tessera_server::COMPATIBLE_VERSION, tessera_server::VERSION)
}

fn up(args: tessera_cli::up::command::UpArgs) -> ExitCode {
    match std::env::current_exe() {
        Ok(program) => tessera_cli::up::command::main(args, program, vec!["server".to_owned()]),
        Err(error) => {
            let _ = writeln!(io::stderr(), "tessera up: can't find the program to start: {error}");
            ExitCode::FAILURE
        }
    }
}
