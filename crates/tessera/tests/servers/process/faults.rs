//! A server whose system fails it: no descriptors, no room on the disk.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use crate::common::eventually;
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
use tessera_testkit::{Server, Wire, start};

/// Gives the server this many descriptors, which it may raise as before; gives what it had.
fn limit_descriptors(server: &Server, limit: u64) -> Rlimit {
    let pid = i32::try_from(server.pid()).ok().and_then(Pid::from_raw).expect("a process id");
    let limit = Rlimit { current: Some(limit), maximum: getrlimit(Resource::Nofile).maximum };
    prlimit(Some(pid), Resource::Nofile, limit).expect("the process is ours")
}

/// How many descriptors the server has open.
fn descriptors(server: &Server) -> u64 {
    let dir = format!("/proc/{}/fd", server.pid());
    std::fs::read_dir(dir).expect("it runs").count() as u64
}

#[test]
fn without_descriptors_clients_wait_until_there_are_some() {
    let (_temp, server) = start(&[]);
    let mut first = server.wire();
    assert_eq!(first.say("PING").text(), "PONG");

    // When there is no descriptor left for a client that comes.
    let before = limit_descriptors(&server, descriptors(&server));
    let mut second = server.wire();
    second.send(b"PING\r\n").expect("the system takes it");
    let complaint = "Accepting client connection: accept: ";
    eventually("the server complains", || {
        let text = server.log_text();
        if text.contains(complaint) { Ok(()) } else { Err(text) }
    });
    for _ in 0..30 {
        assert_eq!(first.say("PING").text(), "PONG");
        std::thread::sleep(Duration::from_millis(10));
    }

    // Then that is told, not again and again, and when there are descriptors again the client is
    // served.
    let message = server.log_text().matches(complaint).count();
    assert_eq!(message, 1, "{}", server.log_text());
    let pid = i32::try_from(server.pid()).ok().and_then(Pid::from_raw);
    prlimit(pid, Resource::Nofile, before).expect("the process is ours");
    assert_eq!(second.read_reply().expect("a reply").text(), "PONG");
}

#[test]
fn clients_are_promised_no_more_than_the_system_has_descriptors_for() {
    let (_temp, server) = start(&["--maxclients", "50"]);
    let pid = i32::try_from(server.pid()).ok().and_then(Pid::from_raw);
    let limit = Rlimit { current: Some(200), maximum: Some(200) };
    prlimit(pid, Resource::Nofile, limit).expect("the process is ours");

    // When more clients are wanted than there can be, then the reply says how many there can.
    let mut control = server.wire();
    let reply = control.say("CONFIG SET maxclients 100000").text();
    let expected = "ERR CONFIG SET failed (possibly related to argument 'maxclients') - The operating system is not \
                    able to handle the specified number of clients, try with ";
    let possible = reply.strip_prefix(expected).unwrap_or_else(|| panic!("{reply}"));
    assert_eq!(control.say("CONFIG GET maxclients").array()[1].text(), "50");
    let possible: u64 = possible.parse().expect("a number");
    assert!((50..200).contains(&possible), "{possible}");

    // And that many are taken.
    assert_eq!(control.say(&format!("CONFIG SET maxclients {possible}")).text(), "OK");
    // The server has seen the end of the connections before this one.
    eventually("nobody else is connected", || match control.info("clients", "connected_clients") {
        count if count == "1" => Ok(()),
        count => Err(count),
    });
    let mut wires: Vec<_> = (1..possible).map(|_| server.wire()).collect();
    for wire in wires.iter_mut().chain([&mut control]) {
        assert_eq!(wire.say("PING").text(), "PONG");
    }
}

#[test]
fn a_server_with_few_descriptors_says_how_many_clients_it_takes() {
    let (_temp, server) = start(&["--maxclients", "4294967295"]);
    let taken = server.say("CONFIG GET maxclients").array()[1].text();
    let log = server.log_text();
    let message = format!("maxclients has been reduced from 4294967295 to {taken} ");
    assert!(log.contains(&message), "{log}");
}

/// A small file system of its own, as long as the test runs.
pub(crate) struct SmallDisk(PathBuf);

impl SmallDisk {
    pub(crate) fn mount(at: &Path, size: &str) -> SmallDisk {
        std::fs::create_dir(at).expect("writable");
        let option = format!("size={size}");
        let mut mount = Command::new("mount");
        let mounted = mount.args(["-t", "tmpfs", "-o", &option, "tmpfs"]).arg(at).output();
        assert!(mounted.is_ok_and(|output| output.status.success()), "mounting needs root");
        SmallDisk(at.to_owned())
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Also with files open: the server may end later.
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

/// Writes until the server says that the disk is full, or does not reply any more. Gives how many
/// writes were answered, and whether one more is still to be.
pub(super) fn write_until_full(wire: &mut Wire, value: &str) -> (usize, bool) {
    for number in 0.. {
        match wire.try_ask(&["SET", &format!("k{number}"), value]) {
            Ok(reply) if reply.is_error("MISCONF") => return (number, false),
            // The write that has met the full disk has run, but a kill would lose it.
            Ok(reply) if reply.is_error("UNCOMMITTED") => return (number, false),
            Ok(reply) => assert_eq!(reply.text(), "OK"),
            Err(_) => return (number, true),
        }
    }
    unreachable!("the disk is small")
}

#[test]
fn a_full_disk_stops_writes_and_loses_nothing() {
    let temp = tempfile::tempdir().expect("a directory");
    for policy in ["always", "everysec"] {
        let dir = temp.path().join(policy);
        let disk = SmallDisk::mount(&dir, "8m");
        let ballast = dir.join("ballast");
        std::fs::write(&ballast, vec![0; 5 << 20]).expect("there is room");
        let path = dir.display().to_string();
        let more = ["--dir", &path, "--appendonly", "yes", "--appendfsync", policy];
        let mut server = Server::tessera(temp.path(), &more);
        let value = "v".repeat(10_000);

        // When the disk is full, then writes are refused, and reads are not.
        let mut waiting =
            Wire::connect_within(server.port, Duration::from_secs(2)).expect("it listens");
        let (replied, is_one_open) = write_until_full(&mut waiting, &value);
        assert!(replied > 50, "{replied}");
        let mut wire = server.wire();
        eventually("the server says so", || {
            let status = wire.info("persistence", "aof_last_write_status");
            if status == "err" { Ok(()) } else { Err(status) }
        });
        assert!(wire.say("SET other 1").is_error("MISCONF Errors writing to the AOF file"));
        assert_eq!(wire.say("GET k0").text(), value);
        assert!(server.log_text().contains("Free some room: it goes on by itself then."));
        // Neither a snapshot nor a rewrite harms what is there, and none leaves its file.
        wire.say("BGREWRITEAOF");
        assert!(wire.say("SAVE").is_error("ERR"));
        eventually("the rewrite has failed", || {
            let status = wire.info("persistence", "aof_last_bgrewrite_status");
            if status == "err" { Ok(()) } else { Err(status) }
        });
        let left = std::fs::read_dir(&dir).expect("it is there").flatten();
        let left = left.filter(|entry| entry.file_name().to_string_lossy().starts_with("temp-"));
        assert_eq!(left.count(), 0, "{policy}");

        // When there is room, then it goes on by itself, with what was held back.
        std::fs::remove_file(&ballast).expect("it is there");
        eventually("writes are taken", || match wire.say("SET other 1") {
            reply if reply.is_error("MISCONF") => Err(reply.text()),
            _ => Ok(()),
        });
        if is_one_open {
            assert_eq!(waiting.read_reply().expect("it was only late").text(), "OK");
        }
        assert_eq!(wire.say("WAITAOF 1 0 0").array()[0].integer(), 1);
        let keys = wire.say("DBSIZE").integer();
        assert!(keys as usize > replied, "{keys} keys, {replied} answers");
        server.kill();
        server.restart();
        assert_eq!(server.say("DBSIZE").integer(), keys, "{policy}");
        server.kill();
        drop(disk);
    }
}
