//! The chart's Job that writes the Secrets, with its rendered arguments and a mock API server.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::{Arc, Mutex};

use base64ct::{Base64, Encoding as _};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};

use crate::common::certificates::Certificates;
use crate::common::{TESSERA, installed};
use crate::deployment::chart::{parse, render};

const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const STATEFUL_SET: &str = "/apis/apps/v1/namespaces/default/statefulsets/tessera";
const DAY: u64 = 86_400;

/// The objects by their path. An object with a `code` is an error with that status.
type Objects = BTreeMap<String, Value>;

struct Api {
    account: tempfile::TempDir,
    port: u16,
    objects: Arc<Mutex<Objects>>,
}

impl Api {
    fn start() -> Api {
        let account = tempfile::tempdir().unwrap();
        std::fs::write(account.path().join("token"), "sesame").unwrap();
        std::fs::write(account.path().join("namespace"), "default").unwrap();
        let files = Certificates::new(account.path());
        let chain = vec![CertificateDer::from_pem_file(files.path("node", "crt")).unwrap()];
        let key = PrivateKeyDer::from_pem_file(files.path("node", "key")).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let tls = ServerConfig::builder_with_provider(provider);
        let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let tls = Arc::new(tls.with_single_cert(chain, key).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let objects = Arc::new(Mutex::new(Objects::new()));
        let served = Arc::clone(&objects);
        std::thread::spawn(move || {
            for socket in listener.incoming() {
                let session = ServerConnection::new(Arc::clone(&tls)).unwrap();
                reply(StreamOwned::new(session, socket.unwrap()), &mut served.lock().unwrap());
            }
        });
        Api { account, port, objects }
    }

    /// Runs the Job of a rendering with these values.
    fn sync(&self, values: &str) -> Result<(), String> {
        let objects = render(values);
        let mut containers =
            objects.iter().filter_map(|it| it.pointer("/spec/template/spec/containers/0"));
        let container = containers.find(|it| it["name"] == "secrets").unwrap();
        let mut command = Command::new(TESSERA);
        command.args(container["args"].as_array().unwrap().iter().map(|it| it.as_str().unwrap()));
        command.arg("--account").arg(self.account.path());
        command.env("KUBERNETES_SERVICE_HOST", "127.0.0.1");
        let output = command.env("KUBERNETES_SERVICE_PORT", self.port.to_string()).output();
        let output = output.unwrap();
        match output.status.success() {
            true => Ok(()),
            false => Err(String::from_utf8(output.stderr).unwrap()),
        }
    }

    fn all(&self) -> Objects {
        self.objects.lock().unwrap().clone()
    }

    fn secret(&self, suffix: &str) -> Value {
        self.all()[&path(suffix)].clone()
    }

    fn put(&self, path: String, object: Value) {
        self.objects.lock().unwrap().insert(path, object);
    }

    fn delete(&self, suffix: &str) {
        self.objects.lock().unwrap().remove(&path(suffix)).unwrap();
    }

    /// Checks that OpenSSL accepts the certificate for this name, and that it lasts these days.
    fn assert_certificate(&self, host: &str, days: u64) {
        let secret = self.secret("tls");
        assert_eq!(secret["data"]["ca.crt"], self.secret("ca")["data"]["tls.crt"]);
        let temp = tempfile::tempdir().unwrap();
        for key in ["ca.crt", "tls.crt"] {
            let text = Base64::decode_vec(secret["data"][key].as_str().unwrap()).unwrap();
            std::fs::write(temp.path().join(key), text).unwrap();
        }
        let passes = |line: String| {
            let mut openssl = Command::new(installed("openssl"));
            openssl.args(line.split(' ')).current_dir(&temp).output().unwrap().status.success()
        };
        for purpose in ["sslserver", "sslclient"] {
            let checks = format!("-x509_strict -purpose {purpose} -verify_hostname {host}");
            assert!(passes(format!("verify -CAfile ca.crt {checks} tls.crt")), "{checks}");
        }
        assert!(passes(format!("x509 -in tls.crt -checkend {}", (days - 1) * DAY)));
        assert!(!passes(format!("x509 -in tls.crt -checkend {}", days * DAY)));
    }
}

fn path(suffix: &str) -> String {
    format!("{SECRETS}/tessera-{suffix}")
}

fn reply(stream: StreamOwned<ServerConnection, TcpStream>, objects: &mut Objects) {
    let mut reader = BufReader::new(stream);
    let lines = reader.by_ref().lines().map(Result::unwrap);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    assert!(head.iter().any(|line| line == "Authorization: Bearer sesame"), "{head:?}");
    let length = head.iter().find_map(|line| line.strip_prefix("Content-Length: ")).unwrap();
    let mut body = vec![0; length.parse().unwrap()];
    reader.read_exact(&mut body).unwrap();
    let sent: Value = serde_json::from_slice(&body).unwrap_or_default();
    let name = sent["metadata"]["name"].as_str().unwrap_or_default();
    let own_path = format!("{SECRETS}/{name}");
    let words: Vec<&str> = head[0].split(' ').collect();
    let object = match (words[0], words[1]) {
        ("GET", path) => objects.get(path).cloned().unwrap_or_else(|| json!({"code": 404})),
        (method, path) => {
            let exists = objects.insert(own_path.clone(), sent.clone()).is_some();
            let expected = if exists { ("PATCH", own_path.as_str()) } else { ("POST", SECRETS) };
            assert_eq!((method, path), expected);
            sent
        }
    };
    let status = object["code"].as_u64().unwrap_or(200);
    write!(reader.get_mut(), "HTTP/1.0 {status} Status\r\n\r\n{object}").unwrap();
}

/// A CA as helm generates it, also in the chart of 0.3.0.
fn ca_of_helm() -> Value {
    let chart = tempfile::tempdir().unwrap();
    let template = r#"{{ $ca := genCAWithKey "tessera CA" 7300 (genPrivateKey "ecdsa") }}
data: {tls.crt: {{ b64enc $ca.Cert }}, tls.key: {{ b64enc $ca.Key }}}"#;
    std::fs::write(chart.path().join("Chart.yaml"), "name: ca\nversion: 1.0.0").unwrap();
    std::fs::create_dir(chart.path().join("templates")).unwrap();
    std::fs::write(chart.path().join("templates/ca.yaml"), template).unwrap();
    let mut helm = Command::new(installed("helm"));
    let output = helm.arg("template").arg(chart.path()).env("KUBECONFIG", "/dev/null").output();
    parse(&String::from_utf8(output.unwrap().stdout).unwrap()).remove(0)
}

#[test]
fn the_first_sync_creates_the_secrets_and_the_next_keeps_them() {
    let api = Api::start();
    api.put(STATEFUL_SET.to_owned(), json!({"status": {"replicas": 7}}));
    api.sync("shards=3").unwrap();
    api.assert_certificate("tessera-0.tessera-nodes.default.svc.cluster.local", 730);
    let auth = api.secret("auth");
    assert_ne!(auth["data"]["password"].as_str().unwrap(), auth["data"]["bus-secret"]);
    for suffix in ["auth", "ca", "tls"] {
        let metadata = &api.secret(suffix)["metadata"];
        assert_eq!(metadata["labels"]["app.kubernetes.io/instance"], "tessera");
        assert!(metadata["annotations"]["helm.sh/hook"].is_string(), "Argo CD would prune it");
    }

    let first = api.all();
    api.sync("shards=4").unwrap();
    assert_eq!(api.all(), first);
}

#[test]
fn a_sync_renews_the_certificate_with_the_ca_that_helm_generated() {
    let api = Api::start();
    let ca = ca_of_helm();
    api.put(path("ca"), ca.clone());
    api.sync("auth.existingSecret=mine").unwrap();
    api.assert_certificate("tessera", 730);
    api.put(STATEFUL_SET.to_owned(), json!({"status": {"readyReplicas": 7}}));

    let mut old = api.secret("tls");
    let renew_at = &mut old["metadata"]["annotations"]["tessera/renew-at"];
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
    assert_eq!((renew_at.as_str().unwrap().parse::<u64>().unwrap() - now).div_ceil(DAY), 365);
    *renew_at = now.to_string().into();
    api.put(path("tls"), old.clone());
    api.sync("auth.existingSecret=mine").unwrap();
    assert_ne!(api.secret("tls")["data"], old["data"]);

    api.sync("auth.existingSecret=mine,tls.extraNames={db.example},tls.days=90").unwrap();
    api.assert_certificate("db.example", 90);
    api.delete("tls");
    api.sync("auth.existingSecret=mine").unwrap();
    api.assert_certificate("tessera-dashboard", 730);
    assert_eq!(api.secret("ca"), ca);
    assert!(!api.all().contains_key(&path("auth")));
}

#[test]
fn a_lost_or_unreadable_secret_is_not_replaced() {
    let api = Api::start();
    api.sync("shards=3").unwrap();
    api.put(STATEFUL_SET.to_owned(), json!({"status": {"readyReplicas": 1}}));
    let assert_fails = |why: &str| {
        let before = api.all();
        let said = api.sync("shards=3").unwrap_err();
        assert!(said.contains(why), "{said}");
        assert_eq!(api.all(), before);
    };
    api.delete("ca");
    assert_fails("The Secret tessera-ca is missing");
    api.delete("auth");
    assert_fails("The Secret tessera-auth is missing");
    api.put(path("auth"), json!({"code": 403, "message": "forbidden"}));
    assert_fails("status 403, \"forbidden\"");
}
