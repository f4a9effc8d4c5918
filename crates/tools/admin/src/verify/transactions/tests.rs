//! Small histories, each with one anomaly, beside their lawful neighbors.

use super::*;
use crate::verify::AnomalyKind::*;

/// The queues are `a` to `h`, and the strings `x`, `y` and `z`.
fn key(letter: u8) -> KeyId {
    if letter >= b'x' { QUEUES + usize::from(letter - b'x') } else { usize::from(letter - b'a') }
}

/// `x+1` appends or pushes, `x=12` reads, `a>b1` moves, and `a-1` pops. A take may lack its value.
fn step(word: &str) -> Step {
    let (first, bytes) = (key(word.as_bytes()[0]), word.as_bytes());
    let values: Vec<Value> =
        word.chars().filter_map(|it| it.to_digit(10)).map(Value::from).collect();
    match bytes[1] {
        b'+' if first < QUEUES => Step::Push(first, values[0]),
        b'+' => Step::Append(first, values[0], values.get(1).map(|&told| told as usize)),
        b'=' => Step::Read(first, values),
        verb => Step::Take {
            from: vec![first],
            to: (verb == b'>').then(|| key(bytes[2])),
            taken: values.first().map(|&value| (first, value)),
        },
    }
}

/// Transactions stand between `;` if one ends before the next begins, and between `|` if they run
/// side by side. `?` marks an unknown outcome, `!` a refusal, and `&` a place in a pipeline.
fn anomalies(story: &str) -> Vec<Anomaly> {
    let mut history = Vec::new();
    for (second, together) in (0..).step_by(2).zip(story.split(';')) {
        for text in together.split('|') {
            let outcome = match () {
                () if text.contains('?') => Outcome::Unknown,
                () if text.contains('!') => Outcome::Refused("BUSY"),
                () => Outcome::Done(()),
            };
            let steps = text.split(' ').filter(|word| word.len() > 1).map(step).collect();
            let [begin, end] = [second, second + 1].map(Duration::from_secs);
            let is_pipelined = text.contains('&');
            history.push(Transaction { node: 0, begin, end, is_pipelined, steps, outcome });
        }
    }
    check(&history, &"abcdefghxyz".chars().map(String::from).collect::<Vec<_>>(), &["n".into()])
}

#[test]
fn each_anomaly_is_found_and_its_lawful_neighbour_is_not() {
    for (kind, lawful, wrong) in [
        (LostWrite, "x+1 y+2 ?; x= y=", "x+1 y+2; x=1 y="),
        (HalfTransaction, "x+1 y+2 ?; x= y=; x=1 y=2", "x+1 y+2 ?; x=1 y="),
        (HalfTransaction, "x+1 x+2 | x=; x=12", "x+1 x+2 | x=1; x=12"),
        (StaleRead, "x+1 | x=; x=1", "x+1; x=; x=1"),
        (UndoneRead, "x+1 ?; x=; x=1", "x+1 ?; x=1; x="),
        (RefusedWrite, "x+1 ?; x=1", "x+1 !; x=1"),
        (Duplicate, "x+1; x=1", "x+1; x=11"),
        (ForeignValue, "x+1; x=1", "y+1; x=1"),
        (WrongOrder, "x+11 | x+22; x=12", "x+11 | x+22; x=21"),
        // Writes in different orders, a write skew, and a lost update.
        (NoOrder, "x+1 y+2 | x+3 y+4; x=13 y=24", "x+1 y+2 | x+3 y+4; x=13 y=42"),
        (NoOrder, "x= y+1 | y=1 x+2; x=2 y=1", "x= y+1 | y= x+2; x=2 y=1"),
        (NoOrder, "x= x+1 | x=1 x+2; x=12", "x= x+1 | x= x+2; x=12"),
        // Two readers disagree on the order of two writes.
        (NoOrder, "x+1 | y+2 | x=1 y= | x= y=; x=1 y=2", "x+1 | y+2 | x=1 y= | x= y=2; x=1 y=2"),
        // These could be serial, but not in the order of their times or of their pipeline.
        (NoOrder, "x+1 | x+2; x=21", "x+1; x+2; x=21"),
        (NoOrder, "x+1 ?; x=1; x=1; x=1", "x+1 ?; x=1; x=; x=1"),
        (NoOrder, "x+1 | y+2 | x= y=2; x=1", "x+1 | & y+2 | x= y=2; x=1"),
        (NoOrder, "x+11 x=1; x=1", "x+11 x=; x=1"),
        // Queues.
        (LostWrite, "e+1; e- ?; e= f=", "e+1; e>f ?; e= f="),
        (Duplicate, "a+1; a>b ?; a= b=1", "a+1; a>b ?; a=1 b=1"),
        (Duplicate, "e+1; e>f1; f-1", "e+1; e-1 | f-1"),
        (Duplicate, "e+1; e-1 | e=1", "e+1; e-1; e=1; e- ?"),
        (HalfTransaction, "a+1; a>b1 | a=1 b=; a= b=1", "a+1; a>b1 | a= b=; a= b=1"),
        (RefusedWrite, "a+1; a>b ?; a= b=1", "a+1; a>b !; a= b=1"),
        (RefusedWrite, "a+1 ?; a=1", "a+1 !; a=1"),
        (RefusedWrite, "a+1; a+2; a>b1; a=2 b=1", "a+1; a+2; a>b1; a= b=12"),
    ] {
        assert_eq!(anomalies(lawful), [], "{lawful}");
        let kinds: Vec<_> = anomalies(wrong).iter().map(|anomaly| anomaly.kind).collect();
        assert!(!kinds.is_empty() && kinds.iter().all(|it| *it == kind), "{wrong}: {kinds:?}");
    }
}

#[test]
fn a_cycle_is_explained_by_its_fewest_transactions() {
    let found = anomalies("z+7; x+1 y+2 ?; z+8; x=1 y=; z+9; x=1 y=2 z=789");
    let [Anomaly { evidence, .. }] = &found[..] else { panic!("{found:?}") };
    let mut evidence = evidence.clone();
    evidence.sort();
    let expected = [
        "  it misses the next one's write to y",
        "  the next one reads its write to x",
        "2.0000 to 3.0000 s: n left unknown: add 1 to x, add 2 to y",
        "6.0000 to 7.0000 s: n acknowledged: read x as [1], read y as []",
    ];
    assert_eq!(evidence, expected);
}
