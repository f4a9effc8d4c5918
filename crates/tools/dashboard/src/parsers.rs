//! The parsers of what browsers send, for the fuzz target.

use std::net::Ipv4Addr;

use crate::guard::Guard;

pub use crate::closer::keys::read_cursor;
pub use crate::text::{from_hex, hex};

/// The session token of a POST with these headers, if a dashboard at 127.0.0.1:80 lets it in.
pub fn admitted_token(host: &[u8], origin: &[u8], cookie: &[u8]) -> Option<String> {
    let request = hyper::Request::post("/api/run").header("content-type", "application/json");
    let request = request.header("host", host).header("origin", origin).header("cookie", cookie);
    let (head, ()) = request.body(()).ok()?.into_parts();
    let guard = Guard::new(Vec::new(), 80, false);
    guard.check(&head, Ipv4Addr::LOCALHOST.into()).ok()?;
    guard.token(&head).map(str::to_owned)
}
