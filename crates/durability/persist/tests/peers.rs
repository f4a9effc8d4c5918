//! Redis and Valkey load what is written here, and what they write is read here.
//!
//! `VALKEY_SERVER` names a Valkey server beside the `redis-server` of the PATH.

use std::path::{Path, PathBuf};
use std::process::Command;
use tessera_log::{Identity, ReplId, SecondId, encode_command};
use tessera_persist::simulated::SimulatedDisk;
use tessera_persist::{
    AofDir, AofWriter, BaseKind, CommandReader, DataFile, Disk, Event, LogMark, Start,
    check_commands,
};
use tessera_slot::Offset;
use tessera_testkit::{Peer, installed, valkey_server};

const DIR: &str = "appendonlydir";
const FILE: &str = "appendonly.aof";

fn servers() -> Vec<PathBuf> {
    vec![installed("redis-server"), valkey_server()]
}

fn commands(lines: &[&str]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for line in lines {
        encode_command(&mut bytes, &line.split(' ').collect::<Vec<_>>());
    }
    bytes
}

/// Files with everything that increments can hold.
fn write_files(disk: &SimulatedDisk) {
    let id = |byte| ReplId::from_random([byte; 20]);
    let mut identity = Identity::new(id(1));
    let offset = Offset(1_000_000);
    let dir = AofDir::open(disk.clone(), DIR, FILE).unwrap();
    let mut writer = AofWriter::start_fresh(dir, LogMark { identity, offset, db: 3 });
    writer.write(&commands(&["SET in3 1", "PING", "SELECT 0", "SET in0 1"])).unwrap();
    writer.annotate_time(1_700_000_000);
    writer.write(&commands(&["MULTI", "SET a 1", "SET b 1", "EXEC", "REPLCONF GETACK *"])).unwrap();
    writer.sync().unwrap();
    install_base(disk, &mut writer);
    let second = SecondId { id: identity.id, until: writer.written() };
    identity = Identity { id: id(2), second: Some(second) };
    writer.rename_log(identity, writer.written());
    writer.write(&commands(&["SET c 1", "SELECT 2", "SET in2 1"])).unwrap();
    let offset = writer.written();
    writer.rotate(LogMark { identity, offset, db: 2 }).unwrap();
    writer.annotate_time(1_700_000_001);
    writer.write(&commands(&["APPEND in2 2", "FLUSHDB", "SET in2 3", "SELECT 0"])).unwrap();
    writer.write(&commands(&["SET last 1"])).unwrap();
    writer.sync().unwrap();
}

fn install_base(disk: &SimulatedDisk, writer: &mut AofWriter<SimulatedDisk>) {
    let mut base = DataFile::create(disk.clone(), "temp-rewriteaof-bg-1.aof", false).unwrap();
    base.write(&commands(&["SET base 1"])).unwrap();
    base.keep().unwrap();
    writer.install_base("temp-rewriteaof-bg-1.aof", BaseKind::Aof).unwrap();
}

fn copy_out(disk: &SimulatedDisk, to: &Path) {
    std::fs::create_dir(to.join(DIR)).unwrap();
    for name in disk.list(DIR).unwrap() {
        let content = disk.content(&format!("{DIR}/{name}")).unwrap();
        std::fs::write(to.join(DIR).join(name), content).unwrap();
    }
}

fn copy_in(from: &Path) -> SimulatedDisk {
    let disk = SimulatedDisk::new(0);
    for entry in std::fs::read_dir(from.join(DIR)).unwrap() {
        let entry = entry.unwrap();
        let name = entry.file_name().into_string().unwrap();
        // While a server rewrites, files vanish.
        if let Ok(bytes) = std::fs::read(entry.path()) {
            disk.put(&format!("{DIR}/{name}"), &bytes);
        }
    }
    disk
}

#[test]
fn servers_load_what_is_written_here_and_go_on_with_it() {
    let disk = SimulatedDisk::new(0);
    write_files(&disk);
    for server in servers() {
        let args = ["--appendonly", "yes", "--aof-use-rdb-preamble", "no"];
        let mut peer = Peer::start(&server, &args, |dir| copy_out(&disk, dir));
        for (db, keys) in [(0, "base in0 a b c last"), (2, "in2"), (3, "in3")] {
            peer.command(&["SELECT", &db.to_string()]);
            for key in keys.split(' ') {
                let expected = if key == "in2" { "3" } else { "1" };
                let value = String::from_utf8(peer.command(&["GET", key])).unwrap();
                assert_eq!(value, expected, "{key} of {}", server.display());
            }
            let size = String::from_utf8(peer.command(&["DBSIZE"])).unwrap();
            assert_eq!(size, keys.split(' ').count().to_string(), "{}", server.display());
        }
        peer.command(&["SELECT", "1"]);
        peer.command(&["SET", "theirs", "1"]);
        // A second start: they have appended to our last increment.
        let back = copy_in(peer.dir());
        let dir = AofDir::open(back.clone(), DIR, FILE).unwrap();
        let names: Vec<&str> = dir.files().iter().map(|file| file.name.as_str()).collect();
        assert_eq!(names.len(), 3, "{names:?}");
        let last = read(&back, &dir, names.len() - 1);
        assert_eq!(last.0.last().unwrap(), "SET theirs 1", "{}", server.display());
        assert_eq!(last.1, 1);
        // A rewrite: the files are all theirs.
        peer.command(&["BGREWRITEAOF"]);
        let rewritten = || {
            let disk = copy_in(peer.dir());
            let dir = AofDir::open(disk.clone(), DIR, FILE).ok()?;
            let is_new = dir.files().len() == 2 && dir.files()[0].name.ends_with(".2.base.aof");
            is_new.then_some((disk, dir))
        };
        let (back, dir) = wait_for(rewritten);
        let (commands, _) = read(&back, &dir, 0);
        assert!(commands.iter().any(|command| command == "SET theirs 1"), "{commands:?}");
    }
}

fn wait_for<T>(mut what: impl FnMut() -> Option<T>) -> T {
    let begun = std::time::Instant::now();
    loop {
        if let Some(found) = what() {
            return found;
        }
        assert!(begun.elapsed().as_secs() < 20, "it does not come");
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
}

/// The commands of a file, and the database at its end.
fn read(disk: &SimulatedDisk, dir: &AofDir<SimulatedDisk>, at: usize) -> (Vec<String>, u32) {
    let file = &dir.files()[at];
    let source = disk.read(&file.name, 0).unwrap();
    let mut reader = CommandReader::new(source, Start::of(file.len));
    let mut commands = Vec::new();
    while let Some(event) = reader.next(32).unwrap() {
        if let Event::Commands(batch) = event {
            commands.extend(batch.commands().map(|command| {
                let args: Vec<_> = command.args().map(String::from_utf8_lossy).collect();
                args.join(" ")
            }));
        }
    }
    (commands, reader.tail().db)
}

/// The checkers of other makes find nothing wrong. A Valkey server is one under another name.
#[test]
fn checkers_find_nothing_wrong() {
    let disk = SimulatedDisk::new(0);
    write_files(&disk);
    let dir = tempfile::tempdir().unwrap();
    copy_out(&disk, dir.path());
    let valkey = dir.path().join("valkey-check-aof");
    std::os::unix::fs::symlink(valkey_server(), &valkey).unwrap();
    for checker in [installed("redis-check-aof"), valkey] {
        let manifest = dir.path().join(DIR).join("appendonly.aof.manifest");
        let output = Command::new(&checker).arg(manifest).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success(), "{}: {text}", checker.display());
        assert!(text.contains("All AOF files and manifest are valid"), "{text}");
    }
}

/// A file of whole commands, transactions and times, with one damage.
fn damaged(below: &mut impl FnMut(usize) -> usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    for _ in 0..1 + below(6) {
        match below(5) {
            0 => bytes.extend_from_slice(format!("#TS:{}\r\n", below(10)).as_bytes()),
            1 => bytes.extend(commands(&["MULTI", "SET a 1", "SET b 1", "EXEC"])),
            _ => bytes.extend(commands(&[&format!("SET k {}", "x".repeat(below(20)))])),
        }
    }
    let at = below(bytes.len());
    match below(4) {
        0 => bytes.truncate(at),
        1 => bytes[at] = below(256) as u8,
        2 => drop(bytes.splice(at..at, *b"zz")),
        _ => {}
    }
    bytes
}

/// Up to where a file is valid, at which line reading ends, and whether it is whole.
#[test]
fn files_are_valid_as_far_as_redis_says() {
    let checker = installed("redis-check-aof");
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("a.aof");
    let mut state = 1_u64;
    let mut below = |end: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % end
    };
    for _ in 0..200 {
        let bytes = damaged(&mut below);
        // A time that is cut short is valid there: what a server appends belongs to its line then.
        let last = bytes.iter().rposition(|&byte| byte == b'#').unwrap_or(0);
        if bytes.is_empty() || bytes[last] == b'#' && !bytes[last..].contains(&b'\n') {
            continue;
        }
        std::fs::write(&file, &bytes).unwrap();
        let output = Command::new(&checker).arg(&file).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        let check =
            check_commands(&bytes[..], Start::of(bytes.len() as u64), None, |_| ()).unwrap();
        let (valid, line) = (check.valid_up_to, check.line);
        let expected = format!("ok_up_to={valid}, ok_up_to_line={line}, ");
        assert!(text.contains(&expected), "{}\n{text}\n{check:?}", bytes.escape_ascii());
        assert_eq!(output.status.success(), check.fault.is_none(), "{text}\n{check:?}");
    }
}
