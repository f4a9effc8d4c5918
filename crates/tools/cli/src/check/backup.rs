//! The command `check-backup`: verifies a cluster's backup without a cluster.

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

use tessera_admin::ops::{Event, Operator, Options, Question, restore};

/// The arguments of `check-backup`.
#[derive(Debug, clap::Args)]
pub struct CheckBackupArgs {
    /// A directory or s3://bucket/prefix. Of dated backups, the newest complete one is checked.
    place: PathBuf,
    /// Ask the cloud's metadata address for S3 credentials if the environment has none.
    #[arg(long)]
    instance_credentials: bool,
}

/// Exits with 0 if the backup is whole, and with 1 otherwise.
pub fn main(args: &CheckBackupArgs) -> ExitCode {
    let options =
        Options { uses_instance_credentials: args.instance_credentials, ..Options::default() };
    match restore::verify(&Transcript, &options, &args.place) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("[ERR] {error}");
            ExitCode::FAILURE
        }
    }
}

struct Transcript;

impl Operator for Transcript {
    fn report(&self, event: Event<'_>) {
        if !matches!(event, Event::Progress(_)) {
            // The exit code must be the verdict even if standard output is closed.
            let _ = io::Write::write_fmt(&mut io::stdout(), format_args!("{event}\n"));
        }
    }

    fn confirm(&self, _: Question) -> io::Result<bool> {
        Ok(false)
    }

    fn is_stop_wanted(&self) -> bool {
        false
    }
}
