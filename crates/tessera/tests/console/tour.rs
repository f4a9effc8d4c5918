//! The tour of docs/reference/cli.md: each of its commands is run, and must print what stands
//! there.

use std::process::{Command, Stdio};

use crate::common::own_client;
use tessera_testkit::{Server, await_well};

/// The commands of all `console` blocks, each with its output.
fn steps(page: &str) -> Vec<(&str, &str)> {
    let blocks = page.split("```console").skip(1).filter_map(|rest| rest.split("\n```").next());
    let steps = blocks.flat_map(|block| block.split("\n$ ").skip(1));
    steps.map(|step| step.split_once('\n').unwrap_or((step, ""))).collect()
}

/// Whether a text is the one shown, where `…` stands for anything. The width of spaces does not
/// count, since the ports of a test are longer.
fn is_as_shown(shown: &str, text: &str) -> bool {
    let [shown, text] = [shown, text]
        .map(|text| format!("^{}$", text.split_whitespace().collect::<Vec<_>>().join(" ")));
    let mut parts = shown.split('…');
    parts.try_fold(text.as_str(), |rest, part| Some(rest.split_once(part)?.1)) == Some("")
}

#[test]
fn the_tour_shows_what_the_program_prints() {
    let temp = tempfile::tempdir().expect("a directory");
    let mut nodes = [(); 4].map(|()| Server::tessera(temp.path(), &["--cluster-enabled", "yes"]));
    nodes.sort_by_key(|node| node.port);
    let with_real_ports = |text: &str| -> String {
        let real = |word: &str| match word.get(..4).map(str::parse::<usize>) {
            Some(Ok(port @ 7000..=7003)) => format!("{}{}", nodes[port - 7000].port, &word[4..]),
            _ => word.to_owned(),
        };
        text.split_inclusive([' ', ':']).map(real).collect()
    };
    let page = std::fs::read_to_string(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../docs/reference/cli.md"
    ));
    let steps = steps(page.as_ref().expect("it is there"));
    assert!(steps.len() >= 10, "{steps:?}");
    for (line, shown) in steps {
        let mut shell = Command::new("sh");
        shell
            .arg("-c")
            .arg(with_real_ports(line).replace("tessera", "\"$0\""))
            .arg(own_client("tessera"));
        let output = shell.env("FAKETTY", "1").stdin(Stdio::null()).output().expect("a shell");
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success(), "{line}: {output:?}");
        assert!(is_as_shown(&with_real_ports(shown), &text), "$ {line}\n{text}");
        // A new cluster serves after a moment.
        if line.contains(" create ") {
            await_well(&nodes.each_ref()[..3]);
        }
    }
}

#[test]
fn other_output_is_noticed() {
    assert!(is_as_shown("a … c", "a  b\nc\n"));
    for text in ["x a b c", "a b c d", "a b", "c b a"] {
        assert!(!is_as_shown("a … c", text), "{text}");
    }
}
