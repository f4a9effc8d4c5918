//! Large strings are shared between requests, keys, replies and the log.

use super::{client, received, step, thread};
use crate::io::thread::IoThread;
use std::io::Write;
use std::os::unix::net::UnixStream;
use std::sync::atomic::Ordering::Relaxed;
use tessera_config::Config;
use tessera_log::{ReplId, encode_command};
use tessera_store::{Lookup, SharedBytes};

const LEN: usize = 900_000;

fn value(len: usize) -> Vec<u8> {
    (0..len).map(|at| b'a' + (at % 23) as u8).collect()
}

fn requests(commands: &[&[&[u8]]]) -> Vec<u8> {
    let mut bytes = Vec::new();
    commands.iter().for_each(|command| encode_command(&mut bytes, command));
    bytes
}

fn bulk(value: &[u8]) -> Vec<u8> {
    [format!("${}\r\n", value.len()).as_bytes(), value, b"\r\n"].concat()
}

/// Sends requests as fast as they are taken, and expects these replies.
fn exchange(thread: &mut IoThread, far: &mut UnixStream, mut unsent: &[u8], expected: &[u8]) {
    let mut replies = Vec::new();
    let began = std::time::Instant::now();
    while replies.len() < expected.len() {
        assert!(began.elapsed().as_secs() < 20, "only {} bytes have come", replies.len());
        unsent = &unsent[far.write(unsent).unwrap_or(0)..];
        thread.wake_itself();
        step(thread);
        replies.extend(received(far).expect("it is connected"));
        assert!(expected.starts_with(&replies), "{} bytes", replies.len());
    }
}

fn stored(thread: &IoThread, key: &[u8]) -> SharedBytes {
    let keyspace = &thread.server.engine.keyspace;
    let (hash, mut global) = (keyspace.locate(key), keyspace.enter(0));
    let mut guard = global.lock(hash.slot());
    let Lookup::Found(found) = guard.lookup(0, key, hash) else { panic!("it is there") };
    found.entry().shared().expect("it is large")
}

#[test]
fn a_key_and_the_log_keep_a_string_where_it_was_read() {
    let (mut thread, value) = (thread(Config::default()), value(LEN));
    let log = thread.server.engine.log.clone();
    log.activate(ReplId::from_random([1; 20]));
    let (_, mut reader) = log.start_full_sync();
    let mut far = client(&mut thread, b"");
    let plain: &[&[u8]] = &[b"SET", b"plain", &value];
    let sent = requests(&[&[b"PING"], plain, &[b"SET", b"changed", &value, b"NX"], &[b"PING"]]);
    exchange(&mut thread, &mut far, &sent, b"+PONG\r\n+OK\r\n+OK\r\n+PONG\r\n");
    let (mut stream, mut places) = (Vec::new(), Vec::new());
    while reader.lag() > 0 {
        let bytes = reader.peek().expect("the log stays");
        places.push(bytes.as_ptr_range());
        stream.extend_from_slice(bytes);
        let count = bytes.len();
        reader.advance(count);
    }
    assert!(stream == requests(&[&[b"SELECT", b"0"], plain, &[b"SET", b"changed", &value]]));
    for key in [&b"plain"[..], b"changed"] {
        let string = stored(&thread, key);
        assert!(*string == value && string.memory() < LEN + 200 && string.buffer().len() > LEN);
        assert!(places.iter().any(|place| place.contains(&string.as_ptr())));
    }
}

#[test]
fn a_string_that_a_slow_client_is_sent_is_counted_and_never_changes() {
    let (mut thread, value) = (thread(Config::default()), value(LEN));
    let mut writer = client(&mut thread, b"");
    let changes: [(&[&[u8]], &str); 5] = [
        (&[b"SETRANGE", b"k", b"899999", b"!"], ":900000\r\n"),
        (&[b"APPEND", b"k", b"!"], ":900001\r\n"),
        (&[b"SETBIT", b"k", b"7000000", b"1"], ":0\r\n"),
        (&[b"SET", b"k", &[b'!'; LEN]], "+OK\r\n"),
        (&[b"DEL", b"k"], ":1\r\n"),
    ];
    for (change, reply) in changes {
        // After an edit the key has a string of its own, which it could change in place.
        let fill = requests(&[&[b"SET", b"k", &value], &[b"SETRANGE", b"k", b"0", b"a"]]);
        exchange(&mut thread, &mut writer, &fill, b"+OK\r\n:900000\r\n");
        let mut slow = client(&mut thread, b"GET k\r\n");
        step(&mut thread);
        let rooms = thread.conns.ids().map(|id| {
            thread.conns.get_mut(id).map_or(0, |conn| conn.info().buffers.reply_room.load(Relaxed))
        });
        assert!(rooms.max() >= Some(LEN));
        exchange(&mut thread, &mut writer, &requests(&[change]), reply.as_bytes());
        exchange(&mut thread, &mut slow, b"", &bulk(&value));
    }
}

#[test]
fn every_way_to_read_a_large_string_gives_it_in_its_place() {
    let mut thread = thread(Config::default());
    let mut far = client(&mut thread, b"");
    for len in [3999, 4000, 4090, 20_000, 32_768, 65_536, 300_000] {
        let value = value(len);
        let sent = requests(&[
            &[b"SET", b"k", &value],
            &[b"MGET", b"k", b"none", b"k"],
            &[b"CLIENT", b"REPLY", b"SKIP"],
            &[b"GET", b"k"],
            &[b"EVAL", b"return {redis.call('get', KEYS[1])}", b"1", b"k"],
            &[b"MULTI"],
            &[b"GET", b"k"],
            &[b"EXEC"],
            &[b"GETSET", b"k", &value],
            &[b"ECHO", &value],
            &[b"GETDEL", b"k"],
        ]);
        let it = &bulk(&value)[..];
        let expected = [
            b"+OK\r\n*3\r\n",
            it,
            b"$-1\r\n",
            it,
            b"*1\r\n",
            it,
            b"+OK\r\n+QUEUED\r\n*1\r\n",
            it,
            it,
            it,
            it,
        ];
        exchange(&mut thread, &mut far, &sent, &expected.concat());
    }
}

#[test]
fn a_large_write_that_has_waited_runs_with_its_string() {
    let (mut thread, value) = (thread(Config::default()), value(LEN));
    let mut far = client(&mut thread, b"");
    let sent = requests(&[
        &[b"CLIENT", b"PAUSE", b"200", b"WRITE"],
        &[b"SET", b"k", &value],
        &[b"GET", b"k"],
    ]);
    exchange(&mut thread, &mut far, &sent, &[b"+OK\r\n+OK\r\n", &bulk(&value)[..]].concat());
}
