//! The links between sources and destinations: the commands that make them, and their use.

use super::{announce, required};
use crate::aggregate::Grid;
use crate::number::parse_time;
use crate::range::parse_aggregators;
use crate::rule::{Change, Rule};
use crate::series::Changes;
use crate::{Name, Series};
use tessera_datatype::words::after;
use tessera_datatype::{Call, Context, Done, Error, Intent};

/// The other ends of the links of a series.
pub(super) struct Links {
    pub(super) source: Option<Name>,
    pub(super) destinations: Vec<Name>,
}

impl Links {
    pub(super) fn of(series: &Series) -> Links {
        let destinations = series.rules.iter().map(|rule| rule.destination.clone()).collect();
        Links { source: series.source.clone(), destinations }
    }

    /// Reaches the other ends of the links of `key`, and keeps those that name `name` in turn.
    pub(super) fn live(
        self,
        call: &mut Call<'_>,
        key: &[u8],
        name: &[u8],
        intent: Intent,
    ) -> Result<Links, Error> {
        let mut agrees = |other: &[u8], test: &dyn Fn(&Series) -> bool| {
            if !call.reach(key, other)? {
                return Ok(false);
            }
            let test = |series: &Series, _: &mut dyn Context| Ok(test(series));
            let found = match intent {
                Intent::Read => call.read(other, test),
                Intent::Write => call.peek(other, test),
            };
            Ok::<_, Error>(found == Ok(Some(true)))
        };
        let mut live = Links { source: None, destinations: Vec::new() };
        if let Some(source) = self.source
            && agrees(&source, &|series| series.rule_for(name).is_some())?
        {
            live.source = Some(source);
        }
        for destination in self.destinations {
            if agrees(&destination, &|series| series.has_source(name))? {
                live.destinations.push(destination);
            }
        }
        Ok(live)
    }
}

/// The live links of a key that must hold a series.
fn live_links(call: &mut Call<'_>, key: &[u8]) -> Result<Links, Error> {
    let links = required(call.peek(key, |series, _| Ok(Links::of(series))))?;
    links.live(call, key, key, Intent::Write)
}

/// Reaches the live destinations of a key. One that holds no series has none.
pub(super) fn reach_destinations(call: &mut Call<'_>, key: &[u8]) -> Result<Vec<Name>, Error> {
    let Ok(Some(links)) = call.peek(key, |series, _| Ok(Links::of(series))) else {
        return Ok(Vec::new());
    };
    Ok(Links { source: None, ..links }.live(call, key, key, Intent::Write)?.destinations)
}

/// Makes the changes of those destinations that are `live`.
pub(super) fn apply(call: &mut Call<'_>, live: &[Name], changes: Changes) {
    for (key, change) in changes.into_iter().filter(|(key, _)| live.contains(key)) {
        edit(call, &key, &mut |series| series.apply(change));
        if matches!(change, Change::Close(_)) {
            call.cx().notify("ts.add:dest", &key);
        }
    }
}

/// Changes a series that this command has seen.
fn edit(call: &mut Call<'_>, key: &[u8], edit: &mut dyn FnMut(&mut Series)) {
    let edited = call.edit(key, |series, _| {
        edit(series);
        Ok(())
    });
    debug_assert_eq!(edited, Ok(Some(())), "the key holds a series");
}

pub(super) fn createrule(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let [source, destination] = [args[1], args[2]];
    let rule = parse_rule(destination, &args[3..])?;
    if source == destination {
        return Err(Error::new("ERR TSDB: the source key and destination key should be different"));
    }
    if !call.reach(source, destination)? {
        return Err(Error::new(
            "ERR TSDB: the source and the destination must be in one slot; give both keys the \
             same hash tag",
        ));
    }
    let of_source = live_links(call, source)?;
    if of_source.source.is_some() {
        return Err(Error::new("ERR TSDB: the source key already has a source rule"));
    }
    let of_destination = live_links(call, destination)?;
    if !of_destination.destinations.is_empty() {
        return Err(Error::new("ERR TSDB: the destination key already has a dst rule"));
    }
    if of_destination.source.is_some() {
        return Err(Error::new("ERR TSDB: the destination key already has a src rule"));
    }
    edit(call, source, &mut |series| {
        series.source = None;
        series.rules.retain(|rule| of_source.destinations.contains(&rule.destination));
        series.rules.reserve_exact(1);
        series.rules.push(rule.clone());
    });
    edit(call, destination, &mut |series| {
        series.source = Some(source.into());
        series.rules = Vec::new();
    });
    announce(call.cx(), "ts.createrule:src", source);
    announce(call.cx(), "ts.createrule:dest", destination);
    call.cx().reply().ok();
    Ok(())
}

fn parse_rule(destination: &[u8], args: &[&[u8]]) -> Result<Rule, Error> {
    let values = after(args, "AGGREGATION").filter(|_| args.len() <= 4).ok_or(Error::Arity)?;
    let (aggregators, duration) = parse_aggregators(values)?;
    let alignment = match args.len() {
        4 => values.get(2).and_then(|text| parse_time(text)),
        _ => Some(0),
    };
    let alignment = alignment.ok_or(Error::new("ERR TSDB: Couldn't parse alignTimestamp"))?;
    let [aggregator] = aggregators[..] else {
        return Err(Error::new("ERR TSDB: CREATERULE requires exactly one aggregation type"));
    };
    Ok(Rule::new(destination, aggregator, Grid { duration, alignment }))
}

pub(super) fn deleterule(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let [source, destination] = [args[1], args[2]];
    if !live_links(call, source)?.destinations.iter().any(|name| **name == *destination) {
        return Err(Error::new("ERR TSDB: compaction rule does not exist"));
    }
    edit(call, source, &mut |series| series.rules.retain(|it| *it.destination != *destination));
    edit(call, destination, &mut |series| series.source = None);
    announce(call.cx(), "ts.deleterule:src", source);
    announce(call.cx(), "ts.deleterule:dest", destination);
    call.cx().reply().ok();
    Ok(())
}

/// Tells a series and the other ends of its links that RENAME has moved it from `old` to `new`.
///
/// Links that are not live are dropped, and so are those that would now cross slots. A key of
/// another type is left alone.
///
/// # Errors
/// If a linked key is busy, which it is not once the caller has reached it.
pub fn renamed(call: &mut Call<'_>, old: &[u8], new: &[u8]) -> Done {
    let Ok(Some(links)) = call.peek(new, |series, _| Ok(Links::of(series))) else { return Ok(()) };
    let live = links.live(call, new, old, Intent::Write)?;
    if let Some(source) = &live.source {
        edit(call, source, &mut |series| {
            // A rule for the key that has been overwritten would become live again.
            series.rules.retain(|rule| *rule.destination != *new || old == new);
            let rules = series.rules.iter_mut().filter(|rule| *rule.destination == *old);
            rules.for_each(|rule| rule.destination = new.into());
        });
    }
    for destination in &live.destinations {
        edit(call, destination, &mut |series| series.source = Some(new.into()));
    }
    edit(call, new, &mut |series| {
        series.rename(new);
        series.source.clone_from(&live.source);
        series.rules.retain(|rule| live.destinations.contains(&rule.destination));
    });
    Ok(())
}
