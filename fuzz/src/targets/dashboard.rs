//! The small texts that a browser sends to the dashboard.

use crate::Vary;
use tessera_dashboard::Place;
use tessera_dashboard::parsers::{admitted_token, from_hex, hex, read_cursor};

const FIELDS: [&str; 5] = ["5461/07c37dfeb2/1280", "0//0", "6b6579Ff", "db-1.a:7000", "[::1]:7000"];

const HEADERS: [[&str; 3]; 3] = [
    ["localhost:80", "http://localhost:80", "tessera-80=00ff"],
    ["127.0.0.1", "https://127.0.0.1", "theme=dark; tessera-8080=1; tessera-80=2"],
    ["[::1]:8461", "http://[::1]:8461", "tessera-80=; a"],
];

/// Cursors, key names in hexadecimal, node addresses, and the headers Host, Origin and Cookie.
pub fn dashboard_inputs(bytes: &[u8]) {
    let mut vary = Vary::new(bytes);
    if vary.flag() {
        return field(&String::from_utf8_lossy(&vary.input(&FIELDS.map(Vec::from))));
    }
    let mut headers = HEADERS[vary.below(HEADERS.len())].map(Vec::from);
    let changed = vary.below(headers.len());
    headers[changed] = vary.input(&headers[changed..=changed]);
    if changed == 0 && vary.flag() {
        // A page that has rebound its name sends that name in both.
        headers[1] = [b"http://", &headers[0][..]].concat();
    }
    let Some(token) = admitted_token(&headers[0], &headers[1], &headers[2]) else { return };
    let [host, origin, cookie] = headers.map(|text| String::from_utf8_lossy(&text).into_owned());
    let (host, origin) = (host.to_lowercase(), origin.to_lowercase());
    assert_eq!(origin.split_once("://").map(|(_, rest)| rest), Some(&*host));
    let name = host.trim_start_matches('[');
    let is_loopback = ["localhost", "127.", "0", "::"].iter().any(|own| name.starts_with(own));
    assert!(is_loopback && !host.contains(['@', '/']), "{host}");
    assert!(!token.contains(';') && cookie.contains(&format!("tessera-80={token}")), "{cookie}");
}

fn field(text: &str) {
    if let Some(cursor @ (slot, id, position)) = read_cursor(text) {
        assert_eq!(read_cursor(&format!("{slot}/{id}/{position}")), Some(cursor));
    }
    if let Some(key) = from_hex(text) {
        assert_eq!(hex(&key), text.to_lowercase());
    }
    if let Some(place) = Place::parse(text) {
        // It becomes a word of a command line.
        let word = place.to_string();
        assert!(!word.starts_with('-') && !word.contains(['@', '/', ' ', '\0']), "{word}");
        assert_eq!(Place::parse(&word), Some(place));
    }
}
