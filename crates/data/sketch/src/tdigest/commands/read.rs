//! The commands that read a t-digest.

use super::NO_KEY;
use crate::TDigest;
use crate::arguments::reply_info;
use crate::tdigest::summary::Summary;
use tessera_collections::{canonical_integer, parse_double};
use tessera_datatype::{Call, Context, Done, Error};

/// The rank of any value in an empty digest.
const NO_RANK: f64 = -2.0;

/// Replies to one argument. The summary is `None` if the digest is empty.
type Answer = fn(Option<&Summary>, &[u8], &mut dyn Context) -> Done;

fn answer_each(call: &mut Call<'_>, args: &[&[u8]], answer: Answer) -> Done {
    let found = call.read(args[1], |digest: &TDigest, cx| {
        let summary = digest.summary();
        cx.reply().array(args.len() - 2);
        args[2..].iter().try_for_each(|text| answer(summary, text, cx))
    });
    found?.ok_or(NO_KEY)
}

/// Replies with NaN if there is no estimate.
#[allow(clippy::unnecessary_wraps, reason = "handlers end with it")]
fn reply_estimate(cx: &mut dyn Context, estimate: Option<f64>) -> Done {
    match estimate {
        Some(number) if !number.is_nan() => cx.reply_double(number),
        _ => cx.reply().double_text("nan"),
    }
    Ok(())
}

fn number(text: &[u8], name: &str) -> Result<f64, Error> {
    parse_double(text).ok_or_else(|| format!("ERR T-Digest: error parsing {name}").into())
}

fn is_fraction(number: f64) -> bool {
    (0.0..=1.0).contains(&number)
}

pub(super) fn min(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let found = call.read(args[1], |digest: &TDigest, _| Ok(digest.centroids.iter().next()));
    let first = found?.ok_or(NO_KEY)?;
    reply_estimate(call.cx(), first.map(|it| it.mean))
}

pub(super) fn max(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let max =
        call.read(args[1], |digest: &TDigest, _| Ok(digest.centroids.max()))?.ok_or(NO_KEY)?;
    reply_estimate(call.cx(), max)
}

pub(super) fn quantile(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    answer_each(call, args, |summary, text, cx| {
        let fraction = number(text, "quantile")?;
        if !is_fraction(fraction) {
            return Err(Error::new("ERR T-Digest: quantile should be in [0,1]"));
        }
        reply_estimate(cx, summary.map(|it| it.quantile(fraction)))
    })
}

pub(super) fn cdf(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    answer_each(call, args, |summary, text, cx| {
        let value = number(text, "cdf")?;
        reply_estimate(cx, summary.map(|it| it.cdf(value)))
    })
}

pub(super) fn rank(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    answer_each(call, args, |summary, text, cx| {
        let value = number(text, "value")?;
        let rank = match summary {
            None => NO_RANK,
            Some(summary) if value < summary.min() => -1.0,
            Some(summary) => {
                // Halves are rounded down, so the smallest observation has rank 0.
                let rank = summary.cdf(value) * summary.total();
                if rank.fract() > 0.5 { rank.ceil() } else { rank.floor() }
            }
        };
        cx.reply().integer(rank as i64);
        Ok(())
    })
}

pub(super) fn revrank(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    answer_each(call, args, |summary, text, cx| {
        let value = number(text, "value")?;
        let rank = match summary {
            None => NO_RANK,
            Some(summary) if value > summary.max() => -1.0,
            Some(summary) => summary.total() - (summary.cdf(value) * summary.total()).round(),
        };
        cx.reply().integer(rank as i64);
        Ok(())
    })
}

fn rank_of(text: &[u8]) -> Result<f64, Error> {
    match canonical_integer(text) {
        Some(rank @ 0..) => Ok(rank as f64),
        Some(_) => Err(Error::new("ERR T-Digest: rank needs to be non negative")),
        None => Err(Error::new("ERR T-Digest: error parsing rank")),
    }
}

pub(super) fn byrank(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    answer_each(call, args, |summary, text, cx| {
        let rank = rank_of(text)?;
        let value = summary.map(|summary| match summary.total() {
            total if rank >= total => f64::INFINITY,
            total => summary.quantile(rank / total),
        });
        reply_estimate(cx, value)
    })
}

pub(super) fn byrevrank(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    answer_each(call, args, |summary, text, cx| {
        let rank = rank_of(text)?;
        let value = summary.map(|summary| match summary.total() {
            _ if rank == 0.0 => summary.max(),
            total if rank >= total => f64::NEG_INFINITY,
            total => summary.quantile((total - rank - 1.0) / total),
        });
        reply_estimate(cx, value)
    })
}

pub(super) fn trimmed_mean(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let found = call.read(args[1], |digest: &TDigest, cx| {
        let low = number(args[2], "low_cut_percentile")?;
        let high = number(args[3], "high_cut_percentile")?;
        if !is_fraction(low) || !is_fraction(high) {
            return Err(Error::new(
                "ERR T-Digest: low_cut_percentile and high_cut_percentile should be in [0,1]",
            ));
        }
        if low >= high {
            return Err(Error::new(
                "ERR T-Digest: low_cut_percentile should be lower than high_cut_percentile",
            ));
        }
        reply_estimate(cx, digest.summary().map(|it| it.trimmed_mean(low, high)))
    });
    found?.ok_or(NO_KEY)
}

pub(super) fn info(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let found = call.read(args[1], |digest: &TDigest, cx| {
        let (merged, merged_weight) = digest.merged;
        let fields = [
            ("Compression", digest.compression),
            ("Capacity", digest.capacity() as u64),
            ("Merged nodes", merged as u64),
            ("Unmerged nodes", (digest.centroids.len() - merged) as u64),
            ("Merged weight", merged_weight),
            ("Unmerged weight", digest.centroids.weight() - merged_weight),
            ("Observations", digest.centroids.weight()),
            ("Total compressions", digest.compressions),
            // The size that the digest has in Redis.
            ("Memory usage", 80 + digest.full_bytes() as u64),
        ];
        reply_info(cx.reply(), &fields);
        Ok(())
    });
    found?.ok_or(NO_KEY)
}
