//! Replies to a request that the guard has let in. Everything here may block.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::str::FromStr;

use hyper::body::Bytes;
use hyper::http::request::Parts;
use serde_json::{Value, json};

use crate::access::{Access, Visitor};
use crate::actions::Actions;
use crate::closer;
use crate::failure::{Code, Failure};
use crate::guard::{Guard, HEADERS};
use crate::link::Credentials;

/// The files of the page, by their paths.
static PAGE: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/page.rs"));

pub(crate) type Response = hyper::Response<Bytes>;

/// Everything that requests share.
pub(crate) struct State {
    pub(crate) guard: Guard,
    pub(crate) access: Access,
    pub(crate) actions: Actions,
}

/// A request that has arrived whole.
pub(crate) struct Request {
    head: Parts,
    query: BTreeMap<String, String>,
    body: Value,
    peer: IpAddr,
}

impl Request {
    pub(crate) fn new(head: Parts, body: &[u8], peer: IpAddr) -> Result<Request, Failure> {
        let query = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
        let query = query.into_owned().collect();
        let body = serde_json::from_slice(if body.is_empty() { b"{}" } else { body });
        let body = body.map_err(|_| Code::Invalid.because("The body is not JSON."))?;
        Ok(Request { head, query, body, peer })
    }

    /// A parameter of the query. An empty one counts as absent.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.query.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// A parameter that is a number, and 0 if it is absent.
    pub(crate) fn number<N: FromStr>(&self, name: &str) -> Result<N, Failure> {
        let number = self.text(name).unwrap_or("0").parse();
        number.map_err(|_| Code::Invalid.because(format!("`{name}` is not a valid number.")))
    }
}

pub(crate) fn reply(state: &State, request: &Request) -> Result<Response, Failure> {
    let (method, path) = (request.head.method.as_str(), request.head.uri.path());
    let token = state.guard.token(&request.head);
    match (method, path.strip_prefix("/api/")) {
        ("GET" | "HEAD", None) => file(path),
        ("GET", Some("session")) => Ok(session(state, state.access.visitor(token), None)),
        ("POST", Some("login")) => {
            let field = |name| request.body[name].as_str().unwrap_or_default();
            let user = Some(field("user")).filter(|user| !user.is_empty()).unwrap_or("default");
            let credentials =
                Credentials { user: user.to_owned(), password: field("password").into() };
            let new = state.access.log_in(credentials, request.peer)?;
            state.access.log_out(token);
            let cookie = state.guard.cookie(Some(&new));
            Ok(session(state, state.access.visitor(Some(&new)), Some(cookie)))
        }
        ("POST", Some("logout")) => {
            state.access.log_out(token);
            Ok(session(state, state.access.visitor(None), Some(state.guard.cookie(None))))
        }
        (_, Some(route)) => {
            let visitor = state.access.visitor(token);
            let visitor = visitor.ok_or_else(|| Code::Login.because("Please log in."))?;
            Ok(data(200, &as_user(state, &visitor, (method, route), request)?, None))
        }
        _ => Err(no_such_page()),
    }
}

/// The routes that need a user.
fn as_user(
    state: &State,
    visitor: &Visitor,
    route: (&str, &str),
    request: &Request,
) -> Result<Value, Failure> {
    let monitor = &visitor.monitor;
    match route {
        ("GET", "overview") => return Ok(monitor.watched()?.overview.clone()),
        ("GET", "history") => return Ok(monitor.history(request.number("since")?)),
        ("GET", "run") => return Ok(state.actions.progress(monitor)),
        ("POST", "stop") => return state.actions.stop(monitor),
        _ => {}
    }
    let _turn = monitor.take_turn()?;
    match route {
        ("GET", "slots") => closer::slots::all(monitor),
        ("POST", "hot-keys") => closer::nodes::hot_keys(monitor, &request.body),
        ("GET", "slowlog") => closer::nodes::slow_log(monitor),
        ("GET", "clients") => closer::nodes::clients(monitor, request.text("node")),
        ("GET", "config") => closer::nodes::config(monitor),
        ("GET", "keys") => closer::keys::page(monitor, request),
        ("GET", "key") => closer::values::page(monitor, request),
        ("POST", "plan") => state.actions.plan(monitor, &request.body),
        ("POST", "run") => state.actions.run(monitor, &request.body),
        _ => Err(no_such_page()),
    }
}

fn no_such_page() -> Failure {
    Code::Missing.because("There is no such page.")
}

fn session(state: &State, visitor: Option<Visitor>, cookie: Option<String>) -> Response {
    let body = match visitor {
        Some(Visitor { monitor, is_logged_in }) => json!({
            "user": monitor.credentials().user,
            "logged_in": is_logged_in,
            "cluster": monitor.gateway().seed.to_string(),
            "actions": state.actions.kinds(&monitor),
        }),
        None => json!({ "user": null, "logged_in": false, "cluster": null, "actions": [] }),
    };
    data(200, &body, cookie)
}

fn file(path: &str) -> Result<Response, Failure> {
    let path = if path == "/" { "/index.html" } else { path };
    let (_, bytes) = PAGE.iter().find(|(known, _)| *known == path).ok_or_else(no_such_page)?;
    let kind = match path.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/plain; charset=utf-8",
    };
    Ok(response(200, kind, Bytes::from_static(bytes), None))
}

pub(crate) fn refusal(failure: &Failure) -> Response {
    let (status, code) = failure.code.status();
    data(status, &json!({ "code": code, "error": failure.text }), None)
}

fn data(status: u16, body: &Value, cookie: Option<String>) -> Response {
    response(status, "application/json", body.to_string().into(), cookie)
}

fn response(status: u16, kind: &str, body: Bytes, cookie: Option<String>) -> Response {
    let cookie = cookie.as_deref().map(|cookie| ("set-cookie", cookie));
    let headers = HEADERS.into_iter().chain([("content-type", kind)]).chain(cookie);
    let builder = hyper::Response::builder().status(status);
    let builder = headers.fold(builder, |builder, (name, value)| builder.header(name, value));
    builder.body(body).expect("no header has text from outside")
}
