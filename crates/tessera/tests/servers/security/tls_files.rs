//! Keys and certificates as the program `openssl` makes them.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::common::{TESSERA, eventually, free_ports, installed};
use tessera_testkit::{Server, run_to_end};

const NEW: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256";
const CA: &str = "basicConstraints=critical,CA:TRUE";

struct Scene(tempfile::TempDir);

impl Scene {
    /// A directory with the authority `root`.
    fn new() -> Scene {
        let scene = Scene(tempfile::tempdir().expect("a directory"));
        scene.openssl(&format!(
            "req -x509 {NEW} -nodes -subj /CN=root -keyout root.key -out root.crt"
        ));
        scene
    }

    fn dir(&self) -> &Path {
        self.0.path()
    }

    fn openssl(&self, line: &str) {
        let done = Command::new(installed("openssl"))
            .args(line.split(' '))
            .current_dir(self.dir())
            .output();
        let done = done.expect("it starts");
        assert!(done.status.success(), "{line}: {}", String::from_utf8_lossy(&done.stderr));
    }

    /// Makes `name.crt` and `name.key`. Without extensions OpenSSL 3.0 makes one of version 1.
    fn issue(&self, name: &str, issuer: &str, key: &str, extensions: &str) {
        self.openssl(&format!("req {key} -nodes -subj /CN={name} -keyout {name}.key -out csr"));
        fs::write(self.dir().join("ext"), extensions).expect("writable");
        let more = if extensions.is_empty() { "" } else { " -extfile ext" };
        let by = format!("-CA {issuer}.crt -CAkey {issuer}.key");
        self.openssl(&format!("x509 -req -in csr {by} -out {name}.crt{more}"));
    }

    fn join(&self, name: &str, parts: &[&str]) {
        let read = |part: &&str| fs::read(self.dir().join(part)).expect("it is there");
        fs::write(self.dir().join(name), parts.iter().flat_map(read).collect::<Vec<_>>())
            .expect("writable");
    }

    /// Starts a server that is `name` and trusts `ca`. Gives its TLS port, too.
    fn start(&self, name: &str, ca: &str, more: &[&str]) -> (Server, String) {
        let (dir, port) = (self.dir().display(), free_ports(1).to_string());
        let options = format!(
            "--tls-port {port} --tls-cert-file {dir}/{name}.crt --tls-key-file {dir}/{name}.key \
             --tls-ca-cert-file {dir}/{ca} --loglevel verbose"
        );
        let options: Vec<&str> = options.split(' ').chain(more.iter().copied()).collect();
        (Server::tessera(self.dir(), &options), port)
    }

    /// The client's output for PING, if it is `name` and trusts `ca`.
    fn ping(&self, port: &str, name: &str, ca: &str) -> String {
        let line =
            format!("cli -p {port} --tls --cert {name}.crt --key {name}.key --cacert {ca} PING");
        let done = Command::new(TESSERA).args(line.split(' ')).current_dir(self.dir()).output();
        let done = done.expect("it starts");
        String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).trim().to_owned()
    }
}

#[test]
fn encrypted_keys_and_cipher_lists_of_openssl_work() {
    let scene = Scene::new();
    scene.issue("client", "root", NEW, "");
    scene.join("node.crt", &["client.crt"]);
    for cipher in ["des3", "aes128 -v2prf hmacWithSHA1"] {
        scene.openssl(&format!(
            "pkcs8 -topk8 -v2 {cipher} -in client.key -out node.key -passout pass:sesame"
        ));
        let options = "--tls-key-file-pass sesame --tls-ciphers DEFAULT@SECLEVEL=2 \
                       --tls-ciphersuites TLS_AES_128_CCM_SHA256:TLS_AES_128_GCM_SHA256";
        let (server, port) =
            scene.start("node", "root.crt", &options.split(' ').collect::<Vec<_>>());
        assert_eq!(scene.ping(&port, "client", "root.crt"), "PONG");
        assert!(server.log_text().contains("TLS_AES_128_CCM_SHA256 is not available"));
    }
}

#[test]
fn a_trusted_certificate_counts_for_its_purposes() {
    let scene = Scene::new();
    scene.issue("node", "root", NEW, "");
    let (_server, port) = scene.start("node", "root.crt", &[]);
    for (trust, is_trusted) in [
        ("-trustout", true),
        ("-addtrust serverAuth -addreject clientAuth -setalias mine", true),
        ("-addtrust emailProtection", false),
        ("-addreject serverAuth", false),
    ] {
        scene.openssl(&format!("x509 -in root.crt {trust} -out trusted.crt"));
        assert_eq!(scene.ping(&port, "node", "trusted.crt") == "PONG", is_trusted, "{trust}");
    }
}

#[test]
fn an_intermediate_of_the_ca_file_is_sent_to_who_trusts_only_the_root() {
    let scene = Scene::new();
    scene.issue("client", "root", NEW, "");
    let constrained = format!("{CA}\nnameConstraints=permitted;DNS:a.example");
    for (middle, leaf, is_trusted) in [
        (CA, "basicConstraints=CA:FALSE", true),
        (CA, "", true),
        ("basicConstraints=CA:FALSE", "", false),
        (&format!("{CA}\nextendedKeyUsage=clientAuth"), "", false),
        (&constrained, "subjectAltName=DNS:b.example", false),
    ] {
        scene.issue("middle", "root", NEW, middle);
        scene.issue("node", "middle", NEW, leaf);
        scene.join("both.crt", &["root.crt", "middle.crt"]);
        let (_server, port) = scene.start("node", "both.crt", &[]);
        let said = scene.ping(&port, "client", "root.crt");
        assert_eq!(said == "PONG", is_trusted, "{middle}, {leaf}: {said}");
    }
}

#[test]
fn what_is_not_supported_is_refused_by_its_name() {
    let scene = Scene::new();
    let (pss, leaf) = ("-newkey rsa-pss", "basicConstraints=CA:FALSE");
    scene.issue("node", "root", NEW, leaf);
    scene.issue("signer", "root", NEW, CA);
    scene.issue("pss", "root", pss, CA);
    let by_name = format!("{CA}\nnameConstraints=permitted;dirName:d\n[d]\nCN=below");
    scene.issue("constrained", "root", NEW, &by_name);
    let (server, port) = scene.start("node", "root.crt", &[]);
    for (issuer, cause) in [("", "CA:TRUE"), ("pss", "RSA-PSS"), ("constrained", "dirName")] {
        let name = if issuer.is_empty() { "signer" } else { "below" };
        if !issuer.is_empty() {
            scene.issue(name, issuer, NEW, leaf);
            scene.join("below.crt", &["below.crt", &format!("{issuer}.crt")]);
        }
        assert_ne!(scene.ping(&port, name, "root.crt"), "PONG");
        eventually(cause, || {
            Some(server.log_text()).filter(|log| !log.contains(cause)).map_or(Ok(()), Err)
        });
    }
    let options =
        format!("--port 0 --tls-port {port} --tls-cert-file pss.crt --tls-key-file pss.key");
    let (_, said) = run_to_end(&options.split(' ').collect::<Vec<_>>(), scene.dir());
    assert!(said.contains("an RSA-PSS key cannot be used"), "{said}");
}
