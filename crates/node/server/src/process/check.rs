//! `--check-config`: whether a server would start with a configuration file, and what in it has no
//! effect.
//!
//! Every problem is one line, `FILE:LINE: error: …`, as compilers write them, with the line of the
//! file below it. What the file names is looked at as a start would do it: directories,
//! certificates and users.
//!
//! Not here: whether addresses exist and ports are free. This is known when the server starts.

use crate::process::usage::Information;
use crate::system::sources::{read_include, read_text};
use std::path::Path;
use tessera_acl::Users;
use tessera_config::{Checked, Config, ParseError, Source, check};
use tessera_engine::check_renamed;
use tessera_types::modules;

/// Checks files one by one.
pub(crate) fn check_files(paths: &[Vec<u8>], defaults: &Config) -> Information {
    if paths.is_empty() {
        return Information::Bad("Usage: tessera server --check-config FILE...".to_owned());
    }
    let Ok(here) = std::env::current_dir() else {
        return Information::Bad("The working directory is gone.".to_owned());
    };
    let (mut text, mut is_good) = (String::new(), true);
    for path in paths {
        let path = String::from_utf8_lossy(path);
        let report = check_file(&path, defaults);
        // The check of the file may have gone to its `dir`.
        let _ = std::env::set_current_dir(&here);
        is_good &= report.errors.is_empty();
        report.write(&path, &mut text);
    }
    let text = text.trim_end().to_owned();
    if is_good { Information::Good(text) } else { Information::Bad(text) }
}

#[derive(Default)]
struct Report {
    errors: Vec<ParseError>,
    warnings: Vec<ParseError>,
}

impl Report {
    fn write(&self, path: &str, text: &mut String) {
        for (word, problems) in [("error", &self.errors), ("warning", &self.warnings)] {
            for ParseError { source_name, line_number, line, reason } in problems {
                text.push_str(&format!("{source_name}:{line_number}: {word}: {reason}\n"));
                text.push_str(&format!("    {line}\n"));
            }
        }
        let count = |number: usize, word: &str| match number {
            1 => format!("1 {word}"),
            number => format!("{number} {word}s"),
        };
        let errors = count(self.errors.len(), "error");
        text.push_str(&format!("{path}: {errors}, {}\n", count(self.warnings.len(), "warning")));
    }
}

fn check_file(path: &str, defaults: &Config) -> Report {
    let text = match read_text(path) {
        Ok(text) => text,
        Err(error) => {
            let (source_name, reason) = (path.to_owned(), format!("it can't be read: {error}"));
            let unread = ParseError { source_name, line_number: 0, line: String::new(), reason };
            return Report { errors: vec![unread], ..Report::default() };
        }
    };
    let sources = [Source::new(path, text)];
    let checked = check(defaults.clone(), sources, &mut |path| read_include(Path::new(""), path));
    let mut errors = checked.errors.clone();
    errors.extend(check_renamed(&checked.config).err());
    errors.extend(checked.config.modules.iter().filter_map(|it| modules::check_line(it).err()));
    errors.extend(wrong_users(&checked));
    errors.extend(beyond_the_text(&checked));
    errors.extend(crate::sentinel::core(&checked.config).err());
    errors.extend(missing_directories(&checked));
    errors.extend(wrong_ports(&checked));
    errors.sort_by_key(|error| (error.source_name.clone(), error.line_number));
    Report { errors, warnings: checked.ineffective() }
}

/// The `user` lines with rules that are none.
fn wrong_users(checked: &Checked) -> Vec<ParseError> {
    let users = checked.config.users.iter().enumerate();
    let faults = users.filter_map(|(index, user)| {
        let fault = Users::normal_line(user, &checked.config).err()?;
        Some(checked.refused_user(index, fault.to_string().trim()))
    });
    faults.collect()
}

/// Checks the resources that a configuration names, and returns the errors.
fn beyond_the_text(checked: &Checked) -> Vec<ParseError> {
    let mut config: Config = checked.config.clone();
    let mut errors = Vec::new();
    let mut refuse = |directive: &str, error: anyhow::Error| {
        errors.push(checked.refused(directive, format!("{error:#}").replace('\n', " ")));
    };
    if let Err(error) = crate::process::start::enter_dir(&mut config) {
        refuse("dir", error);
    }
    if !config.general.aclfile.is_empty()
        && let Err(error) = crate::process::users::at_start(&config)
    {
        refuse("aclfile", error);
    }
    if let Err(error) = crate::net::tls::prepare(&config) {
        refuse(culprit_of_tls(&config), error.into());
    }
    let network = &config.network;
    if !network.unixsocket.is_empty() {
        if network.admin_socket == network.unixsocket {
            refuse("admin-socket", anyhow::Error::msg("'unixsocket' uses this path already"));
        }
        if !network.unixsocketgroup.is_empty()
            && let Err(error) = crate::net::accept::group_id(&network.unixsocketgroup)
        {
            refuse("unixsocketgroup", error);
        }
    }
    if config.cluster.enabled && crate::bus::cluster_config(&config).bus_port() == 0 {
        let why = "the bus port would be too high: it is the port plus 10000 unless 'cluster-port' is set";
        refuse("port", anyhow::Error::msg(why));
    }
    errors
}

/// The files that a server could not create. Their paths start at `dir`, which must be entered.
fn missing_directories(checked: &Checked) -> Vec<ParseError> {
    let Config { general, network, cluster, .. } = &checked.config;
    let files = [
        ("logfile", &general.logfile),
        ("unixsocket", &network.unixsocket),
        ("admin-socket", &network.admin_socket),
    ];
    let nodes = cluster.enabled.then_some(("cluster-config-file", &cluster.config_file));
    let faults = files.into_iter().chain(nodes).filter_map(|(directive, path)| {
        if Path::new(path).is_dir() {
            return Some(checked.refused(directive, format!("{path} is a directory")));
        }
        let folder = Path::new(path).parent().filter(|folder| !folder.as_os_str().is_empty());
        let missing = folder.filter(|folder| !folder.is_dir())?;
        Some(checked.refused(directive, format!("there is no directory {}", missing.display())))
    });
    faults.collect()
}

/// The ports that are used twice, and the lack of a place to listen.
fn wrong_ports(checked: &Checked) -> Vec<ParseError> {
    let Config { network, tls, observe, cluster, proxy, .. } = &checked.config;
    let nowhere = |directive| checked.refused(directive, "Configured to not listen anywhere");
    if network.bind.0.is_empty() {
        let needs_address = cluster.enabled || network.unixsocket.is_empty();
        return needs_address.then(|| nowhere("bind")).into_iter().collect();
    }
    let mut errors = Vec::new();
    if network.port == 0 && tls.port == 0 && network.unixsocket.is_empty() && !cluster.enabled {
        errors.push(nowhere("port"));
    }
    let bus_port = crate::bus::cluster_config(&checked.config).bus_port();
    let ports = [
        ("port", network.port),
        ("tls-port", tls.port),
        ("cluster-port", if cluster.enabled { bus_port } else { 0 }),
        ("proxy-port", proxy.port),
        ("tls-proxy-port", proxy.tls_port),
        ("admin-port", network.admin_port),
        ("metrics-port", observe.metrics_port),
    ];
    for (at, &(directive, port)) in ports.iter().enumerate() {
        if port != 0
            && let Some((other, _)) = ports[..at].iter().find(|(_, taken)| *taken == port)
        {
            errors.push(checked.refused(directive, format!("'{other}' uses {port} already")));
        }
    }
    errors
}

/// The directive at whose line a fault of TLS is told: the first file that cannot be read, or the
/// certificate.
fn culprit_of_tls(config: &Config) -> &'static str {
    let tls = &config.tls;
    let files = [
        ("tls-cert-file", &tls.cert_file),
        ("tls-key-file", &tls.key_file),
        ("tls-client-cert-file", &tls.client_cert_file),
        ("tls-client-key-file", &tls.client_key_file),
        ("tls-ca-cert-file", &tls.ca_cert_file),
        ("tls-ca-cert-dir", &tls.ca_cert_dir),
    ];
    let is_missing = |path: &String| !path.is_empty() && !Path::new(path).exists();
    let missing = files.into_iter().find(|(_, path)| is_missing(path));
    missing
        .map_or(if tls.cert_file.is_empty() { "tls-port" } else { "tls-cert-file" }, |(name, _)| {
            name
        })
}
