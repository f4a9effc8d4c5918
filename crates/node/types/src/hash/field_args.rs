//! `FIELDS numfields field ...`, as the commands about single fields' expiry have it.

use tessera_engine::keys::time_form::TimeForm;
use tessera_slot::Millis;
use tessera_table::values::integer;
use tessera_table::{Args, Done, Fail, OwnedArgs};

/// The fields that a command names, or pairs of fields and values.
#[derive(Clone, Copy)]
pub(super) struct Fields<'a> {
    args: Args<'a>,
    step: usize,
}

impl<'a> Fields<'a> {
    /// The fields whose number is argument `at`.
    pub(super) fn at(args: Args<'a>, at: usize) -> Result<Fields<'a>, Fail> {
        Fields::of(args, at, 1)
    }

    /// The pairs of fields and values whose number is argument `at`.
    pub(super) fn pairs_at(args: Args<'a>, at: usize) -> Result<Fields<'a>, Fail> {
        Fields::of(args, at, 2)
    }

    fn of(args: Args<'a>, at: usize, step: usize) -> Result<Fields<'a>, Fail> {
        let count = args.get(at).ok_or_else(mismatch).and_then(integer)?;
        let args = args.tail(at + 1);
        let fits = usize::try_from(count)
            .ok()
            .and_then(|count| count.checked_mul(step))
            .is_some_and(|count| count > 0 && count == args.len());
        if fits { Ok(Fields { args, step }) } else { Err(mismatch()) }
    }

    /// How many there are.
    pub(super) fn len(self) -> usize {
        self.args.len() / self.step
    }

    /// The fields.
    pub(super) fn iter(self) -> impl Iterator<Item = &'a [u8]> + Clone {
        self.args.from(0).step_by(self.step)
    }

    /// Fields and values by turns.
    pub(super) fn texts(self) -> impl Iterator<Item = &'a [u8]> + Clone {
        self.args.from(0)
    }

    /// The fields with their values.
    pub(super) fn pairs(self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> + Clone {
        self.iter().zip(self.args.from(1).step_by(self.step))
    }
}

fn mismatch() -> Fail {
    Fail::text("ERR numfields should be greater than 0 and match the provided number of fields")
}

/// The position of the word FIELDS, from argument `from` on. Options stand before it.
pub(super) fn fields_word(args: Args<'_>, from: usize) -> Result<usize, Fail> {
    (from..args.len().saturating_sub(1)).find(|&at| args.is(at, "fields")).ok_or_else(mismatch)
}

/// Runs a command with all its options before the word FIELDS. Redis 8 also takes them behind the
/// fields, and propagates them there. Options begin at `from`; a field has `step` arguments.
pub(super) fn options_first(
    args: Args<'_>,
    from: usize,
    step: usize,
    run: impl FnOnce(Args<'_>) -> Done,
) -> Done {
    let word = fields_word(args, from)?;
    let count = integer(args.at(word + 1)).ok().and_then(|count| usize::try_from(count).ok());
    let end = count.and_then(|count| count.checked_mul(step)?.checked_add(word + 2));
    let Some(end) = end.filter(|&end| end < args.len()) else { return run(args) };
    let mut moved = OwnedArgs::new(args.head(word));
    moved.append(args.tail(end));
    moved.append(args.head(end).tail(word));
    // A word that is no option was most likely meant as one more field.
    run(moved.args()).map_err(|fail| match fail {
        Fail::WrongType | Fail::InvalidExpire(_) | Fail::NotInteger => fail,
        _ => mismatch(),
    })
}

/// The moment that `arg` means. Zero and what has passed are allowed, and expire a field at once.
pub(super) fn moment(
    form: TimeForm,
    arg: &[u8],
    now: Millis,
    command: &'static str,
) -> Result<Millis, Fail> {
    let number = integer(arg)?;
    let at = if number < 0 { None } else { form.at(number, now) };
    at.ok_or(Fail::InvalidExpire(command))
}
