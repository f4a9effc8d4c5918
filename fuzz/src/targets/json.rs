//! JSON: text, CBOR, and paths with the changes that they lead to.

use crate::Vary;
use std::borrow::Cow;
use std::sync::LazyLock;
use tessera_json::{Change, Digits, Document, Error, Limits, Node, Path, Precision, Work};
use tessera_json::{keep_outermost, prepare};

const SMALL: &str = r#"{"a":[1,-2.5e3,"x\n\u00e9",[],{"a":null}],"b":{"a":true,"c":"abc"},"a1":0}"#;

static TEXTS: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let members = (0..80).map(|at| format!(r#""member{at}":[{at},"value"]"#));
    let large = format!(r#"{{{},"a":{SMALL}}}"#, members.collect::<Vec<_>>().join(","));
    let deep = format!("{}{large}{}", "[".repeat(120), "]".repeat(120));
    [SMALL, &large, &deep, "[18446744073709551615,-9223372036854775808,1e-320,-0.0,65504.1]"]
        .map(Vec::from)
        .into()
});

static CBOR: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    vec![
        b"\xa2\x61a\x84\x01\x38\x63\xf9\x3e\x00\xf6\x61b\xd8\x55\x44\x9a\x99\x99\x3e".to_vec(),
        b"\x83\xda\x00\x01\x00\x00\x42\x9a\x3e\xd8\x4d\x44\xff\xff\x01\x00\xfb\x3f\xf1\0\0\0\0\0\0"
            .to_vec(),
        [&[0x81; 126][..], b"\xd8\x40\x59\x04\x00", &[200; 1024]].concat(),
    ]
});

static PATHS: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    [
        "$..*",
        ".a[-1].a",
        r#"$['a',"b\u00e9"][0,1:-1:2,*,::-1]"#,
        r#"$..[?(@.a == null || !(@.c =~ "(?i)a.c") && $.a1 <= 1e1)]"#,
        "$..[?length(@) > count(@..*) && match(value(@.c), '[a-c]{1,3}') || @[?@ != $.b]]",
    ]
    .map(Vec::from)
    .into()
});

/// A document knows the length of its text, and is the same after it was written and read.
fn check(document: &Document) {
    let text = document.node().to_text();
    assert_eq!(document.node().text_len(), text.len());
    assert!(document.node().text_bound() >= text.len());
    let again = Document::parse(&text, &Limits::STORED, None).expect("what was written is read");
    assert!(again.node().is_same(document.node()));
    assert_eq!(again.node().to_text(), text);
}

/// The text of JSON.SET, and of files.
pub fn json_texts(bytes: &[u8]) {
    let mut vary = Vary::new(bytes);
    let precisions = [None, Some(Precision::F16), Some(Precision::BF16), Some(Precision::F32)];
    let precision = precisions[vary.below(precisions.len())].map(|it| (it, Digits::AsRedis));
    if let Ok(document) = Document::parse(&vary.input(&TEXTS), &Limits::CLIENT, precision) {
        check(&document);
    }
}

/// The documents in the files of Redis 8.8.
pub fn json_cbor(bytes: &[u8]) {
    if let Some(document) = Document::from_cbor(&Vary::new(bytes).input(&CBOR)) {
        check(&document);
    }
}

/// Paths, evaluated in a document whose matches are then changed.
pub fn json_paths(bytes: &[u8]) {
    let mut vary = Vary::new(bytes);
    let mut any = || {
        let text = &TEXTS[vary.below(2)];
        Document::parse(text, &Limits::CLIENT, None).expect("a sample is valid")
    };
    let (mut document, value) = (any(), any());
    let (kind, text) = (vary.below(4), vary.input(&PATHS));
    let Ok(path) = Path::parse(&text) else { return };
    let Ok(mut matches) = path.select(&document, &mut Work::of_steps(200_000)) else { return };
    matches.truncate(20);
    if kind == 0 {
        keep_outermost(&mut matches);
    }
    let plan = |node: Node<'_>| {
        let change = match kind {
            0 if !path.is_root() => Change::Delete,
            1 if node.is_array() => Change::Insert(node.len() / 2, std::slice::from_ref(&value)),
            2 => Change::Merge(&value),
            _ => Change::Replace(Cow::Borrowed(&value)),
        };
        Ok::<_, Error>((Some(change), ()))
    };
    let (pending, _) = prepare(&document, &matches, &Limits::CLIENT, plan).expect("all is small");
    drop(matches);
    if let Some(pending) = pending {
        pending.apply(&mut document);
    }
    check(&document);
}
