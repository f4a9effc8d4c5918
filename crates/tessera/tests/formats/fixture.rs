//! Working copies of a release's files, and the replies that the release gave.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::common::{TESSERA, free_ports};
use tessera_testkit::{Reply, Server, Wire};

/// The released commits. The first one wrote format 1.
const RELEASES: [&str; 5] = ["0aae6f0", "08bc06a0", "a296b8aa", "4e7bf0c1", "cff4d892"];
/// The first client port in the files.
const RECORDED_PORT: u16 = 20_100;
/// The number of client ports in the files.
pub(crate) const NODES: u16 = 6;
/// The distances from a client port to itself, and to its bus, metrics and proxy ports.
const PORT_OFFSETS: [u16; 4] = [0, 10_000, 11_000, 12_650];

/// A copy of one directory of a release, in which free ports replace the recorded ones.
pub(crate) struct Fixture {
    pub(crate) format: usize,
    /// The first client port.
    pub(crate) port: u16,
    release: PathBuf,
    temp: TempDir,
}

/// Copies the directory `name` of each release since `first_format`.
pub(crate) fn copies(name: &str, first_format: usize) -> impl Iterator<Item = Fixture> {
    assert!(first_format <= RELEASES.len(), "no release has format {first_format}");
    (first_format..=RELEASES.len())
        .map(move |format| Fixture::open(RELEASES[format - 1], format, name))
}

impl Fixture {
    /// Copies the directory `name` that the program of this commit wrote.
    pub(crate) fn open(commit: &str, format: usize, name: &str) -> Fixture {
        println!("opening {commit}/{name}");
        let release = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/formats").join(commit);
        let temp = tempfile::tempdir().unwrap();
        let fixture = Fixture { format, port: free_ports(NODES), release, temp };
        fixture.copy(&fixture.release.join(name), fixture.dir());
        fixture
    }

    pub(crate) fn dir(&self) -> &Path {
        self.temp.path()
    }

    /// The text of a file in the copy.
    pub(crate) fn text(&self, name: &str) -> String {
        fs::read_to_string(self.dir().join(name)).expect(name)
    }

    /// A number that was recorded with the files.
    pub(crate) fn recorded(&self, name: &str) -> u16 {
        fs::read_to_string(self.release.join(name)).expect(name).trim().parse().expect(name)
    }

    /// Starts the program in the copy. Spaces separate the arguments.
    #[track_caller]
    pub(crate) fn start(&self, args: &str) -> Server {
        start(args, self.port, self.dir().to_owned())
    }

    /// Starts the program in the directory of one node of a cluster.
    #[track_caller]
    pub(crate) fn start_node(&self, port: u16, args: &str) -> Server {
        start(args, port, self.dir().join(port.to_string()))
    }

    /// Sends the recorded commands, and expects the recorded replies.
    #[track_caller]
    pub(crate) fn assert_replies(&self, name: &str, wire: &mut Wire) {
        let path = self.release.join(format!("{name}.jsonl"));
        let text = fs::read_to_string(&path).expect(name);
        assert!(!text.is_empty(), "{path:?} is empty");
        for line in text.lines() {
            let (words, wanted): (Vec<String>, Value) = serde_json::from_str(line).expect(line);
            assert_eq!(to_json(&wire.ask(&words)), wanted, "{words:?} in {path:?}");
        }
    }

    fn copy(&self, from: &Path, to: &Path) {
        for entry in from.read_dir().expect("the release has this directory") {
            let source = entry.unwrap().path();
            let name = source.file_name().unwrap().to_str().unwrap();
            if source.is_dir() {
                let target = to.join(self.replace_ports(name));
                fs::create_dir(&target).unwrap();
                self.copy(&source, &target);
            } else if name.ends_with(".conf") {
                let text = self.replace_ports(&fs::read_to_string(&source).unwrap());
                let text = text.replace("@DIR@", self.dir().to_str().unwrap());
                fs::write(to.join(name), text).unwrap();
            } else {
                fs::write(to.join(name), fs::read(&source).unwrap()).unwrap();
            }
        }
    }

    fn replace_ports(&self, text: &str) -> String {
        let is_separator = |character: char| !character.is_ascii_alphanumeric();
        let replace = |piece: &str| {
            let word = piece.trim_end_matches(is_separator);
            match word.parse().ok().and_then(|number| self.new_port(number)) {
                Some(port) => piece.replace(word, &port.to_string()),
                None => piece.to_owned(),
            }
        };
        text.split_inclusive(is_separator).map(replace).collect()
    }

    fn new_port(&self, recorded: u16) -> Option<u16> {
        let distance = recorded.checked_sub(RECORDED_PORT)?;
        let is_port = PORT_OFFSETS.iter().any(|&first| (first..first + NODES).contains(&distance));
        is_port.then(|| self.port + distance)
    }
}

#[track_caller]
fn start(args: &str, port: u16, dir: PathBuf) -> Server {
    let line = format!("{args} --bind 127.0.0.1 --port {port}");
    Server::run(Path::new(TESSERA), line.split(' ').map(str::to_owned).collect(), port, dir)
}

/// A reply as write.py records it: a character for each byte, and only the code of an error.
fn to_json(reply: &Reply) -> Value {
    match reply {
        Reply::Status(text) => json!(text),
        Reply::Error(text) => json!({ "error": text.split(' ').next() }),
        Reply::Integer(number) => json!(number),
        Reply::Bulk(bytes) => Value::String(bytes.iter().copied().map(char::from).collect()),
        Reply::Null => Value::Null,
        Reply::Array(items) => items.iter().map(to_json).collect(),
    }
}
