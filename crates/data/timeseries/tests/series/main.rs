//! Time series through their commands. Unless a test says otherwise, the replies are Redis 8.8's.

mod directives;
mod model;
mod queries;
mod ranges;
mod rules;
mod saved;
mod slots;
mod writes;

use tessera_datatype::test_host::TestHost;
use tessera_datatype::{Error, Type, value_of};
use tessera_resp::Reply;
use tessera_timeseries::{FoundSeries, Query, Series};

const TYPES: &[Type] = &[Type::of::<Series>()];

fn series<'a>(host: &'a TestHost, key: &[u8]) -> Option<&'a Series> {
    host.keys.get(key).and_then(value_of)
}

/// Runs a label query as two shards would, whose parts cross the network.
fn query(host: &TestHost, line: &str) -> Result<String, Error> {
    let query = Query::parse(&line.split_whitespace().map(str::as_bytes).collect::<Vec<_>>())?;
    let mut parts = [FoundSeries::default(), FoundSeries::default()];
    let mut turn = 0;
    query.candidates(&mut |key| {
        if let Some(found) = series(host, key).filter(|it| query.matches(it)) {
            let source = query.latest_source(found).and_then(|key| series(host, key));
            turn = 1 - turn;
            query.add(&mut parts[turn], key, found, source);
        }
    });
    let parts = parts.map(|part| {
        let mut bytes = Vec::new();
        part.encode(&mut bytes);
        assert!(part.bytes() <= bytes.len());
        FoundSeries::decode(&bytes).expect("a part is read back")
    });
    let mut reply = Reply::new(host.context.reply.protocol);
    query.finish(parts.into(), &mut reply)?;
    Ok(String::from_utf8_lossy(&reply.buf).into_owned())
}

/// Runs any of the commands, and shows its reply on one line without the lengths of its strings.
fn ask(host: &mut TestHost, line: &str) -> String {
    let name = line.split_whitespace().next().expect("a command");
    let reply = match name {
        "TS.MRANGE" | "TS.MREVRANGE" | "TS.MGET" | "TS.QUERYINDEX" | "TS.QUERYLABELS" => {
            match query(host, line) {
                Ok(reply) => reply,
                Err(Error::Text(text)) => format!("-{text}"),
                Err(error) => format!("{error:?}"),
            }
        }
        _ => host.line(line),
    };
    let lines = reply.split_terminator("\r\n").filter(|it| !it.starts_with('$') || *it == "$-1");
    lines.collect::<Vec<_>>().join(" ").replace("$-1", "nil")
}

/// Runs lines of the form `command => reply`, or `command ~> part of the reply`. Any other line is
/// a command that must succeed.
#[track_caller]
fn check(host: &mut TestHost, script: &str) {
    for line in script.lines().filter(|line| !line.trim().is_empty()) {
        if let Some((command, expected)) = line.split_once(" => ") {
            assert_eq!(ask(host, command), expected, "{command}");
        } else if let Some((command, expected)) = line.split_once(" ~> ") {
            let reply = ask(host, command);
            assert!(reply.contains(expected), "{command}: {reply}");
        } else {
            let reply = ask(host, line);
            assert!(!reply.starts_with('-') && !reply.contains("-ERR"), "{line}: {reply}");
        }
    }
    host.check_values();
}

/// A host after a script.
#[track_caller]
fn host_after(script: &str) -> TestHost {
    let mut host = TestHost::new(TYPES);
    check(&mut host, script);
    host
}

/// The commands that the last one has propagated.
fn propagated(host: &TestHost) -> Vec<String> {
    let commands = host.context.propagated.iter();
    commands.map(|words| String::from_utf8_lossy(&words.join(&b' ')).into_owned()).collect()
}
