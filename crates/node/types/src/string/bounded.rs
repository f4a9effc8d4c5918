//! INCREX: a counter with bounds and an expiry.

use super::expiry_options::ExpiryOption;
use super::{STRING, WRITE_FAST, string_of, text};
use tessera_collections::LongDouble;
use tessera_engine::{CommandEntry, Cx, Db, EventClass};
use tessera_resp::Reply;
use tessera_slot::Millis;
use tessera_store::{Lookup, NewValue, Value};
use tessera_table::values::integer;
use tessera_table::{Args, Done, Fail};

pub(super) const INCREX: CommandEntry =
    CommandEntry::new("increx", -2, increx).flags(WRITE_FAST).keys(1, 1, 1).doc(
        STRING,
        "8.8.0",
        "O(1)",
        "Adds to a number within bounds and changes its expiry.",
        "key [NX|XX] [BYFLOAT increment-float|BYINT increment] [SATURATE] [LBOUND lowerbound] \
         [UBOUND upperbound] \
         [EX seconds|PX milliseconds|EXAT unix-time-seconds|PXAT unix-time-milliseconds|PERSIST] [ENX]",
    );

/// Integers and floating point numbers, as far as INCREX treats them alike.
trait Number: Copy + PartialOrd {
    const ZERO: Self;
    /// The bounds where none are given.
    const RANGE: (Self, Self);
    const EVENT: &'static str;
    /// The end of the error about a text that is no such number.
    const REFUSAL: &'static str;
    /// The end of the error about a difference that is none.
    const OVERFLOW: &'static str;

    fn parse(text: &[u8]) -> Option<Self>;
    fn is_finite(self) -> bool;
    /// The sum and the difference; `None` if the type cannot hold them.
    fn plus(self, other: Self) -> Option<Self>;
    fn minus(self, other: Self) -> Option<Self>;
    fn text(self) -> String;
    fn value(self) -> Value;
    fn reply(self, reply: &mut Reply);

    /// Reads a number. `what` names it in the error.
    fn named(what: &str, text: &[u8]) -> Result<Self, Fail> {
        Self::parse(text).ok_or_else(|| Fail::text(format!("ERR {what} is {}", Self::REFUSAL)))
    }
}

impl Number for i64 {
    const ZERO: i64 = 0;
    const RANGE: (i64, i64) = (i64::MIN, i64::MAX);
    const EVENT: &'static str = "incrby";
    const REFUSAL: &'static str = "not an integer or out of range";
    const OVERFLOW: &'static str = "overflow";

    fn parse(text: &[u8]) -> Option<i64> {
        integer(text).ok()
    }
    fn is_finite(self) -> bool {
        true
    }
    fn plus(self, other: i64) -> Option<i64> {
        self.checked_add(other)
    }
    fn minus(self, other: i64) -> Option<i64> {
        self.checked_sub(other)
    }
    fn text(self) -> String {
        self.to_string()
    }
    fn value(self) -> Value {
        Value::Integer(self)
    }
    fn reply(self, reply: &mut Reply) {
        reply.integer(self);
    }
}

impl Number for LongDouble {
    const ZERO: LongDouble = LongDouble::ZERO;
    const RANGE: (LongDouble, LongDouble) = (LongDouble::MAX.negated(), LongDouble::MAX);
    const EVENT: &'static str = "incrbyfloat";
    const REFUSAL: &'static str = "not a valid float";
    const OVERFLOW: &'static str = "be Infinity";

    fn parse(text: &[u8]) -> Option<LongDouble> {
        LongDouble::parse(text)
    }
    fn is_finite(self) -> bool {
        LongDouble::is_finite(self)
    }
    fn plus(self, other: LongDouble) -> Option<LongDouble> {
        Some(LongDouble::plus(self, other)).filter(|sum| sum.is_finite())
    }
    fn minus(self, other: LongDouble) -> Option<LongDouble> {
        Number::plus(self, other.negated())
    }
    fn text(self) -> String {
        LongDouble::text(self).expect("only finite numbers are kept and answered")
    }
    fn value(self) -> Value {
        Value::Bytes(Number::text(self).as_bytes().into(), false)
    }
    fn reply(self, reply: &mut Reply) {
        reply.double_text(&Number::text(self));
    }
}

#[derive(Clone, Copy)]
enum Increment {
    Integer(i64),
    Float(LongDouble),
}

/// The options. Each may be given once.
struct Options<'a> {
    by: Option<Increment>,
    saturate: bool,
    lower: Option<&'a [u8]>,
    upper: Option<&'a [u8]>,
    expiry: ExpiryOption<'a>,
    /// ENX: a key that expires keeps its time.
    keeps_time: bool,
    /// XX or NX: the key must exist, or must not.
    must_exist: Option<bool>,
}

impl<'a> Options<'a> {
    fn parse(args: Args<'a>) -> Result<Options<'a>, Fail> {
        let (mut by, mut lower, mut upper) = (None, None, None);
        let (mut saturate, mut keeps_time, mut expiry) = (false, false, ExpiryOption::Unsaid);
        let (mut must_exist, mut at) = (None, 2);
        while at < args.len() {
            let value = args.get(at + 1);
            let takes = |word, is_free: bool| value.filter(|_| is_free && args.is(at, word));
            let mut step = 2;
            if let Some(value) = takes("byint", by.is_none()) {
                by = Some(Increment::Integer(i64::named("Increment", value)?));
            } else if let Some(value) = takes("byfloat", by.is_none()) {
                let float = LongDouble::named("Increment", value)?;
                if !float.is_finite() {
                    return Err(Fail::text("ERR BYFLOAT increment cannot be Infinity"));
                }
                by = Some(Increment::Float(float));
            } else if let Some(value) = takes("lbound", lower.is_none()) {
                lower = Some(value);
            } else if let Some(value) = takes("ubound", upper.is_none()) {
                upper = Some(value);
            } else if args.is(at, "saturate") && !saturate {
                (saturate, step) = (true, 1);
            } else if args.is(at, "enx") && !keeps_time {
                (keeps_time, step) = (true, 1);
            } else if (args.is(at, "nx") || args.is(at, "xx")) && must_exist.is_none() {
                (must_exist, step) = (Some(args.is(at, "xx")), 1);
            } else if expiry == ExpiryOption::Unsaid {
                step = expiry.take(args, at, "persist").ok_or(Fail::Syntax)?;
            } else {
                return Err(Fail::Syntax);
            }
            if keeps_time && expiry == ExpiryOption::Word {
                return Err(Fail::Syntax);
            }
            at += step;
        }
        Ok(Options { by, saturate, lower, upper, expiry, keeps_time, must_exist })
    }

    fn bounds<N: Number>(&self) -> Result<(N, N), Fail> {
        let lower = self.lower.map_or(Ok(N::RANGE.0), |text| N::named("LBOUND", text))?;
        let upper = self.upper.map_or(Ok(N::RANGE.1), |text| N::named("UBOUND", text))?;
        if lower > upper {
            return Err(Fail::text("ERR LBOUND can't be greater than UBOUND"));
        }
        Ok((lower, upper))
    }

    /// The new number, and what was added for it. `None`: the sum is out of bounds, and is refused.
    fn sum<N: Number>(
        &self,
        old: N,
        by: N,
        (lower, upper): (N, N),
    ) -> Result<Option<(N, N)>, Fail> {
        let new = match old.plus(by) {
            Some(sum) if lower <= sum && sum <= upper => sum,
            _ if !self.saturate => return Ok(None),
            Some(sum) if sum < lower => lower,
            None if by < N::ZERO => lower,
            _ => upper,
        };
        let overflow = || Fail::text(format!("ERR applied increment would {}", N::OVERFLOW));
        Ok(Some((new, new.minus(old).ok_or_else(overflow)?)))
    }
}

fn increx(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let options = Options::parse(args)?;
    match options.by.unwrap_or(Increment::Integer(1)) {
        Increment::Integer(by) => add(db, cx, args.at(1), &options, by),
        Increment::Float(by) => add(db, cx, args.at(1), &options, by),
    }
}

fn add<N: Number>(
    db: &mut Db<'_, '_>,
    cx: &mut Cx<'_>,
    name: &[u8],
    options: &Options<'_>,
    by: N,
) -> Done {
    let bounds = options.bounds()?;
    let moment = options.expiry.moment(db.now, "increx")?;
    if options.keeps_time && moment.is_none() {
        return Err(Fail::text("ERR ENX flag requires an expiration"));
    }
    let found = db.find(db.key(name, 0));
    let is_skipped = options.must_exist == Some(found.is_none());
    let (old, before) = match found {
        None => (N::ZERO, None),
        Some(found) => {
            let entry = found.entry();
            (N::named("value", text(string_of(&entry)?, &mut itoa::Buffer::new()))?, entry.expiry())
        }
    };
    if !old.is_finite() {
        return Err(Fail::text("ERR value cannot be Infinity"));
    }
    let sum = if is_skipped { None } else { options.sum(old, by, bounds)? };
    let (new, added) = sum.unwrap_or((old, N::ZERO));
    cx.reply.array(2);
    new.reply(cx.reply);
    added.reply(cx.reply);
    let time = match moment.filter(|_| !options.keeps_time || before.is_none()) {
        Some(at) => Time::Set(at),
        None if options.expiry == ExpiryOption::Word && before.is_some() => Time::Drop,
        None => Time::Keep(before),
    };
    if sum.is_some() {
        store(db, cx, name, new, time);
    }
    Ok(())
}

/// The change of the key's expiry.
#[derive(Clone, Copy)]
enum Time {
    Keep(Option<Millis>),
    Drop,
    Set(Millis),
}

fn store<N: Number>(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, name: &[u8], new: N, time: Time) {
    let (access, is_past) = (db.access(), matches!(time, Time::Set(at) if db.is_past(at)));
    let lookup = db.lookup(db.key(name, 0));
    if is_past {
        if let Lookup::Found(found) = lookup {
            found.delete();
            cx.changed(1);
            cx.notify(EventClass::Generic, "del", name);
            cx.propagate_expired(name);
        }
        return;
    }
    let (expiry, event) = match time {
        Time::Keep(expiry) => (expiry, None),
        Time::Drop => (None, Some("persist")),
        Time::Set(at) => (Some(at), Some("expire")),
    };
    let old = tessera_engine::keys::db::store(lookup, NewValue::Owned(new.value()), expiry, access);
    cx.changed(1);
    super::counter::notify_changed(cx, old.is_none(), N::EVENT, name);
    if let Some(event) = event {
        cx.notify(EventClass::Generic, event, name);
    }
    cx.propagate_instead(|| {
        let mut set = vec![b"SET".to_vec(), name.to_vec(), new.text().into_bytes()];
        match time {
            Time::Keep(_) => set.push(b"KEEPTTL".to_vec()),
            Time::Drop => {}
            Time::Set(at) => set.extend([b"PXAT".to_vec(), at.to_string().into_bytes()]),
        }
        set
    });
}
