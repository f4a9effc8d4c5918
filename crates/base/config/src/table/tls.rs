//! TLS, for clients and between nodes.

use super::{COUNT, Effect, FLAG, PORT, SECRET, Spec, TEXT, choice, family};
use crate::value::{Secret, choices};

choices! {
    /// Whether clients must show a certificate.
    TlsAuthClients {
        /// They are not asked.
        No = "no",
        /// Clients must present a certificate.
        Yes = "yes",
        /// Certificates that they show are checked.
        Optional = "optional",
    }
}

choices! {
    /// The part of a client's certificate that names its user.
    TlsAuthClientsUser {
        /// None: clients log in as usual.
        Off = "off",
        /// The common name.
        Cn = "CN",
        /// A URI among the alternative names.
        Uri = "URI",
    }
}

/// A directive that is part of what new connections begin with.
const fn begins(spec: Spec) -> Spec {
    spec.takes(Effect::Encryption)
}

family! {
    /// TLS, for clients and between nodes.
    Tls in tls {
        /// TLS port to listen on; 0: none.
        port: u16 = 0, "tls-port", PORT.takes(Effect::ListenEncrypted);
        /// File of the server's certificate.
        cert_file: String = String::new(), "tls-cert-file", begins(TEXT);
        /// File of the server's private key.
        key_file: String = String::new(), "tls-key-file", begins(TEXT);
        /// Password of the private key.
        key_file_pass: Secret = Secret::default(), "tls-key-file-pass", begins(SECRET);
        /// File of the certificate for outgoing connections; empty: the server's.
        client_cert_file: String = String::new(), "tls-client-cert-file", begins(TEXT);
        /// File of the private key for outgoing connections.
        client_key_file: String = String::new(), "tls-client-key-file", begins(TEXT);
        /// Password of the private key for outgoing connections.
        client_key_file_pass: Secret = Secret::default(), "tls-client-key-file-pass", begins(SECRET);
        /// File of Diffie-Hellman parameters, for old protocols.
        dh_params_file: String = String::new(),
            "tls-dh-params-file", TEXT.ignored("no cipher here takes such parameters");
        /// File of trusted CA certificates.
        ca_cert_file: String = String::new(), "tls-ca-cert-file", begins(TEXT);
        /// Directory of trusted CA certificates.
        ca_cert_dir: String = String::new(), "tls-ca-cert-dir", begins(TEXT);
        /// Whether clients must show a certificate.
        auth_clients: TlsAuthClients = TlsAuthClients::Yes,
            "tls-auth-clients", begins(choice(TlsAuthClients::WORDS));
        /// The part of a client's certificate that names the user for whom it acts.
        auth_clients_user: TlsAuthClientsUser = TlsAuthClientsUser::Off,
            "tls-auth-clients-user", choice(TlsAuthClientsUser::WORDS).effective();
        /// Use TLS toward a primary.
        replication: bool = false, "tls-replication", begins(FLAG);
        /// Use TLS on the cluster bus.
        cluster: bool = false, "tls-cluster", begins(FLAG);
        /// Protocol versions, such as "TLSv1.2 TLSv1.3"; empty: the library's choice.
        protocols: String = String::new(), "tls-protocols", begins(TEXT);
        /// Cipher suites up to TLS 1.2; empty: the library's choice.
        ciphers: String = String::new(), "tls-ciphers", begins(TEXT);
        /// Cipher suites of TLS 1.3; empty: the library's choice.
        ciphersuites: String = String::new(), "tls-ciphersuites", begins(TEXT);
        /// Key exchanges that are allowed, such as "X25519MLKEM768:X25519"; empty: the library's
        /// choice.
        groups: String = String::new(), "tls-groups", begins(TEXT);
        /// Choose the cipher by the server's order.
        prefer_server_ciphers: bool = false, "tls-prefer-server-ciphers", begins(FLAG);
        /// Resume sessions.
        session_caching: bool = true, "tls-session-caching", begins(FLAG);
        /// Sessions remembered; 0: without limit. Clients keep theirs themselves, as tickets.
        session_cache_size: u32 = 20_480,
            "tls-session-cache-size", COUNT.ignored("clients keep their sessions as tickets");
        /// Seconds that a session is remembered.
        session_cache_timeout: u32 = 300, "tls-session-cache-timeout", begins(COUNT);
        /// Seconds after which certificates are read again if their files have changed; 0: never.
        auto_reload_interval: u32 = 0, "tls-auto-reload-interval", COUNT.effective();
    }
}
