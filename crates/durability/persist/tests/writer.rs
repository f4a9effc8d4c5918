//! Tests of the guarantees of the append-only file's writer, step by step.

use tessera_log::{Identity, ReplId, encode_command};
use tessera_persist::simulated::{Faults, SimulatedDisk};
use tessera_persist::{
    Action, AofDir, AofWriter, BaseKind, CommandReader, DataFile, Disk, DiskFile, Event, FileKind,
    LogMark, OpenError, Start, Tail,
};
use tessera_slot::Offset;

const DIR: &str = "appendonlydir";
const FILE: &str = "appendonly.aof";
const BASE: &str = "temp-rewriteaof-bg-1.aof";

fn id(byte: u8) -> ReplId {
    ReplId::from_random([byte; 20])
}

fn mark(offset: u64, db: u32) -> LogMark {
    LogMark { identity: Identity::new(id(1)), offset: Offset(offset), db }
}

fn command(line: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_command(&mut bytes, &line.split(' ').collect::<Vec<_>>());
    bytes
}

fn open(disk: &SimulatedDisk) -> AofDir<SimulatedDisk> {
    AofDir::open(disk.clone(), DIR, FILE).expect("the files are sound")
}

fn write_base(disk: &SimulatedDisk) {
    let mut base = DataFile::create(disk.clone(), BASE, true).expect("no faults");
    base.write(b"REDIS0011").expect("no faults");
    base.keep().expect("no faults");
}

/// A writer with a base of offset 100, where it stands.
fn installed(disk: &SimulatedDisk) -> AofWriter<SimulatedDisk> {
    let mut writer = AofWriter::start_fresh(open(disk), mark(100, 0));
    write_base(disk);
    writer.install_base(BASE, BaseKind::Rdb).expect("no faults");
    writer
}

fn text(disk: &SimulatedDisk, name: &str) -> String {
    let content = disk.content(&format!("{DIR}/{name}")).unwrap_or_default();
    String::from_utf8_lossy(&content).into_owned()
}

fn tail_of_last(disk: &SimulatedDisk) -> Tail {
    let dir = open(disk);
    let file = dir.files().last().expect("there is one");
    let mut reader =
        CommandReader::new(disk.read(&file.name, 0).expect("it is there"), Start::of(file.len));
    while let Ok(Some(_)) = reader.next(32) {}
    reader.tail()
}

#[test]
fn the_first_files_appear_with_their_base() {
    let disk = SimulatedDisk::new(1);
    let mut writer = AofWriter::start_fresh(open(&disk), mark(100, 3));
    writer.write(&command("SET a 1")).unwrap();
    writer.sync().unwrap();
    assert_eq!((writer.durable(), writer.synced()), (None, Offset(127)));
    assert!(writer.is_without_base());
    assert!(open(&disk).is_empty(), "a crash before the base leaves nothing");

    write_base(&disk);
    writer.install_base(BASE, BaseKind::Rdb).unwrap();
    assert_eq!(writer.durable(), Some(Offset(127)));
    assert!(!writer.is_without_base());
    assert_eq!(
        text(&disk, "appendonly.aof.manifest"),
        "file appendonly.aof.1.base.rdb seq 1 type b\n\
         file appendonly.aof.1.incr.aof seq 1 type i\n"
    );
    let zeros = "01".repeat(20);
    assert_eq!(
        text(&disk, "appendonly.aof.1.incr.aof"),
        format!(
            "#HISTORY:{zeros}:100:3\r\n*2\r\n$6\r\nSELECT\r\n$1\r\n3\r\n\
             *3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n"
        )
    );
    let mut names = disk.list(DIR).unwrap();
    names.sort();
    assert_eq!(names.len(), 3, "nothing temporary is left: {names:?}");
}

#[test]
fn a_rewrite_replaces_what_was_before() {
    let disk = SimulatedDisk::new(1);
    let mut writer = installed(&disk);
    writer.write(&command("SET a 1")).unwrap();
    writer.rotate(mark(127, 0)).unwrap();
    writer.sync().unwrap();
    assert_eq!((writer.durable(), writer.written()), (Some(Offset(127)), Offset(127)));
    writer.write(&command("SET b 1")).unwrap();
    write_base(&disk);
    writer.install_base(BASE, BaseKind::Aof).unwrap();
    assert_eq!(
        text(&disk, "appendonly.aof.manifest"),
        "file appendonly.aof.2.base.aof seq 2 type b\n\
         file appendonly.aof.1.base.rdb seq 1 type h\n\
         file appendonly.aof.1.incr.aof seq 1 type h\n\
         file appendonly.aof.2.incr.aof seq 2 type i\n"
    );
    let increment = disk.len(&format!("{DIR}/appendonly.aof.2.incr.aof")).unwrap();
    assert_eq!(writer.base_size(), 9);
    assert_eq!(writer.increment_size(), increment);
    assert_eq!(writer.total_size(), 9 + increment);

    assert!(!writer.changes_files());
    writer.set_removes_history(true);
    writer.sync().unwrap();
    assert_eq!(
        text(&disk, "appendonly.aof.manifest"),
        "file appendonly.aof.2.base.aof seq 2 type b\n\
         file appendonly.aof.2.incr.aof seq 2 type i\n"
    );
    assert_eq!(disk.list(DIR).unwrap().len(), 3);
}

#[test]
fn writing_goes_on_where_it_was_torn() {
    let disk = SimulatedDisk::new(5);
    let mut writer = installed(&disk);
    disk.set_faults(Faults { short_writes: 990, no_room: 600, errors: 0 });
    let log: Vec<u8> = (0..50).flat_map(|key| command(&format!("SET {key} 1"))).collect();
    let mut refusals = 0;
    while (writer.written().0 - 100) < log.len() as u64 {
        let at = (writer.written().0 - 100) as usize;
        if let Err(fault) = writer.write(&log[at..]) {
            assert!(fault.is_disk_full() && fault.action == Action::Write);
            refusals += 1;
        }
    }
    assert!(refusals > 0);
    disk.set_faults(Faults::default());
    writer.annotate_time(5);
    writer.annotate_time(5);
    writer.write(&command("SET last 1")).unwrap();
    let written = text(&disk, "appendonly.aof.1.incr.aof");
    let (_, behind) = written.split_once("0\r\n").unwrap().1.split_once("$1\r\n0\r\n").unwrap();
    let log = String::from_utf8([&log[..], b"#TS:5\r\n", &command("SET last 1")].concat());
    assert_eq!(behind, log.unwrap());
}

#[test]
fn after_a_failed_sync_nothing_since_the_last_is_believed() {
    let disk = SimulatedDisk::new(5);
    let mut writer = installed(&disk);
    writer.write(&command("SET a 1")).unwrap();
    writer.sync().unwrap();
    let len = writer.increment_size();
    let renamed = Identity::new(id(2));
    writer.rename_log(renamed, writer.written());
    writer.annotate_time(7);
    writer.write(&command("SET b 1")).unwrap();
    // Everything fails: the sync, and the cut behind it.
    disk.set_faults(Faults { errors: 1000, ..Faults::default() });
    assert_eq!(writer.sync().unwrap_err().action, Action::Sync);
    assert_eq!((writer.written(), writer.durable()), (Offset(127), Some(Offset(127))));
    for _ in 0..3 {
        assert_eq!(writer.write(b"x").unwrap_err().action, Action::Truncate);
        assert_eq!(writer.sync().unwrap_err().action, Action::Truncate);
        assert_eq!(writer.written(), Offset(127));
    }
    disk.set_faults(Faults::default());
    writer.write(&command("SET b 1")).unwrap();
    writer.sync().unwrap();
    assert_eq!(writer.durable(), Some(Offset(154)));
    let written = text(&disk, "appendonly.aof.1.incr.aof");
    let behind = format!("#HISTORY:{}:127:-\r\n*3\r\n$3\r\nSET\r\n$1\r\nb\r\n$1\r\n1\r\n", id(2));
    assert_eq!(&written[len as usize..], behind, "the name again, and the bytes once");
    disk.crash();
    assert_eq!(tail_of_last(&disk).position, Some((renamed, Offset(154))));
}

#[test]
fn writes_after_a_rotation_are_found_before_the_manifest_names_their_file() {
    let disk = SimulatedDisk::new(5);
    let mut writer = installed(&disk);
    writer.write_checked(&command("SET a 1")).unwrap();
    let _hangs = writer.begin_sync().unwrap();
    writer.rotate(mark(127, 0)).unwrap();
    writer.write_checked(&command("SET b 1")).unwrap();
    assert!(!text(&disk, "appendonly.aof.manifest").contains("2.incr"));
    let tail = tail_of_last(&disk);
    assert_eq!(tail.position, Some((mark(0, 0).identity, Offset(154))));

    // The successor does not count if its predecessor has lost writes.
    let first = format!("{DIR}/appendonly.aof.1.incr.aof");
    let whole = text(&disk, "appendonly.aof.1.incr.aof");
    disk.put(&first, &whole.as_bytes()[..whole.len() - 30]);
    assert_eq!(open(&disk).files().len(), 2);
    disk.put(&first, whole.as_bytes());
    AofWriter::resume(open(&disk), &tail, mark(154, 0)).unwrap();
    assert!(text(&disk, "appendonly.aof.manifest").contains("2.incr"));
}

#[test]
fn a_name_that_is_still_to_come_outlasts_a_rotation() {
    let disk = SimulatedDisk::new(5);
    let renamed = Identity::new(id(2));
    let mut writer = AofWriter::start_fresh(open(&disk), mark(100, 0));
    writer.rename_log(renamed, Offset(127));
    writer.rotate(mark(100, 0)).unwrap();
    write_base(&disk);
    writer.install_base(BASE, BaseKind::Rdb).unwrap();
    writer.rotate(mark(100, 0)).unwrap();
    writer.write(&command("SET a 1")[..10]).unwrap();
    assert_eq!(tail_of_last(&disk).position, Some((mark(0, 0).identity, Offset(100))));
    writer.write(&command("SET a 1")[10..]).unwrap();
    writer.write(&command("SET b 1")).unwrap();
    assert_eq!(tail_of_last(&disk).position, Some((renamed, Offset(154))));
    assert!(
        text(&disk, "appendonly.aof.2.incr.aof").contains(&format!("#HISTORY:{}:127:-", id(2)))
    );
}

#[test]
fn a_restart_goes_on_in_the_last_increment() {
    let disk = SimulatedDisk::new(5);
    let mut writer = installed(&disk);
    writer.write(&command("SELECT 4")).unwrap();
    writer.write(&command("SET a 1")[..20]).unwrap();
    drop(writer);
    let tail = tail_of_last(&disk);
    let at = Offset(100 + command("SELECT 4").len() as u64);
    assert_eq!((tail.position, tail.db), (Some((mark(0, 0).identity, at)), 4));

    let now = LogMark { identity: Identity::new(id(9)), offset: at, db: 4 };
    let mut writer = AofWriter::resume(open(&disk), &tail, now).unwrap();
    assert_eq!((writer.written(), writer.durable()), (at, Some(at)));
    writer.write(&command("SET b 1")).unwrap();
    writer.sync().unwrap();
    let again = tail_of_last(&disk);
    assert_eq!(again.position, Some((now.identity, at.plus(27))));
    assert_eq!((again.len, again.db), (writer.increment_size(), 4));
}

#[test]
fn files_of_other_servers_are_gone_on_with() {
    let disk = SimulatedDisk::new(5);
    let manifest = "file appendonly.aof.4.base.aof seq 4 type b\n\
                    file appendonly.aof.9.incr.aof seq 9 type i\n";
    disk.put("appendonlydir/appendonly.aof.manifest", manifest.as_bytes());
    disk.put("appendonlydir/appendonly.aof.4.base.aof", &command("SET base 1"));
    let theirs = [command("SELECT 2"), command("SET a 1")].concat();
    disk.put("appendonlydir/appendonly.aof.9.incr.aof", &theirs);
    let tail = tail_of_last(&disk);
    assert_eq!((tail.len, tail.position, tail.db), (theirs.len() as u64, None, 2));
    // The replication log begins again, in another database.
    let mut writer = AofWriter::resume(open(&disk), &tail, mark(5, 0)).unwrap();
    writer.write(&command("SET b 1")).unwrap();
    let behind = text(&disk, "appendonly.aof.9.incr.aof").split_off(theirs.len());
    let start = format!("#HISTORY:{}:5:0\r\n*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n", id(1));
    assert!(behind.starts_with(&start), "{behind}");
    let end = (mark(0, 0).identity, Offset(32));
    assert_eq!((tail_of_last(&disk).position, tail_of_last(&disk).db), (Some(end), 0));
    writer.rotate(mark(32, 0)).unwrap();
    writer.sync().unwrap();
    assert!(text(&disk, "appendonly.aof.manifest").contains("appendonly.aof.10.incr.aof seq 10"));
}

#[test]
fn a_base_alone_is_cut_and_followed_by_an_increment() {
    let disk = SimulatedDisk::new(5);
    disk.put("appendonlydir/appendonly.aof.manifest", b"file a.aof seq 1 type b\n");
    let base = [command("SET a 1"), command("SET b 1")].concat();
    disk.put("appendonlydir/a.aof", &base[..base.len() - 1]);
    let tail = tail_of_last(&disk);
    assert_eq!(tail.len, 27);
    let mut writer = AofWriter::resume(open(&disk), &tail, mark(0, 0)).unwrap();
    assert_eq!((writer.base_size(), writer.durable()), (27, Some(Offset(0))));
    writer.write(&command("SET c 1")).unwrap();
    let dir = open(&disk);
    let lens: Vec<_> = dir.files().iter().map(|file| (file.kind, file.len)).collect();
    assert_eq!(lens, [(FileKind::Base, 27), (FileKind::Increment, writer.increment_size())]);
}

#[test]
fn an_old_file_is_adopted_wherever_that_was_cut_off() {
    let old = command("SET a 1");
    for calls in 0..20 {
        for seed in 0..20 {
            let disk = SimulatedDisk::new(seed);
            disk.put(FILE, &old);
            let mut dir = open(&disk);
            assert!(dir.has_old_file() && !dir.is_empty());
            disk.end_after(Some(calls));
            let is_adopted = dir.adopt().is_ok();
            disk.crash();
            let mut dir = open(&disk);
            assert!(!(is_adopted && dir.has_old_file()), "it was adopted for certain");
            dir.adopt().unwrap();
            let [file] = dir.files() else { panic!("one file: {:?}", dir.files()) };
            assert_eq!((file.kind, file.len), (FileKind::Base, old.len() as u64));
            assert_eq!(disk.content("appendonlydir/appendonly.aof"), Some(old.clone()));
            assert_eq!(disk.content(FILE), None);
        }
    }
}

#[test]
fn a_file_says_what_it_begins_with() {
    for (bytes, is_rdb) in
        [(&b"REDIS0011"[..], true), (b"VALKEY080", true), (b"*1\r\n", false), (b"", false)]
    {
        let disk = SimulatedDisk::new(1);
        disk.put("appendonlydir/appendonly.aof.manifest", b"file a seq 1 type b\n");
        disk.put("appendonlydir/a", bytes);
        let dir = open(&disk);
        assert_eq!(dir.begins_with_rdb(&dir.files()[0]).unwrap(), is_rdb);
    }
}

#[test]
fn an_old_file_beside_a_newer_one_is_left_alone() {
    let disk = SimulatedDisk::new(1);
    drop(installed(&disk));
    disk.put(FILE, b"old");
    assert!(!open(&disk).has_old_file());
}

#[test]
fn what_cannot_be_opened_says_why() {
    let disk = SimulatedDisk::new(1);
    let error = |disk: &SimulatedDisk| match AofDir::open(disk.clone(), DIR, FILE) {
        Ok(_) => String::new(),
        Err(error) => error.to_string(),
    };
    disk.put("appendonlydir/appendonly.aof.manifest", b"");
    assert!(error(&disk).contains("Found an empty AOF manifest"), "{}", error(&disk));
    disk.put("appendonlydir/appendonly.aof.manifest", b"#\nfile a seq 1 type x\n");
    assert_eq!(
        error(&disk),
        "appendonlydir/appendonly.aof.manifest, line 2: Unknown AOF file type: \
         'file a seq 1 type x'"
    );
    disk.put("appendonlydir/appendonly.aof.manifest", b"file a seq 1 type i\n");
    let missing = AofDir::open(disk.clone(), DIR, FILE);
    assert!(matches!(missing, Err(OpenError::Missing { file, .. }) if file == "appendonlydir/a"));
}

#[test]
fn leftovers_are_removed_and_nothing_else() {
    let disk = SimulatedDisk::new(1);
    drop(installed(&disk));
    let leftovers =
        ["appendonlydir/temp-appendonly.aof.incr", "appendonlydir/temp-appendonly.aof.manifest"];
    let others = ["appendonlydir/temp-other.txt", "dump.rdb", "temp-77.rdb"];
    leftovers.iter().chain(&others).for_each(|name| disk.put(name, b"x"));
    let mut removed = open(&disk).remove_leftovers().unwrap();
    removed.sort();
    assert_eq!(removed, leftovers);
    assert!(others.iter().all(|name| disk.content(name).is_some()));
    assert_eq!(open(&disk).files().len(), 2);
}

#[test]
fn files_without_a_manifest_are_never_replaced() {
    let disk = SimulatedDisk::new(1);
    disk.put("appendonlydir/appendonly.aof.1.base.rdb", b"precious");
    disk.put("appendonlydir/appendonly.aof.1.incr.aof", b"precious");
    assert_eq!(open(&disk).strangers().count(), 2);
    drop(installed(&disk));
    assert_eq!(text(&disk, "appendonly.aof.1.base.rdb"), "precious");
    assert_eq!(text(&disk, "appendonly.aof.1.incr.aof"), "precious");
    assert!(text(&disk, "appendonly.aof.manifest").contains("appendonly.aof.2.incr.aof seq 2"));
}

#[test]
fn a_shortened_file_is_not_gone_on_with() {
    let disk = SimulatedDisk::new(5);
    drop(installed(&disk));
    let tail = tail_of_last(&disk);
    disk.append(&format!("{DIR}/appendonly.aof.1.incr.aof")).unwrap().truncate(5).unwrap();
    let fault = AofWriter::resume(open(&disk), &tail, mark(100, 0)).err().expect("it is shorter");
    assert!(fault.to_string().contains("shorter than when it was read"), "{fault}");
}

#[test]
fn times_stand_between_commands() {
    let disk = SimulatedDisk::new(5);
    let mut writer = installed(&disk);
    for seconds in [10, 10, 11, 9] {
        writer.annotate_time(seconds);
        writer.write(&command("SET a 1")).unwrap();
    }
    let name = format!("{DIR}/appendonly.aof.1.incr.aof");
    let mut reader =
        CommandReader::new(disk.read(&name, 0).unwrap(), Start::of(disk.len(&name).unwrap()));
    let mut seen = Vec::new();
    while let Some(event) = reader.next(32).unwrap() {
        seen.push(match event {
            Event::Commands(batch) => format!("{} commands", batch.commands().len()),
            Event::Time(seconds) => format!("time {seconds}"),
            Event::Mark(mark) => format!("mark {}", mark.offset.0),
            Event::ModuleDialect(number) => format!("dialect {number}"),
            Event::OwnChanges => "own changes".to_owned(),
        });
    }
    assert_eq!(seen, ["mark 100", "1 commands", "time 10", "2 commands", "time 11", "2 commands"]);
}

#[test]
fn what_is_written_during_a_sync_is_left_for_the_next() {
    let disk = SimulatedDisk::new(6);
    let mut writer = installed(&disk);
    writer.write(&command("SET a 1")).unwrap();
    let synced = writer.begin_sync().unwrap().run(DiskFile::sync);
    let covered = writer.written();
    writer.write(&command("SET b 1")).unwrap();
    writer.end_sync(synced).unwrap();
    assert_eq!(writer.durable(), Some(covered));
    assert!(writer.written() > covered);

    // One that fails takes back what was written meanwhile, too.
    let failed = writer.begin_sync().unwrap().run(|_| Err(std::io::Error::other("a bad disk")));
    writer.write(&command("SET c 1")).unwrap();
    let fault = writer.end_sync(failed).unwrap_err();
    assert_eq!(fault.action, Action::Sync);
    assert_eq!((writer.written(), writer.durable()), (covered, Some(covered)));
}
