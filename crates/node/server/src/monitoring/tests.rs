//! Strangers at the port for monitoring.

use super::*;
use crate::net::accept::{Neighbours, bind_tcp};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use tessera_config::Config;

fn service() -> (Arc<Server>, Service, SocketAddr) {
    let server = Server::without_threads(Config::default(), None);
    let mut config = Config::default();
    config.network.bind.0 = vec!["127.0.0.1".to_owned()];
    let listeners = bind_tcp(&config, 0, Neighbours::None).expect("a port");
    let address = listeners[0].address().expect("it is bound");
    let service = Service::start(&server, listeners).expect("a thread").expect("a socket");
    (server, service, address)
}

fn respond(address: SocketAddr, request: &[u8]) -> String {
    let mut socket = TcpStream::connect(address).expect("it listens");
    socket.set_read_timeout(Some(Duration::from_secs(60))).expect("a socket");
    socket.write_all(request).expect("it reads");
    let mut response = String::new();
    socket.read_to_string(&mut response).expect("an answer, and the end");
    response
}

#[test]
fn idle_connections_keep_nobody_out() {
    let (_server, _service, address) = service();
    let connect = |_| TcpStream::connect(address).expect("it listens");
    let idle: Vec<TcpStream> = (0..3 * CONNECTIONS_MAX).map(connect).collect();
    let said = respond(address, b"GET /healthz HTTP/1.1\r\nHost: a\r\n\r\n");
    assert!(said.starts_with("HTTP/1.1 200 OK\r\n") && said.ends_with("\r\n\r\nok\n"), "{said}");
    drop(idle);
}

#[test]
fn who_sends_no_end_is_refused_and_hears_why() {
    let (_server, _service, address) = service();
    let long = format!("GET /{} HTTP/1.1\r\n", "a".repeat(100_000));
    assert!(respond(address, long.as_bytes()).starts_with("HTTP/1.1 431 "));
    assert!(respond(address, b"*1\r\n$4\r\nPING\r\n").starts_with("HTTP/1.1 400 "));
    let post = b"POST /metrics HTTP/1.1\r\nContent-Length: 3\r\n\r\nabc";
    assert!(respond(address, post).starts_with("HTTP/1.1 405 "));
}

#[test]
fn a_service_that_is_replaced_listens_no_longer() {
    let (_server, service, address) = service();
    drop(service);
    let deadline = std::time::Instant::now() + Duration::from_secs(60);
    while TcpStream::connect(address).is_ok() {
        assert!(std::time::Instant::now() < deadline, "it listens still");
        std::thread::sleep(Duration::from_millis(5));
    }
}
