//! Operations on nodes that stall or load data at an exact moment, which mock nodes can do.

use std::io::{self, Read, Write};
use std::net::TcpListener;
use std::sync::mpsc;
use std::thread;

use tessera_client::cluster::Connector;
use tessera_client::{ConnectOptions, Reply, ReplyParser};

use super::nodes::LiveCluster;
use super::{Context, Event, Operator, Options, Place, Question, check, members};

const HOST: &str = "127.0.0.1";

struct Unattended;

impl Operator for Unattended {
    fn report(&self, _: Event<'_>) {}

    fn confirm(&self, _: Question) -> io::Result<bool> {
        Ok(false)
    }

    fn is_stop_wanted(&self) -> bool {
        false
    }
}

/// How a mock node treats a command.
enum Treatment {
    Serve,
    Ignore,
    Refuse(&'static str),
    Reply(&'static str),
}

fn id(number: usize) -> String {
    number.to_string().repeat(40)
}

/// Starts two primaries without slots, and returns the first. Each accepts one connection.
fn start_nodes(treat_second: impl FnMut(&str) -> Treatment + Send + 'static) -> Place {
    let listeners = [(); 2].map(|()| TcpListener::bind((HOST, 0)).unwrap());
    let ports = listeners.each_ref().map(|listener| listener.local_addr().unwrap().port());
    let [first, second] = listeners;
    thread::spawn(move || serve(&first, &view(ports, 0), |_| Treatment::Serve));
    thread::spawn(move || serve(&second, &view(ports, 1), treat_second));
    (HOST.to_owned(), ports[0])
}

/// One node's reply to CLUSTER NODES.
fn view(ports: [u16; 2], own: usize) -> String {
    let line = |(number, port): (usize, u16)| {
        let flags = if number == own { "myself,master" } else { "master" };
        format!("{} {HOST}:{port}@1 {flags} - 0 0 0 connected\n", id(number))
    };
    ports.into_iter().enumerate().map(line).collect()
}

fn serve(
    listener: &TcpListener,
    view: &str,
    mut treat: impl FnMut(&str) -> Treatment,
) -> io::Result<()> {
    let (mut stream, _) = listener.accept()?;
    stream.set_nodelay(true)?;
    let mut parser = ReplyParser::default();
    let mut buffer = [0; 4096];
    while let count @ 1.. = stream.read(&mut buffer)? {
        parser.feed(&buffer[..count]);
        while let Some(request) = parser.next_reply().unwrap() {
            let words: Vec<_> = request.array().unwrap().iter().filter_map(Reply::text).collect();
            let command = words.join(" ");
            let text = if command == "CLUSTER NODES" { view } else { "cluster_enabled:1\r\n" };
            match treat(&command) {
                Treatment::Serve => write!(stream, "${}\r\n{text}\r\n", text.len())?,
                Treatment::Refuse(error) => write!(stream, "-{error}\r\n")?,
                Treatment::Reply(text) => write!(stream, "${}\r\n{text}\r\n", text.len())?,
                Treatment::Ignore => {}
            }
        }
    }
    Ok(())
}

fn context(options: &Options) -> Context<'_> {
    Context::new(Connector::new(ConnectOptions::default()), options, &Unattended)
}

#[test]
fn a_node_that_stalls_during_a_survey_counts_as_missing() {
    let entry =
        start_nodes(|command| if command == "INFO" { Treatment::Ignore } else { Treatment::Serve });
    let survey = check::full_survey(&context(&Options::default()), &entry).unwrap();
    assert_eq!(survey.nodes.iter().map(|node| &node.id).collect::<Vec<_>>(), [&id(0)]);
    assert_eq!(survey.missing.iter().map(|node| &node.id).collect::<Vec<_>>(), [&id(1)]);
}

#[test]
fn only_a_node_older_than_0_4_0_is_refused_for_its_release() {
    for (info, is_refused) in [
        ("tessera_version:0.1.0\r\n", true),
        ("tessera_version:0.3.0\r\n", true),
        ("tessera_version:0.4.0\r\n", false),
        ("tessera_version:1.0.0\r\n", false),
        ("redis_version:7.0.15\r\n", false),
    ] {
        let entry = start_nodes(move |command| match command {
            "INFO server" => Treatment::Reply(info),
            _ => Treatment::Serve,
        });
        let options = Options::default();
        let mut cluster = LiveCluster::load(&context(&options), &entry).unwrap();
        let error = super::create::expect_empty(&mut cluster.nodes[1]).unwrap_err().to_string();
        let expected = if is_refused { "must be upgraded through 0.4.0" } else { "is not empty" };
        assert!(error.contains(expected), "{info}: {error}");
    }
}

#[test]
fn a_node_that_loads_data_is_told_to_forget_afterward() {
    let (sender, served) = mpsc::channel();
    let mut refusals = 3;
    let entry = start_nodes(move |command| {
        if command.starts_with("CLUSTER FORGET") && refusals > 0 {
            refusals -= 1;
            return Treatment::Refuse("LOADING Tessera is loading the dataset in memory");
        }
        sender.send(command.to_owned()).unwrap();
        Treatment::Serve
    });
    let options = Options::default();
    let cx = context(&options);
    let mut cluster = LiveCluster::load(&cx, &entry).unwrap();
    members::forget(&cx, &mut cluster, &id(2)).unwrap();
    assert_eq!(served.try_iter().last(), Some(format!("CLUSTER FORGET {}", id(2))));
}
