//! The links between nodes for the proxy port, and the records of transactions in logs and files.

use crate::{Meter, Vary};
use std::borrow::Cow;
use std::sync::LazyLock;
use tessera_engine::Route;
use tessera_peer::wire::{
    self, Anchor, Call, Conditions, Detour, Ended, Frame, Name, Note, Origin, Relay, Request,
    Response, TransactionId, TransactionPart, Unsettled, Verb, Want,
};
use tessera_proxy::Scanner;
use tessera_slot::{NodeId, Slot};

/// The memory that a message may take: serde reserves up to 1 MiB for each nested sequence.
const FIXED_BYTES: usize = 4 << 20;
const BYTES_PER_BYTE: usize = 256;

static MESSAGES: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let call = |line: &str| Call::new(1, Origin::Client, line.split(' ').map(str::as_bytes));
    let lines = ["MSET a 1 b 2", "COPY a b DB 2", "XREAD STREAMS a 0", "EVAL x 1 a", "SORT a BY *"];
    let (calls, name) = (lines.map(call).to_vec(), Name::new(0, b"key"));
    let (id, anchor) =
        (TransactionId { coordinator: 7, number: 9 }, Anchor { slot: Slot::MIN, part: 1 });
    let part = TransactionPart { id, anchor, calls: calls.clone(), events: Vec::new() };
    let node = NodeId([2; 20]);
    let relay = |unsettled| Verb::Relay(Box::new(Relay { node, unsettled, owners: vec![node] }));
    let verbs = [
        relay(Unsettled::Part { id, anchor, decider: anchor }),
        relay(Unsettled::Decision { id, anchor, prepared: vec![anchor] }),
        Verb::Run(calls.clone().into()),
        Verb::Decide { part: Cow::Owned(part), prepared: vec![anchor] },
        Verb::Await(vec![(name.clone(), Want::Entry(Some((1, 2))))].into()),
    ];
    let request = |verb| Request { caller: Cow::default(), asking: vec![Slot::MIN].into(), verb };
    let detour = Some(Detour::Ask { keys: vec![name], to: NodeId([1; 20]) });
    let frames = [
        Frame::Response(Response::Ran {
            replies: b":1\r\n".to_vec().into(),
            ends: vec![4],
            detour,
        }),
        Frame::Response(Response::Ended(Ended::Committed(None))),
        Frame::Note(vec![3], Note::Invalid(Some(vec![b"key".to_vec().into()]))),
    ];
    let mut all = vec![Vec::new(); verbs.len() + frames.len()];
    let mut outs = all.iter_mut();
    for (verb, out) in verbs.into_iter().zip(&mut outs) {
        wire::encode(&(request(verb), Conditions::default()), out);
    }
    frames.iter().zip(outs).for_each(|(frame, out)| wire::encode(frame, out));
    all
});

/// A prepared part, a decision, the end of a part, and a decision that is forgotten.
static NOTES: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let note = b"transactions-1 \x04\
        \x00\x07\x09\x00\x00\x01\x03\x00\x02\x04INCR\x01k\x00\x01\x01k\x00\x01\xff\x7f\x01\x05\x01\
        \x01\x07\x0a\x00\x00\x01\xff\x7f\x01\x02\x07\x08\x00\x00\x01\x01\x02*0\x03\x07\x09";
    assert!(tessera_peer::transactions::Transactions::of_note(note).note().is_some());
    vec![note.to_vec()]
});

/// Requests, responses and records: refused, or written again as what they were read as.
pub fn peer_messages(bytes: &[u8]) {
    tessera_commands::install();
    let mut vary = Vary::new(bytes);
    let (message, note) = (vary.input(&MESSAGES), vary.input(&NOTES));
    let (meter, mut again) = (Meter::start(), Vec::new());
    if let Some(decoded @ (request, _)) = &wire::decode::<(Request<'_>, Conditions)>(&message) {
        wire::encode(decoded, &mut again);
        assert_eq!(wire::decode(&again).as_ref(), Some(decoded));
        for call in if let Verb::Run(calls) = &request.verb { &calls[..] } else { &[] } {
            let is_routed = |entry| Route::of(entry, call.args()) == Route::Keys;
            assert!(!call.entry().is_some_and(is_routed) || !call.keys().is_empty(), "{call:?}");
        }
    } else if let Some(frame) = wire::decode::<Frame>(&message) {
        wire::encode(&frame, &mut again);
        assert_eq!(wire::decode(&again), Some(frame));
    }
    if let Some(kept) = tessera_peer::transactions::Transactions::of_note(&note).note() {
        assert_eq!(tessera_peer::transactions::Transactions::of_note(&kept).note(), Some(kept));
    }
    let allowed = FIXED_BYTES + BYTES_PER_BYTE * (message.len() + note.len());
    assert!(meter.peak() <= allowed, "{} bytes", meter.peak());
}

static REPLIES: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let replies = [
        "*3\r\n$1\r\na\r\n*1\r\n:1\r\n$-1\r\n+OK\r\n",
        "%1\r\n$1\r\nk\r\n~2\r\n,1.5\r\n#t\r\n",
        "|1\r\n+a\r\n+b\r\n=5\r\ntxt:x\r\n",
        "%9223372036854775807\r\n|9223372036854775807\r\n$9223372036854775807\r\n",
    ];
    replies.map(|reply| reply.as_bytes().to_vec()).into()
});

/// A node's reply ends at the same place, however its bytes arrive.
pub fn peer_replies(bytes: &[u8]) {
    let mut vary = Vary::new(bytes);
    let input = vary.input(&REPLIES);
    let (mut scanner, mut end) = (Scanner::default(), 0);
    let mut results = vary.cut(&input).into_iter().map(|piece| {
        end += piece.len();
        scanner.scan(&input[..end])
    });
    let found = results.find(|result| *result != Ok(None)).unwrap_or(Ok(None));
    assert_eq!(found, Scanner::default().scan(&input));
    assert!(found.ok().flatten().is_none_or(|len| (1..=input.len()).contains(&len)));
}
