//! The title of the process, as `ps` shows it (`set-proc-title`, `proc-title-template`): what it is
//! and where it listens, instead of how it was started.
//!
//! `ps` shows the memory in which the kernel has put the process' arguments. The title is written
//! there, by way of `/proc/self/mem`; what is left is filled with zeros. Nobody reads the
//! arguments there any more: the program has taken copies when it began. A title that is longer
//! than the command line goes on into the environment behind it, which is copied first.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::OnceLock;
use tessera_config::Config;

/// Places among the fields of `/proc/self/stat` behind the process' name (proc_pid_stat(5)).
const THREADS: usize = 17;
/// `arg_end`, `env_start` and `env_end` follow.
const ARG_START: usize = 45;

/// Whether the environment was copied, so that its first place is free.
static HAS_COPIED_ENVIRONMENT: OnceLock<bool> = OnceLock::new();

/// By what name the program was started; the title takes its place.
static CALLED: OnceLock<String> = OnceLock::new();

/// Gives the process the title that the configuration asks for, if it asks for one.
pub(crate) fn set(config: &Config, config_file: Option<&str>) {
    if !config.general.set_proc_title {
        return;
    }
    let called = CALLED.get_or_init(|| {
        let name = std::env::args_os().next().unwrap_or_default();
        name.to_string_lossy().into_owned()
    });
    let title = title(config, called, config_file.unwrap_or_default());
    if let Err(error) = write(&title) {
        tracing::debug!("The process keeps its title: {error}");
    }
}

/// The template with its variables filled in.
fn title(config: &Config, called: &str, config_file: &str) -> String {
    let network = &config.network;
    let address = network.bind.0.first().map_or("*", |first| first.trim_start_matches('-'));
    let listens = match (network.port, config.tls.port) {
        (0, 0) => network.unixsocket.clone(),
        (0, port) | (port, _) => format!("{address}:{port}"),
    };
    let mode = match tessera_engine::commands::mode_name(config) {
        "standalone" => String::new(),
        mode => format!("[{mode}]"),
    };
    let mut title = config.general.proc_title_template.clone();
    for (name, value) in [
        ("{title}", called),
        ("{listen-addr}", &listens),
        ("{server-mode}", &mode),
        ("{port}", &network.port.to_string()),
        ("{tls-port}", &config.tls.port.to_string()),
        ("{unixsocket}", &network.unixsocket),
        ("{config-file}", config_file),
    ] {
        title = title.replace(name, value);
    }
    title.trim().to_owned()
}

fn write(title: &str) -> io::Result<()> {
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    let (start, end) = arguments(&stat).ok_or(io::ErrorKind::InvalidData)?;
    let is_free = *HAS_COPIED_ENVIRONMENT.get_or_init(|| copy_environment(&stat));
    let is_next = field(&stat, ARG_START + 2) == Some(end);
    let last = field(&stat, ARG_START + 3).filter(|_| is_free && is_next).unwrap_or(end);
    let end = (start + title.len() as u64 + 1).min(last).max(end);
    let room = usize::try_from(end - start).map_err(io::Error::other)?;
    // The last byte stays zero: else the title would go on with what stands behind it.
    let mut bytes = vec![0; room];
    let length = title.len().min(room.saturating_sub(1));
    bytes[..length].copy_from_slice(&title.as_bytes()[..length]);
    File::options().write(true).open("/proc/self/mem")?.write_all_at(&bytes, start)
}

/// Sets each variable anew, which makes the C library keep a copy. False: other threads run, so
/// nothing is done.
fn copy_environment(stat: &str) -> bool {
    if field(stat, THREADS) != Some(1) {
        return false;
    }
    let is_name = |name: &OsStr| !name.is_empty() && !name.as_encoded_bytes().contains(&b'=');
    for (name, value) in std::env::vars_os().filter(|(name, _)| is_name(name)) {
        // SAFETY: this is the only thread of the process, so none reads the environment meanwhile.
        unsafe { std::env::set_var(name, value) };
    }
    true
}

fn field(stat: &str, place: usize) -> Option<u64> {
    // The name may have blanks and parentheses itself.
    let (_, fields) = stat.rsplit_once(')')?;
    fields.split_whitespace().nth(place)?.parse().ok()
}

/// Where the arguments begin and end.
fn arguments(stat: &str) -> Option<(u64, u64)> {
    let (start, end) = (field(stat, ARG_START)?, field(stat, ARG_START + 1)?);
    (0 < start && start < end).then_some((start, end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_are_filled_in() {
        let mut config = Config::default();
        assert_eq!(title(&config, "tessera", ""), "tessera *:6379");
        config.cluster.enabled = true;
        config.network.bind.0 = vec!["-::1".to_owned()];
        assert_eq!(title(&config, "tessera", ""), "tessera ::1:6379 [cluster]");
        config.general.proc_title_template = "{config-file} {port} {tls-port}".to_owned();
        assert_eq!(title(&config, "tessera", "a.conf"), "a.conf 6379 0");
    }

    #[test]
    fn the_arguments_are_found_behind_any_name() {
        let numbers = (4..=52).map(|field| format!(" {field}00")).collect::<String>();
        assert_eq!(arguments(&format!("1 (a) b) S{numbers}\n")), Some((4800, 4900)));
        assert_eq!(arguments("1 (a) S 1 2 3"), None);
        let own = std::fs::read_to_string("/proc/self/stat").expect("it is there");
        assert!(arguments(&own).is_some_and(|(start, end)| start < end), "{own}");
    }
}
