//! The arguments of FT.AGGREGATE.

use super::Plan;
use super::options::Options;
use crate::answer::{Command, CursorOptions, Layout};
use crate::args::Args;
use crate::pipeline::{Builder, Columns, Source};
use crate::{Error, Settings};
use std::sync::Arc;

/// The rows of a cursor's batch without COUNT, as in Redis.
const BATCH_DEFAULT: usize = 1000;
/// The options of FT.SEARCH's replies.
const OF_SEARCH: [&str; 6] =
    ["RETURN", "HIGHLIGHT", "SUMMARIZE", "NOCONTENT", "WITHSCORES", "WITHSORTKEYS"];

pub(super) fn parse<'a>(mut args: Args<'a>, options: &mut Options<'a>) -> Result<Plan, Error> {
    let text = args.text("the query")?;
    let settings = options.settings;
    let mut builder = Builder::default();
    let mut has_scores = false;
    let mut cursor = None;
    while args.peek().is_some() {
        if args.eat("ADDSCORES") {
            has_scores = true;
        } else if args.eat("WITHCURSOR") {
            cursor = Some(read_cursor(&mut args, settings)?);
        } else if !builder.read(&mut args, settings.aggregate_results_max)?
            && !options.read(&mut args)?
        {
            args.refuse(&OF_SEARCH).map_err(|it| Error::new(format!("{it} on FT.AGGREGATE")))?;
            return Err(args.unknown("<main>"));
        }
    }
    options.refuse_all_matches("FT.AGGREGATE")?;
    let mut selection = options.select(text)?;
    selection.has_scores = has_scores;

    let mut columns = Columns::new(Some(options.definition));
    for (position, name) in selection.query.distance_names().iter().enumerate() {
        columns.add_named(name, Source::Distance(position))?;
    }
    let score = has_scores.then(|| columns.add_named(b"__score", Source::Score)).transpose()?;
    let (pipeline, output) = builder.build(columns, score, &|_| None)?;
    let layout = Arc::new(Layout { command: Command::Aggregate(cursor), output });
    Ok(Plan { selection, hybrid: None, pipeline, layout })
}

fn read_cursor(args: &mut Args<'_>, settings: &Settings) -> Result<CursorOptions, Error> {
    let mut count = BATCH_DEFAULT;
    let mut idle_ms = settings.cursor_idle_ms;
    loop {
        if args.eat("COUNT") {
            count = args.at_least(1, "COUNT")?;
        } else if args.eat("MAXIDLE") {
            idle_ms = args.at_least(1, "MAXIDLE")?.min(settings.cursor_idle_ms);
        } else {
            let cursors_max = settings.cursors_max;
            return Ok(CursorOptions { count, idle_ms: idle_ms as u64, cursors_max });
        }
    }
}
