//! Keeps other sites out: checks Host and Origin, and names the cookie.
//!
//! A page that reaches this server by DNS rebinding still sends its own name as Host. A page of
//! another site, or of another port, sends its own Origin.

use std::net::IpAddr;

use hyper::Method;
use hyper::http::request::Parts;
use hyper::http::uri::Authority;

use crate::failure::{Code, Failure};

/// The headers of every reply.
pub(crate) const HEADERS: [(&str, &str); 7] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src \
         'self'; frame-ancestors 'none'; base-uri 'none'; form-action 'self'",
    ),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// The rules for requests.
pub(crate) struct Guard {
    allowed_hosts: Vec<String>,
    /// Browsers send a host's cookies to all its ports, so the name has the port.
    cookie_name: String,
    has_tls: bool,
}

fn header<'a>(head: &'a Parts, name: &str) -> Option<&'a str> {
    head.headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

impl Guard {
    pub(crate) fn new(allowed_hosts: Vec<String>, port: u16, has_tls: bool) -> Guard {
        let prefix = if has_tls { "__Host-" } else { "" };
        Guard { allowed_hosts, cookie_name: format!("{prefix}tessera-{port}"), has_tls }
    }

    /// Refuses a request that the dashboard's own page has not made. `local`: where it arrived.
    pub(crate) fn check(&self, head: &Parts, local: IpAddr) -> Result<(), Failure> {
        let host = header(head, "host").unwrap_or_default();
        if !self.is_own(host, local) {
            let why = "This is not a name of the dashboard. --allow-host NAME adds one.";
            return Err(Code::Forbidden.because(why));
        }
        let only_reads = matches!(head.method, Method::GET | Method::HEAD);
        let is_same_origin = header(head, "origin").map_or(only_reads, |origin| {
            // A proxy in front may have ended TLS.
            let plain = origin.strip_prefix("http://").filter(|_| !self.has_tls);
            plain
                .or(origin.strip_prefix("https://"))
                .is_some_and(|rest| rest.eq_ignore_ascii_case(host))
        });
        let is_foreign = matches!(header(head, "sec-fetch-site"), Some("cross-site" | "same-site"));
        if !is_same_origin {
            return Err(Code::Forbidden.because(
                "The request does not come from the dashboard's page: its Origin does not match \
                 its Host. A reverse proxy must pass the Host header on with its port. In nginx, \
                 use `proxy_set_header Host $http_host;`.",
            ));
        }
        if is_foreign && head.uri.path().starts_with("/api/") {
            return Err(
                Code::Forbidden.because("The request does not come from the dashboard's page.")
            );
        }
        let kind = header(head, "content-type").and_then(|kind| kind.split(';').next());
        if !only_reads && kind != Some("application/json") {
            return Err(Code::Invalid.because("The body must be application/json."));
        }
        Ok(())
    }

    /// The port does not count, since a tunnel may change it.
    fn is_own(&self, host: &str, local: IpAddr) -> bool {
        let Some(authority) = host.parse::<Authority>().ok().filter(|_| !host.contains('@')) else {
            return false;
        };
        let name = authority.host().trim_matches(['[', ']']);
        let mut names = self.allowed_hosts.iter().map(String::as_str).chain(["localhost"]);
        names.any(|own| own.trim_matches(['[', ']']).eq_ignore_ascii_case(name))
            || name.parse().is_ok_and(|ip: IpAddr| ip.is_loopback() || ip == local.to_canonical())
    }

    /// The session token of a request.
    pub(crate) fn token<'a>(&self, head: &'a Parts) -> Option<&'a str> {
        // The cookies of other programs on this host may have any bytes.
        let lines = head.headers.get_all("cookie").iter();
        let cookies = lines.flat_map(|line| line.as_bytes().split(|&byte| byte == b';'));
        let mut cookies = cookies.filter_map(|one| str::from_utf8(one).ok());
        cookies.find_map(|one| one.trim().strip_prefix(&self.cookie_name)?.strip_prefix('='))
    }

    /// The value of Set-Cookie that gives a browser this token, or takes its token away.
    pub(crate) fn cookie(&self, token: Option<&str>) -> String {
        let secure = if self.has_tls { "; Secure" } else { "" };
        let end = if token.is_none() { "; Max-Age=0" } else { "" };
        let (name, token) = (&self.cookie_name, token.unwrap_or_default());
        format!("{name}={token}; Path=/; HttpOnly; SameSite=Strict{secure}{end}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_is_found_next_to_any_other_cookie() {
        let cookies = b"a=Zo\xc3\xab; tessera-80=abc; b=\xff";
        let token = crate::parsers::admitted_token(b"localhost", b"http://localhost", cookies);
        assert_eq!(token.as_deref(), Some("abc"));
    }

    #[test]
    fn the_error_for_a_proxy_that_drops_the_port_names_the_cure() {
        let request = hyper::Request::post("/api/login").header("host", "localhost");
        let request = request.header("origin", "http://localhost:8080").body(()).unwrap();
        let guard = Guard::new(Vec::new(), 80, false);
        let checked = guard.check(&request.into_parts().0, IpAddr::from([127, 0, 0, 1]));
        assert!(checked.is_err_and(|why| why.text.contains("Host $http_host")));
    }

    #[test]
    fn only_its_own_names_are_served() {
        let guard = Guard::new(vec!["Ops.example".to_owned()], 80, false);
        let is_own = |host| guard.is_own(host, IpAddr::from([192, 0, 2, 1]));
        for host in ["localhost:1", "127.0.0.1", "[::1]:80", "192.0.2.1:80", "ops.example:443"] {
            assert!(is_own(host), "{host}");
        }
        for host in ["", "localhost.example", "192.0.2.2", "a@localhost", "127.0.0.1.example:80"] {
            assert!(!is_own(host), "{host}");
        }
    }
}
