//! `tessera chart-secrets`, which a Job of the Helm chart runs to write the chart's Secrets.
//!
//! Argo CD and `helm template` cannot read the cluster, so a rendered Secret would replace the
//! password and the CA at every sync. This command runs inside the cluster instead, and follows the
//! rules of the chart's `secrets.yaml`: it creates what is missing, and renews the certificate.
//!
//! It never changes a password or a CA, and never deletes anything.

mod api;
mod certificates;

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64ct::{Base64, Encoding as _};
use serde_json::{Value, json};

use crate::secret::random_secret;
use api::Api;
use certificates::Identity;

const TLS_TYPE: &str = "kubernetes.io/tls";

/// The command's arguments.
#[derive(Clone, Debug, clap::Args)]
pub struct ChartSecretsArgs {
    /// The StatefulSet's name, with which the Secrets' names begin
    name: String,
    /// The labels of new Secrets, as a JSON object
    #[arg(long, value_name = "JSON", default_value = "{}", value_parser = parse_json)]
    labels: Value,
    /// Create NAME-auth if it is missing
    #[arg(long)]
    auth: bool,
    /// Create NAME-ca if it is missing, and keep a certificate with this lifetime in NAME-tls
    #[arg(long, requires = "host", value_parser = clap::value_parser!(u16).range(1..))]
    days: Option<u16>,
    /// A name or IP address for the certificate; may be repeated
    #[arg(long)]
    host: Vec<String>,
    /// The directory with the service account's token, namespace and CA certificate
    #[arg(long, value_name = "DIR", default_value = api::ACCOUNT)]
    account: PathBuf,
}

fn parse_json(text: &str) -> serde_json::Result<Value> {
    serde_json::from_str(text)
}

/// Writes the Secrets. An error is one line on standard error.
pub fn main(args: &ChartSecretsArgs) -> ExitCode {
    match Api::in_pod(&args.account).and_then(|api| Secrets { api, args }.write()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

/// The Secrets of one release.
struct Secrets<'a> {
    api: Api,
    args: &'a ChartSecretsArgs,
}

impl Secrets<'_> {
    fn write(&self) -> io::Result<()> {
        if self.args.auth {
            self.get_or_create("auth", "Opaque", || {
                let password = encode(&random_secret()?);
                Ok(json!({"password": password, "bus-secret": encode(&random_secret()?)}))
            })?;
        }
        let Some(days) = self.args.days else { return Ok(()) };
        let now = SystemTime::now();
        let secret = self.get_or_create("ca", TLS_TYPE, || {
            Ok(tls_data(&Identity::new_ca(&format!("{} CA", self.args.name), now)?))
        })?;
        let certificate = decode(&secret, "tls.crt")?;
        let ca = Identity { certificate, key: decode(&secret, "tls.key")? };
        self.renew_if_due(&ca, days, now)
    }

    fn name(&self, suffix: &str) -> String {
        format!("{}-{suffix}", self.args.name)
    }

    /// Argo CD does not prune hooks, so the annotation protects a Secret that no rendering has.
    fn empty(&self, name: &str, kind: &str) -> Value {
        let annotations = json!({"helm.sh/hook": "pre-install,pre-upgrade"});
        let metadata =
            json!({"name": name, "labels": self.args.labels, "annotations": annotations});
        json!({"apiVersion": "v1", "kind": "Secret", "type": kind, "metadata": metadata})
    }

    fn get_or_create(
        &self,
        suffix: &str,
        kind: &str,
        data: impl FnOnce() -> io::Result<Value>,
    ) -> io::Result<Value> {
        let name = self.name(suffix);
        if let Some(secret) = self.api.secret(&name)? {
            println!("Kept the Secret {name}.");
            return Ok(secret);
        }
        // `kubectl apply` creates the StatefulSet together with this Job, so only ready pods show
        // that the Secret has existed.
        if self.api.has_ready_pods(&self.args.name)? {
            return Err(io::Error::other(format!(
                "The Secret {name} is missing, and new pods could not join without it. Restore it."
            )));
        }
        let mut secret = self.empty(&name, kind);
        secret["data"] = data()?;
        self.api.create_secret(&secret)?;
        println!("Created the Secret {name}.");
        Ok(secret)
    }

    /// Issues a certificate unless the current one has this CA, these names and this lifetime, and
    /// is in the first half of it.
    fn renew_if_due(&self, ca: &Identity, days: u16, now: SystemTime) -> io::Result<()> {
        let name = self.name("tls");
        let lifetime = Duration::from_hours(24 * u64::from(days));
        let request = format!("{days} days for {}", self.args.host.join(" "));
        let ca_data = encode(&ca.certificate);
        let seconds = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let old = self.api.secret(&name)?;
        if let Some(old) = &old {
            let annotations = &old["metadata"]["annotations"];
            let renew_at = annotations["tessera/renew-at"].as_str().unwrap_or_default();
            let is_same =
                annotations["tessera/request"] == request && old["data"]["ca.crt"] == ca_data;
            if is_same && renew_at.parse().is_ok_and(|renew_at: u64| seconds < renew_at) {
                println!("Kept the Secret {name}.");
                return Ok(());
            }
        }
        let mut secret = self.empty(&name, TLS_TYPE);
        secret["data"] = tls_data(&ca.issue(self.args.host.clone(), now, lifetime)?);
        secret["data"]["ca.crt"] = ca_data.into();
        let annotations = &mut secret["metadata"]["annotations"];
        annotations["tessera/request"] = request.into();
        annotations["tessera/renew-at"] = (seconds + lifetime.as_secs() / 2).to_string().into();
        match old {
            Some(_) => self.api.patch_secret(&name, &secret)?,
            None => self.api.create_secret(&secret)?,
        }
        println!("Wrote a certificate for {days} days to the Secret {name}.");
        Ok(())
    }
}

fn tls_data(identity: &Identity) -> Value {
    json!({"tls.crt": encode(&identity.certificate), "tls.key": encode(&identity.key)})
}

fn encode(text: &str) -> String {
    Base64::encode_string(text.as_bytes())
}

fn decode(secret: &Value, key: &str) -> io::Result<String> {
    let bytes = secret["data"][key].as_str().and_then(|text| Base64::decode_vec(text).ok());
    let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
    let name = &secret["metadata"]["name"];
    text.ok_or_else(|| io::Error::other(format!("the Secret {name} has no valid {key}")))
}
