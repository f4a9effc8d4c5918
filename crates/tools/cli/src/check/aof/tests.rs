//! Tests of the output that scripts expect from `redis-check-aof`. The cases are those of the tests
//! of Valkey.

use super::*;

fn command(line: &str) -> String {
    let words: Vec<&str> = line.split(' ').collect();
    let args = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len()));
    format!("*{}\r\n{}", words.len(), args.collect::<String>())
}

fn commands(lines: &[&str]) -> String {
    let is_annotation = |line: &str| line.starts_with('#');
    let bytes = |line: &&str| match is_annotation(line) {
        true => format!("{line}\r\n"),
        false => command(line),
    };
    lines.iter().map(bytes).collect()
}

/// Files in a directory of their own.
struct Files(tempfile::TempDir);

impl Files {
    fn new(files: &[(&str, &[u8])]) -> Files {
        let dir = tempfile::tempdir().expect("a temporary directory");
        for (name, bytes) in files {
            std::fs::write(dir.path().join(name), bytes).expect("writable");
        }
        Files(dir)
    }

    /// With a manifest of a base and an increment.
    fn set(base: &str, increment: &str) -> Files {
        Files::new(&[
            ("a.manifest", b"file a.1.base.aof seq 1 type b\nfile a.1.incr.aof seq 1 type i\n"),
            ("a.1.base.aof", base.as_bytes()),
            ("a.1.incr.aof", increment.as_bytes()),
        ])
    }

    fn len(&self, name: &str) -> u64 {
        self.0.path().join(name).metadata().expect("it is there").len()
    }

    /// Runs the command as scripts do: gives its exit code and what it has said.
    fn check(&self, args: &[&str], reply: &str) -> (bool, String) {
        let (file, options) = args.split_last().expect("a file");
        let mut words = vec!["check-aof".to_owned()];
        words.extend(options.iter().map(|&word| word.to_owned()));
        words.push(self.0.path().join(file).display().to_string());
        let args = Renamed::try_parse_from(words).expect("the arguments are right").args;
        let mut out = Vec::new();
        let result = run(&args, &mut |_| None, &mut out, &mut reply.as_bytes());
        if let Err(stop) = &result {
            writeln!(out, "{stop}").expect("a vector takes all bytes");
        }
        (result.is_ok(), String::from_utf8(out).expect("text"))
    }
}

/// Whether all pieces stand in the text, in their order.
fn has(text: &str, pieces: &[&str]) -> bool {
    let mut rest = text;
    pieces.iter().all(|piece| match rest.split_once(piece) {
        Some((_, behind)) => {
            rest = behind;
            true
        }
        None => false,
    })
}

const PREAMBLE: &[u8] = b"REDIS0009\xfe\x00\x00\x01k\x01v\xff\x00\x00\x00\x00\x00\x00\x00\x00";

#[test]
fn a_whole_set_is_valid() {
    let increment = format!(
        "#HISTORY:{}:5:0\r\n{}",
        "a".repeat(40),
        commands(&["SELECT 0", "set foo hello", "#TS:1", "set bar world"])
    );
    let files = Files::set(&command("set foo hello"), &increment);
    let (is_ok, text) = files.check(&["a.manifest"], "");
    assert!(is_ok, "{text}");
    assert!(
        has(
            &text,
            &[
                "Start checking Multi Part AOF\n",
                "Start to check BASE AOF (RESP format).\n",
                "AOF analyzed: filename=a.1.base.aof, size=33, ok_up_to=33, ok_up_to_line=8, diff=0\n",
                "BASE AOF a.1.base.aof is valid\n",
                "Start to check INCR files.\n",
                "INCR AOF a.1.incr.aof is valid\n",
                "All AOF files and manifest are valid\n",
            ]
        ),
        "{text}"
    );
}

#[test]
fn an_rdb_base_is_read_as_one() {
    let base = [PREAMBLE, command("set foo hello").as_bytes()].concat();
    let files = Files::set("", &command("set foo hello"));
    std::fs::write(files.0.path().join("a.1.base.aof"), &base).expect("writable");
    let (is_ok, text) = files.check(&["a.manifest"], "");
    let all = [
        "Start to check BASE AOF (RDB format).",
        "RDB preamble is OK, proceeding with AOF tail...",
        "BASE AOF a.1.base.aof is valid",
        "All AOF files and manifest are valid",
    ];
    assert!(is_ok && has(&text, &all), "{text}");
    let (is_ok, text) = files.check(&["a.1.base.aof"], "");
    assert!(is_ok && has(&text, &["Start checking Old-Style AOF", "is OK", "is valid"]), "{text}");

    std::fs::write(files.0.path().join("a.1.base.aof"), &base[..18]).expect("writable");
    let (is_ok, text) = files.check(&["a.manifest"], "");
    assert!(!is_ok && has(&text, &["RDB preamble of AOF file is not sane, aborting."]), "{text}");
}

#[test]
fn the_last_file_is_cut_if_the_user_agrees() {
    let whole = command("set foo hello");
    let torn = format!("{whole}{}", &command("set bar world")[..20]);
    let files = Files::set(&whole, &torn);
    let (is_ok, text) = files.check(&["a.manifest"], "");
    assert!(!is_ok && text.ends_with("is not valid. Use the --fix option to try fixing it.\n"));

    let (is_ok, text) = files.check(&["--fix", "a.manifest"], "n\n");
    let question = [
        "size=53, ok_up_to=33, ",
        "diff=20\nThis will shrink the AOF a.1.incr.aof from 53 bytes, with 20 bytes, to 33 bytes\n",
        "Continue? [y/N]: Aborting...\n",
    ];
    assert!(!is_ok && has(&text, &question), "{text}");
    assert_eq!(files.len("a.1.incr.aof"), 53);

    let (is_ok, text) = files.check(&["--fix", "a.manifest"], "y\n");
    assert!(is_ok && has(&text, &["Successfully truncated AOF a.1.incr.aof\n", "are valid"]));
    assert_eq!(files.len("a.1.incr.aof"), 33);

    std::fs::write(files.0.path().join("a.1.incr.aof"), torn).expect("writable");
    let (is_ok, text) = files.check(&["--fix", "--yes", "a.manifest"], "");
    assert!(is_ok && !text.contains("Continue"), "{text}");
    assert_eq!(files.len("a.1.incr.aof"), 33);
}

#[test]
fn other_files_than_the_last_are_never_cut() {
    let base = commands(&["set foo hello", "multi", "set bar world"]);
    let files = Files::set(&base, &command("set foo hello"));
    let (is_ok, text) = files.check(&["--fix", "--yes", "a.manifest"], "");
    let all = ["EXEC for MULTI", "Failed to truncate AOF", "because it is not the last file"];
    assert!(!is_ok && has(&text, &all), "{text}");
    assert_eq!(files.len("a.1.base.aof"), base.len() as u64);
}

#[test]
fn the_line_of_the_fault_is_reported() {
    let files = Files::set("", &format!("{}!!!", command("set foo hello")));
    let (is_ok, text) = files.check(&["a.manifest"], "");
    assert!(!is_ok && has(&text, &["BASE AOF a.1.base.aof is empty", "ok_up_to_line=8"]), "{text}");
}

#[test]
fn manifests_that_are_none_are_refused() {
    let files = Files::new(&[
        ("a.manifest", b"file a.1.base.aof seq 1 type b\n!!!\n"),
        ("b.manifest", b"file nothing.aof seq 1 type i\n"),
    ]);
    let (is_ok, text) = files.check(&["a.manifest"], "");
    let all = [
        "*** FATAL AOF MANIFEST FILE ERROR ***",
        "at line 2\n>>> '!!!'\n",
        "Invalid AOF manifest file format",
    ];
    assert!(!is_ok && has(&text, &all), "{text}");
    let (is_ok, text) = files.check(&["b.manifest"], "");
    assert!(!is_ok && has(&text, &["Cannot open file", "nothing.aof"]), "{text}");
}

#[test]
fn commands_that_look_like_a_manifest_are_commands() {
    let text = commands(&["set file file", "#x", "set k v"]) + &command("set k file");
    let files = Files::new(&[("a.aof", text.as_bytes())]);
    let (is_ok, text) = files.check(&["a.aof"], "");
    assert!(is_ok && has(&text, &["Start checking Old-Style AOF", "is valid"]), "{text}");
}

#[test]
fn files_are_cut_to_a_time() {
    let lines = [
        "#TS:1628217470",
        "set foo1 bar1",
        "#TS:1628217471",
        "set foo2 bar2",
        "#TS:1628217472",
        "#TS:1628217473",
        "set foo3 bar3",
        "#TS:1628217474",
    ];
    let files = Files::set("", &commands(&lines));
    for (time, count) in [(1_628_217_473, 7), (1_628_217_471, 4), (1_628_217_470, 2)] {
        let args = ["--truncate-to-timestamp", &time.to_string(), "a.manifest"];
        let (is_ok, text) = files.check(&args, "");
        assert!(is_ok && has(&text, &["Successfully truncated AOF", "to timestamp"]), "{text}");
        assert_eq!(files.len("a.1.incr.aof"), commands(&lines[..count]).len() as u64);
    }
    let (is_ok, text) = files.check(&["--truncate-to-timestamp", "1628217470", "a.manifest"], "");
    assert!(is_ok && has(&text, &["Truncate nothing in AOF", "are valid"]), "{text}");
    let (is_ok, text) = files.check(&["--truncate-to-timestamp", "1628217469", "a.manifest"], "");
    assert!(!is_ok && has(&text, &["has nothing before timestamp", "aborting"]), "{text}");

    let files = Files::set(&commands(&lines), &command("set foo hello"));
    let (is_ok, text) = files.check(&["--truncate-to-timestamp", "1628217473", "a.manifest"], "");
    let all = ["Failed to truncate AOF", "to timestamp", "because it is not the last file"];
    assert!(!is_ok && has(&text, &all), "{text}");
}

#[test]
fn gaps_in_the_history_are_found() {
    let mark =
        |offset: u64| format!("#HISTORY:{}:{offset}:0\r\n{}", "a".repeat(40), command("SELECT 0"));
    let manifest = |end: u64| {
        format!(
            "file a.1.incr.aof seq 1 type i startoffset 10 endoffset {end}\n\
             file a.2.incr.aof seq 2 type i startoffset {end}\n"
        )
    };
    let set = command("set a 1");
    let first = format!("{}{set}", mark(10));
    let end = 10 + set.len() as u64;
    for (said, second, complaint) in [
        (end, end, "All AOF files and manifest are valid"),
        (end, end + 1, "a part of the history is missing"),
        (end + 1, end, "and the manifest says 38"),
    ] {
        let files = Files::new(&[
            ("a.manifest", manifest(said).as_bytes()),
            ("a.1.incr.aof", first.as_bytes()),
            ("a.2.incr.aof", mark(second).as_bytes()),
        ]);
        let (is_ok, text) = files.check(&["a.manifest"], "");
        assert!(is_ok == complaint.starts_with("All") && text.contains(complaint), "{text}");
    }
}
