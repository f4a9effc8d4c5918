//! The title of the process, as `ps` shows it (`set-proc-title`, `proc-title-template`): what it is
//! and where it listens, instead of how it was started.

use std::sync::OnceLock;
use tessera_config::Config;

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
    if let Err(error) = tessera_platform::os::set_title(&title) {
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
    let mode = match tessera_commands::mode_name(config) {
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
}
