//! The commands that create filters and add items.
//!
//! Directives and free memory differ between nodes. So replicas get every parameter of a new
//! filter, and only the items for which this node had room.

use super::{EXISTS, NOT_FOUND};
use crate::arguments::{done, exists, words};
use crate::cuckoo::{BUCKET_SIZE_MAX, Cuckoo, EXPANSION_MAX, Entry, ITERATIONS_MAX, Shape};
use tessera_collections::canonical_integer;
use tessera_datatype::words::{Words, position};
use tessera_datatype::{Call, Context, Done, Error};

const CAPACITY_MIN: i64 = 4;
const CAPACITY_MAX: i64 = 1 << 30;
/// The most layers that one command adds. Each makes all later insertions slower.
const NEW_LAYERS_MAX: usize = 1024;

const BAD_CAPACITY: Error = Error::new("Bad capacity");
const TOO_MANY_LAYERS: Error = Error::new("Maximum expansions reached");
const NO_MEMORY: &str = "ERR Insufficient memory";

/// The parameters of a new filter, as CF.RESERVE has them.
#[derive(Clone, Copy)]
struct Parameters {
    capacity: u64,
    bucket_size: u64,
    iterations: u64,
    expansion: u64,
}

impl Parameters {
    fn of_directives(cx: &dyn Context) -> Parameters {
        let directives = &cx.config().data;
        Parameters {
            capacity: directives.cf_initial_size,
            bucket_size: directives.cf_bucket_size.into(),
            iterations: directives.cf_max_iterations.into(),
            expansion: directives.cf_expansion_factor.into(),
        }
    }

    fn has_two_buckets(self) -> bool {
        self.capacity >= 2 * self.bucket_size
    }

    fn create(self, call: &mut Call<'_>, key: &[u8]) -> Done {
        let Parameters { capacity, bucket_size, iterations, expansion } = self;
        let buckets = (capacity / bucket_size).next_power_of_two();
        let expansion = if expansion == 0 { 0 } else { expansion.next_power_of_two() };
        let mut filter =
            Cuckoo::without_layers(Shape { buckets, bucket_size, iterations, expansion });
        call.cx().check_growth(filter.growth().expect("the capacity is limited"))?;
        filter.grow();
        call.create(key, filter)
    }

    fn command(self, key: &[u8]) -> Vec<Vec<u8>> {
        let Parameters { capacity, bucket_size, iterations, expansion } = self;
        let rest = format!(
            "{capacity} BUCKETSIZE {bucket_size} MAXITERATIONS {iterations} EXPANSION {expansion}"
        );
        words("CF.RESERVE", key, &rest)
    }
}

pub(super) fn reserve(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    if args.len().is_multiple_of(2) {
        return Err(Error::Arity);
    }
    let capacity = canonical_integer(args[2]).ok_or(BAD_CAPACITY)?;
    let mut parameters = Parameters::of_directives(call.cx());
    parameters.capacity = capacity.max(0).cast_unsigned();
    let options = &args[3..];
    set_option(&mut parameters.iterations, options, "MAXITERATIONS", 1, ITERATIONS_MAX)?;
    set_option(&mut parameters.bucket_size, options, "BUCKETSIZE", 1, BUCKET_SIZE_MAX)?;
    set_option(&mut parameters.expansion, options, "EXPANSION", 0, EXPANSION_MAX)?;
    if !parameters.has_two_buckets() || capacity > CAPACITY_MAX {
        return Err(Error::new("Capacity must be in the range [2 * BUCKETSIZE, 1073741824]"));
    }
    if exists::<Cuckoo>(call, args[1])? {
        return Err(EXISTS);
    }
    parameters.create(call, args[1])?;
    call.cx().propagate_instead(&|| vec![parameters.command(args[1])]);
    done(call.cx())
}

/// Reads the number behind a keyword. As in Redis, unknown options are ignored.
fn set_option(value: &mut u64, options: &[&[u8]], name: &str, min: u64, max: u64) -> Done {
    let Some(at) = position(options, name) else { return Ok(()) };
    let number = options.get(at + 1).and_then(|text| canonical_integer(text));
    *value = number.ok_or_else(|| format!("Couldn't parse {name}"))?.cast_unsigned();
    if !(min..=max).contains(value) {
        return Err(format!("{name}: value must be in the range [{min}, {max}]").into());
    }
    Ok(())
}

/// One run of a command that adds items.
#[derive(Default)]
struct Addition<'a> {
    items: &'a [&'a [u8]],
    /// Whether items that seem to be there are skipped.
    is_unique: bool,
    /// Whether the reply is an array.
    is_batch: bool,
    /// The capacity of a new filter, unless the directive gives it.
    capacity: Option<u64>,
    must_exist: bool,
    /// The parameters of the filter, if the command has created it.
    created: Option<Parameters>,
    added: u64,
    new_layers: usize,
    new_bytes: usize,
    /// The positions of the items for which the filter was not allowed to grow.
    refused: Vec<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Added = 1,
    Present = 0,
    NoRoom = -1,
}

pub(super) fn add(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    Addition { items: &args[2..], ..Addition::default() }.run(call, args[1])
}

pub(super) fn addnx(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    Addition { items: &args[2..], is_unique: true, ..Addition::default() }.run(call, args[1])
}

pub(super) fn insert(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    Addition::batch(Words::new(&args[2..]), false)?.run(call, args[1])
}

pub(super) fn insertnx(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    Addition::batch(Words::new(&args[2..]), true)?.run(call, args[1])
}

impl<'a> Addition<'a> {
    /// Reads the arguments of CF.INSERT. As in Redis, an option is known by its first letter.
    fn batch(mut args: Words<'a>, is_unique: bool) -> Result<Addition<'a>, Error> {
        let mut addition = Addition { is_unique, is_batch: true, ..Addition::default() };
        loop {
            let option = args.next().ok_or(Error::Arity)?;
            match option.first().map(u8::to_ascii_uppercase) {
                Some(b'C') => {
                    let text = args.next().ok_or(Error::Arity)?;
                    let capacity = canonical_integer(text).ok_or(BAD_CAPACITY)?;
                    if !(CAPACITY_MIN..=CAPACITY_MAX).contains(&capacity) {
                        return Err(Error::new(
                            "Capacity must be in the range [cf-bucket-size * 2, 1073741824]",
                        ));
                    }
                    addition.capacity = Some(capacity.cast_unsigned());
                }
                Some(b'N') => addition.must_exist = true,
                Some(b'I') if args.peek().is_none() => return Err(Error::Arity),
                Some(b'I') => return Ok(Addition { items: args.rest(), ..addition }),
                _ => return Err(Error::new("Unknown argument received")),
            }
        }
    }

    fn run(mut self, call: &mut Call<'_>, key: &[u8]) -> Done {
        if !self.add_to(call, key)? {
            self.create(call, key)?;
            self.add_to(call, key)?;
        }
        call.cx().changed(self.added);
        if self.added > 0 && (self.created.is_some() || !self.refused.is_empty()) {
            call.cx().propagate_instead(&|| self.commands(key));
        }
        Ok(())
    }

    /// Creates the filter. The first item always fits, so the command cannot fail afterward.
    fn create(&mut self, call: &mut Call<'_>, key: &[u8]) -> Done {
        if self.must_exist {
            return Err(NOT_FOUND);
        }
        let mut parameters = Parameters::of_directives(call.cx());
        parameters.capacity = self.capacity.unwrap_or(parameters.capacity);
        if !parameters.has_two_buckets() {
            return Err(Error::new("ERR Could not create filter"));
        }
        check_layers(1, call.cx())?;
        self.created = Some(parameters);
        parameters.create(call, key)
    }

    /// Adds the items and replies. Returns false if there is no filter.
    fn add_to(&mut self, call: &mut Call<'_>, key: &[u8]) -> Result<bool, Error> {
        let found = call.edit(key, |filter: &mut Cuckoo, cx| {
            check_layers(filter.layers.len(), cx)?;
            if self.created.is_none() {
                filter.newest().check_writes(self.items.len(), cx)?;
            }
            if self.is_batch {
                cx.reply().array(self.items.len());
            }
            for at in 0..self.items.len() {
                let outcome = self.add_item(filter, cx, at)?;
                self.added += u64::from(outcome == Outcome::Added);
                if self.is_batch && (self.is_unique || !cx.is_resp3()) {
                    cx.reply().integer(outcome as i64);
                } else {
                    cx.reply().boolean(outcome == Outcome::Added);
                }
            }
            Ok(())
        });
        Ok(found?.is_some())
    }

    #[inline]
    fn add_item(
        &mut self,
        filter: &mut Cuckoo,
        cx: &mut dyn Context,
        at: usize,
    ) -> Result<Outcome, Error> {
        let entry = Entry::of(self.items[at]);
        if self.is_unique && filter.contains(entry) {
            return Ok(Outcome::Present);
        }
        if filter.insert(entry) {
            return Ok(Outcome::Added);
        }
        if self.grow(filter, cx)? && filter.insert(entry) {
            return Ok(Outcome::Added);
        }
        if !self.is_batch {
            let is_fixed = filter.shape.expansion == 0;
            return Err(Error::new(if is_fixed { "Filter is full" } else { NO_MEMORY }));
        }
        self.refused.push(at);
        Ok(Outcome::NoRoom)
    }

    /// Adds a layer, if that is allowed. A lack of memory is an error only before the first change.
    #[cold]
    fn grow(&mut self, filter: &mut Cuckoo, cx: &mut dyn Context) -> Result<bool, Error> {
        let Some(bytes) = filter.growth() else { return Ok(false) };
        if self.new_layers >= NEW_LAYERS_MAX && !cx.is_replayed() {
            return Ok(false);
        }
        // New layers are sparse, so the used memory does not include the earlier ones yet.
        if let Err(refusal) = cx.check_growth(self.new_bytes + bytes) {
            return if self.added == 0 { Err(refusal) } else { Ok(false) };
        }
        self.new_layers += 1;
        self.new_bytes += bytes;
        filter.grow();
        Ok(true)
    }

    fn commands(&self, key: &[u8]) -> Vec<Vec<Vec<u8>>> {
        let name = if self.is_unique { "CF.INSERTNX" } else { "CF.INSERT" };
        let mut insert = words(name, key, "NOCREATE ITEMS");
        for (at, item) in self.items.iter().enumerate() {
            if self.refused.binary_search(&at).is_err() {
                insert.push(item.to_vec());
            }
        }
        match self.created {
            Some(parameters) => vec![parameters.command(key), insert],
            None => vec![insert],
        }
    }
}

/// As in Redis, a filter that has reached the limit refuses items even if it has room.
#[inline]
fn check_layers(layers: usize, cx: &dyn Context) -> Done {
    if layers >= cx.config().data.cf_max_expansions as usize && !cx.is_replayed() {
        return Err(TOO_MANY_LAYERS);
    }
    Ok(())
}
