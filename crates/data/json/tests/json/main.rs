//! Documents, paths and commands, through the interface. One program, with a file for each subject.

mod commands;
mod formats;
mod model;
mod paths;
mod sizes;

use tessera_json::{Change, Document, Error, Limits, Node, Path, prepare};

fn parse(text: &str) -> Document {
    Document::parse(text.as_bytes(), &Limits::CLIENT, None).expect("it is JSON")
}

fn text(node: Node<'_>) -> String {
    String::from_utf8(node.to_text()).expect("it is UTF-8")
}

/// Makes a change in each match of a path.
fn change(
    whole: &mut Document,
    path: &str,
    change: &Change<'_>,
    limits: &Limits,
) -> Result<(), Error> {
    let matches = Path::parse(path.as_bytes())?.select(whole, &mut limits.work(whole))?;
    let (pending, _) = prepare(whole, &matches, limits, |_| Ok((Some(change.clone()), ())))?;
    drop(matches);
    pending.expect("the path has matches").apply(whole);
    Ok(())
}
