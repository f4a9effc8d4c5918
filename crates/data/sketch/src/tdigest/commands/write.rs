//! The commands that change a t-digest.

use super::NO_KEY;
use crate::arguments::{done, exists};
use crate::tdigest::centroids::Centroid;
use crate::tdigest::{Overflow, TDigest};
use tessera_collections::{canonical_integer, parse_double};
use tessera_datatype::words::position;
use tessera_datatype::{Call, Done, Error};

const DEFAULT_COMPRESSION: u64 = 100;
/// The most values of one command that are parsed without an allocation.
const VALUES_ON_STACK: usize = 16;
const WRONG_KEYWORD: Error = Error::new("ERR T-Digest: wrong keyword");

impl From<Overflow> for Error {
    fn from(_: Overflow) -> Error {
        Error::new("ERR T-Digest: overflow detected")
    }
}

fn compression_of(text: &[u8]) -> Result<u64, Error> {
    match canonical_integer(text) {
        Some(number @ 1..) => Ok(number.cast_unsigned()),
        Some(_) => {
            Err(Error::new("ERR T-Digest: compression parameter needs to be a positive integer"))
        }
        None => Err(Error::new("ERR T-Digest: error parsing compression parameter")),
    }
}

pub(super) fn create(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    if args.len() != 2 && args.len() != 4 {
        return Err(Error::Arity);
    }
    if exists::<TDigest>(call, args[1])? {
        return Err(Error::new("ERR T-Digest: key already exists"));
    }
    let mut compression = DEFAULT_COMPRESSION;
    if let Some(text) = args.get(3) {
        position(&args[2..], "COMPRESSION").ok_or(WRONG_KEYWORD)?;
        compression = compression_of(text)?;
    }
    let digest = TDigest::new(compression).ok_or(Error::new("ERR T-Digest: allocation failed"))?;
    call.cx().check_growth(digest.full_bytes())?;
    call.create(args[1], digest)?;
    done(call.cx())
}

pub(super) fn reset(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let found = call.edit(args[1], |digest: &mut TDigest, cx| {
        *digest = TDigest::new(digest.compression).expect("the compression was accepted before");
        done(cx)
    });
    found?.ok_or(NO_KEY)
}

pub(super) fn add(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let texts = &args[2..];
    let mut few = [0.0; VALUES_ON_STACK];
    let mut many = Vec::new();
    let values = few.get_mut(..texts.len()).unwrap_or_else(|| {
        many.resize(texts.len(), 0.0);
        &mut many
    });
    if let Err(error) = parse_values(texts, values) {
        return Err(if exists::<TDigest>(call, args[1])? { error } else { NO_KEY });
    }
    let found = call.edit(args[1], |digest: &mut TDigest, cx| {
        digest.check_room(values.len() as u64)?;
        values.iter().for_each(|&mean| digest.add(Centroid { mean, weight: 1 }));
        done(cx)
    });
    found?.ok_or(NO_KEY)
}

fn parse_values(texts: &[&[u8]], values: &mut [f64]) -> Done {
    for (text, value) in texts.iter().zip(values) {
        *value =
            parse_double(text).ok_or(Error::new("ERR T-Digest: error parsing val parameter"))?;
        if value.is_infinite() {
            return Err(Error::new("ERR T-Digest: val parameter needs to be a finite number"));
        }
    }
    Ok(())
}

/// The arguments of TDIGEST.MERGE behind the destination.
struct Merge<'a> {
    sources: &'a [&'a [u8]],
    compression: Option<u64>,
    /// Whether the destination's observations are dropped.
    overrides: bool,
}

impl<'a> Merge<'a> {
    fn parse(count: &[u8], rest: &'a [&'a [u8]]) -> Result<Merge<'a>, Error> {
        let count = match canonical_integer(count) {
            Some(count @ 1..) => count as usize,
            Some(_) => {
                return Err(Error::new("ERR T-Digest: numkeys needs to be a positive integer"));
            }
            None => return Err(Error::new("ERR T-Digest: error parsing numkeys")),
        };
        let (sources, options) = rest.split_at_checked(count).ok_or(Error::Arity)?;
        let compression = match position(options, "COMPRESSION") {
            Some(at) => Some(compression_of(options.get(at + 1).ok_or(Error::Arity)?)?),
            None => None,
        };
        let overrides = position(options, "OVERRIDE").is_some();
        // As in Redis, other words are ignored next to a known option.
        if !options.is_empty() && compression.is_none() && !overrides {
            return Err(WRONG_KEYWORD);
        }
        Ok(Merge { sources, compression, overrides })
    }
}

pub(super) fn merge(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let key = args[1];
    let old = compression_at(call, key)?;
    let Merge { sources, compression, overrides } = Merge::parse(args[2], &args[3..])?;
    let mut highest = 0;
    for source in sources {
        highest = highest.max(compression_at(call, source)?.ok_or(NO_KEY)?);
    }
    let kept = if overrides { None } else { old };
    let mut merged = TDigest::new(compression.or(kept).unwrap_or(highest))
        .ok_or(Error::new("ERR T-Digest: allocation of destination digest failed"))?;
    call.cx().check_growth(merged.full_bytes())?;
    for source in kept.and(Some(&key)).into_iter().chain(sources) {
        call.peek(source, |digest: &TDigest, _| Ok(merged.absorb(digest)?))?;
    }
    if old.is_some() {
        call.edit(key, |digest: &mut TDigest, _| {
            *digest = merged;
            Ok(())
        })?;
        call.persist(key);
    } else {
        call.create(key, merged)?;
    }
    done(call.cx())
}

fn compression_at(call: &mut Call<'_>, key: &[u8]) -> Result<Option<u64>, Error> {
    call.peek(key, |digest: &TDigest, _| Ok(digest.compression))
}
