//! The directory that `init` writes. Only its owner can read it.
//!
//! ```text
//! cluster.json              the layout; written last, and never changed
//! ca.crt, ca.key            the authority; its key goes to no host
//! common.conf, tools.conf   the originals, which each new host gets a copy of
//! HOST/                     those two, ca.crt, node.crt, node.key, and PORT.conf for each node
//! ```

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::KeyPair;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use tessera_tls::Certificate;

use super::configuration::{self, COMMON, TOOLS};
use super::layout::{Host, Layout, host_name};
use super::{InitError, Outcome};
use crate::secret::{Authority, VALIDITY, YEAR, new_key, random_secret};

const LAYOUT: &str = "cluster.json";
const CA_CERTIFICATE: &str = "ca.crt";
const CA_KEY: &str = "ca.key";
const CERTIFICATE: &str = "node.crt";
const KEY: &str = "node.key";
/// The issuer of all certificates. Existing directories depend on this name.
const CA_NAME: &str = "Tessera cluster CA";
const CA_VALIDITY: Duration = YEAR.saturating_mul(10);
/// A renewal includes the authority if it ends this soon, so that clients have years to follow.
const CA_RENEWED_WITHIN: Duration = VALIDITY.saturating_mul(2);

pub(super) struct Directory {
    root: PathBuf,
    pub(super) layout: Layout,
    authority: Authority,
    authority_ends: SystemTime,
}

impl Directory {
    /// Writes the files of a new cluster, without the hosts' folders.
    pub(super) fn create(
        root: &Path,
        layout: Layout,
        now: SystemTime,
    ) -> Result<Directory, InitError> {
        let authority = Authority { name: CA_NAME, key: new_key()? };
        let password = random_secret()?;
        let files = [
            (CA_KEY, authority.key.serialize_pem()),
            (CA_CERTIFICATE, authority.certificate(now, CA_VALIDITY)?),
            (COMMON, configuration::common(&layout, &password, &random_secret()?)),
            (TOOLS, configuration::tools(&layout, &password)),
            (LAYOUT, format!("{:#}\n", layout.to_json())),
        ];
        let hosts = layout.first_hosts.iter().map(String::as_str);
        for name in files.iter().map(|(name, _)| *name).chain(hosts) {
            check_absent(&root.join(name))?;
        }
        make_folder(root)?;
        for (name, text) in &files {
            write(&root.join(name), text.as_bytes())?;
        }
        let authority_ends = now + CA_VALIDITY;
        Ok(Directory { root: root.to_owned(), layout, authority, authority_ends })
    }

    /// The directory of an earlier run, if this is one.
    pub(super) fn open(root: &Path) -> Result<Option<Directory>, InitError> {
        let path = root.join(LAYOUT);
        if !path.try_exists().map_err(InitError::file(root))? {
            return Ok(None);
        }
        let layout = Layout::from_json(&read(&path)?).map_err(invalid(&path))?;
        layout.check().map_err(invalid(&path))?;
        for name in layout.first_hosts.iter().chain(&layout.names) {
            host_name(name).map_err(|why| invalid(&path)(format!("{name:?}: {why}")))?;
        }
        let authority = Authority { name: CA_NAME, key: read_key(&root.join(CA_KEY))? };
        let path = root.join(CA_CERTIFICATE);
        let der = CertificateDer::from_pem_slice(&read(&path)?).map_err(invalid(&path))?;
        let certificate = Certificate::read(&der).map_err(invalid(&path))?;
        let public_key = authority.key.public_key_raw();
        let has_key = der.windows(public_key.len()).any(|bytes| bytes == public_key);
        if !has_key || certificate.names().common.as_deref() != Some(CA_NAME.as_bytes()) {
            return Err(InitError::ForeignAuthority);
        }
        let authority_ends = UNIX_EPOCH + Duration::from_secs(*certificate.validity().end());
        Ok(Some(Directory { root: root.to_owned(), layout, authority, authority_ends }))
    }

    /// The hosts that have a folder.
    fn hosts(&self) -> Result<BTreeSet<String>, InitError> {
        let mut hosts = BTreeSet::new();
        for entry in fs::read_dir(&self.root).map_err(InitError::file(&self.root))? {
            let name = entry.map_err(InitError::file(&self.root))?.file_name();
            let host = host_name(&name.to_string_lossy()).ok();
            hosts.extend(host.filter(|host| self.root.join(host).join(KEY).exists()));
        }
        Ok(hosts)
    }

    /// Refuses a zone that the existing files of its host do not have, since it would be dropped.
    pub(super) fn check_zones(&self, hosts: &[Host]) -> Result<(), InitError> {
        for host in hosts {
            let Some(zone) = &host.zone else { continue };
            let folder = self.root.join(&host.name);
            let common = configuration::zone(&read(&folder.join(COMMON)).unwrap_or_default());
            let files = self.layout.nodes().map(|it| folder.join(format!("{}.conf", it.client)));
            for file in files.filter(|file| file.exists()) {
                let present = configuration::zone(&read(&file)?).or_else(|| common.clone());
                let present = match present {
                    Some(present) if present == *zone => continue,
                    Some(present) => format!("the zone {present}"),
                    None => "no zone".to_owned(),
                };
                return Err(InitError::OtherZone { file, present, zone: zone.clone() });
            }
        }
        Ok(())
    }

    /// Writes a folder for each of these hosts that has none.
    pub(super) fn add(&self, hosts: &[Host], now: SystemTime) -> Result<Outcome, InitError> {
        let mut seeds = self.hosts()?;
        let (kept, added): (Vec<&Host>, _) = hosts.iter().partition(|it| seeds.contains(&it.name));
        for host in &added {
            check_absent(&self.root.join(&host.name))?;
        }
        if !added.is_empty() && self.authority_ends < now + VALIDITY {
            return Err(InitError::AuthorityExpires);
        }
        // Founding needs every seed. With the first hosts among them, later ones can only join.
        seeds.extend(self.layout.first_hosts.iter().cloned());
        seeds.extend(hosts.iter().map(|host| host.name.clone()));
        for host in &added {
            self.write_host(host, &seeds, now)?;
        }
        let names = |hosts: Vec<&Host>| hosts.iter().map(|host| host.name.clone()).collect();
        Ok(Outcome { added: names(added), kept: names(kept), ..Outcome::default() })
    }

    /// The folder gets its name when it is complete, so that a failed run can be repeated.
    fn write_host(
        &self,
        host: &Host,
        seeds: &BTreeSet<String>,
        now: SystemTime,
    ) -> Result<(), InitError> {
        let key = new_key()?;
        let files = [
            (COMMON, read(&self.root.join(COMMON))?),
            (TOOLS, configuration::tools_on(host, &read(&self.root.join(TOOLS))?)),
            (CA_CERTIFICATE, read(&self.root.join(CA_CERTIFICATE))?),
            (CERTIFICATE, self.sign(&host.name, &key, now)?.into_bytes()),
            (KEY, key.serialize_pem().into_bytes()),
        ];
        let unfinished = self.root.join(temporary_name()?);
        make_folder(&unfinished)?;
        for (name, bytes) in &files {
            write(&unfinished.join(name), bytes)?;
        }
        for ports in self.layout.nodes() {
            let text = configuration::node(&self.layout, host, &ports, seeds);
            write(&unfinished.join(format!("{}.conf", ports.client)), text.as_bytes())?;
        }
        let folder = self.root.join(&host.name);
        fs::rename(&unfinished, &folder).map_err(InitError::file(&folder))
    }

    fn sign(&self, host: &str, key: &KeyPair, now: SystemTime) -> io::Result<String> {
        let mut names = [host, "localhost", "127.0.0.1", "::1"].map(str::to_owned).to_vec();
        names.extend(self.layout.names.iter().cloned());
        self.authority.sign(key, names, now)
    }

    /// Issues new certificates for these hosts, or else for all. The keys stay the same, so old
    /// and new files work together, in whatever order they reach nodes and clients.
    pub(super) fn renew(&self, hosts: &[Host], now: SystemTime) -> Result<Outcome, InitError> {
        let mut chosen = self.hosts()?;
        if let Some(unknown) = hosts.iter().find(|host| !chosen.contains(&host.name)) {
            return Err(InitError::UnknownHost(unknown.name.clone()));
        }
        chosen.retain(|name| hosts.is_empty() || hosts.iter().any(|host| host.name == *name));
        if chosen.is_empty() {
            return Err(InitError::UnknownHost(self.layout.first_hosts[0].clone()));
        }
        let authority_renewed = self.authority_ends < now + CA_RENEWED_WITHIN;
        let authority = match authority_renewed {
            true => self.authority.certificate(now, CA_VALIDITY)?.into_bytes(),
            false => read(&self.root.join(CA_CERTIFICATE))?,
        };
        let mut files = vec![(self.root.join(CA_CERTIFICATE), authority.clone())];
        for host in &chosen {
            let folder = self.root.join(host);
            let certificate = self.sign(host, &read_key(&folder.join(KEY))?, now)?;
            files.push((folder.join(CERTIFICATE), certificate.into_bytes()));
            files.push((folder.join(CA_CERTIFICATE), authority.clone()));
        }
        for (path, bytes) in &files {
            supersede(path, bytes)?;
        }
        Ok(Outcome { renewed: Vec::from_iter(chosen), authority_renewed, ..Outcome::default() })
    }
}

fn invalid<E: ToString>(path: &Path) -> impl FnOnce(E) -> InitError {
    move |why| InitError::file(path)(io::Error::other(why.to_string()))
}

fn read(path: &Path) -> Result<Vec<u8>, InitError> {
    File::open(path).and_then(tessera_config::text::read).map_err(InitError::file(path))
}

fn read_key(path: &Path) -> Result<KeyPair, InitError> {
    let key = KeyPair::from_pem(&String::from_utf8_lossy(&read(path)?));
    key.map_err(|_| invalid(path)("it is not an unencrypted private key in PEM"))
}

fn check_absent(path: &Path) -> Result<(), InitError> {
    match path.symlink_metadata() {
        Ok(_) => Err(InitError::Exists(path.to_owned())),
        Err(_) => Ok(()),
    }
}

fn temporary_name() -> io::Result<String> {
    Ok(format!(".unfinished-{}", random_secret()?))
}

fn make_folder(path: &Path) -> Result<(), InitError> {
    DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(InitError::file(path))
}

/// Writes a new file. Certificates are public, and are passed on to clients.
fn write(path: &Path, bytes: &[u8]) -> Result<(), InitError> {
    let mode = if path.extension().is_some_and(|it| it == "crt") { 0o644 } else { 0o600 };
    let file = File::options().write(true).create_new(true).mode(mode).open(path);
    let mut file = file.map_err(InitError::file(path))?;
    file.write_all(bytes).and_then(|()| file.sync_all()).map_err(InitError::file(path))
}

/// Replaces a certificate, and keeps the old file under the first free name `NAME.N`.
fn supersede(path: &Path, bytes: &[u8]) -> Result<(), InitError> {
    if read(path).is_ok_and(|old| old == bytes) {
        return Ok(());
    }
    let unfinished = path.with_file_name(temporary_name()? + ".crt");
    write(&unfinished, bytes)?;
    if path.exists() {
        let mut names = (1u64..).map(|number| path.with_added_extension(number.to_string()));
        let kept = names.find(|name| check_absent(name).is_ok()).expect("the numbers do not end");
        fs::copy(path, &kept).map_err(InitError::file(&kept))?;
    }
    fs::rename(&unfinished, path).map_err(InitError::file(path))
}
