//! Draws what is to be shown: a function of that alone.

use std::time::Duration;

use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Style, Stylize as _};
use ratatui::text::Line;
use ratatui::widgets::Paragraph;
use tessera_admin::watch::{Hot, Moving, WatchView};

use super::super::status::{self, durable_rows, picture, rows};
use crate::table::columns;

/// How many lines slots on their way have at most.
const MOVING: usize = 5;

/// How many shards have a line about durable writes at most.
const DURABLE: usize = 6;

/// How many events are shown if there is room.
const EVENTS: usize = 8;

/// Draws the view. `top`: how many nodes are scrolled over. Gives how many that may be.
pub(super) fn draw(frame: &mut Frame<'_>, view: &WatchView, top: usize) -> usize {
    let nodes = nodes(view);
    let parts = [autopilot(view), durable(view), moving(view), hot(view), events(view)];
    let heights = parts.iter().map(|lines| Constraint::Length(lines.len() as u16));
    let table = Constraint::Min(4);
    let constraints = [Constraint::Length(3), table].into_iter().chain(heights);
    let areas = Layout::vertical(constraints).split(frame.area());
    frame.render_widget(Paragraph::new(head(view)), areas[0]);
    let hidden = draw_nodes(frame, areas[1], nodes, top);
    for (lines, area) in parts.into_iter().zip(&areas[2..]) {
        frame.render_widget(Paragraph::new(lines), *area);
    }
    hidden
}

/// The whole cluster in two lines.
fn head(view: &WatchView) -> Vec<Line<'static>> {
    let survey = &view.survey;
    let shards = survey.shards().iter().filter(|(primary, _)| !primary.slots.is_empty()).count();
    let (nodes, down) = (survey.nodes.len(), view.down.len());
    let rate: i64 = survey.nodes.iter().map(|node| node.rate).sum();
    let keys: i64 =
        survey.nodes.iter().filter(|node| node.replica_of.is_none()).map(|node| node.keys).sum();
    let health = match down {
        0 => format!("all {nodes} nodes answer").green(),
        down => format!("{down} of {nodes} nodes do not answer").red(),
    };
    let figures = format!("  {shards} shards, {keys} keys, {rate} ops/s, ").into();
    let keys = "  (q ends, arrows scroll)".dim();
    vec![Line::from(vec![figures, health, keys]), Line::from(picture(survey).trim_end().to_owned())]
}

/// A line for each node, behind one with the titles.
fn nodes(view: &WatchView) -> Vec<Line<'static>> {
    let state = |id: &String| view.down.get(id).copied().unwrap_or("ok");
    let text = columns(&rows(&view.survey, "state", |node| state(&node.id).to_owned()));
    let style = |line: &str| match line {
        line if line.ends_with("failed") || line.ends_with("no answer") => Style::new().red(),
        line if line.ends_with("state") => Style::new().bold(),
        _ => Style::new(),
    };
    text.lines().map(|line| Line::styled(line.to_owned(), style(line))).collect()
}

fn draw_nodes(
    frame: &mut Frame<'_>,
    area: Rect,
    mut nodes: Vec<Line<'static>>,
    top: usize,
) -> usize {
    // The titles stay. One line is left free below.
    let room = usize::from(area.height).saturating_sub(2);
    let hidden = (nodes.len() - 1).saturating_sub(room);
    nodes.drain(1..1 + top.min(hidden));
    nodes.truncate(1 + room);
    frame.render_widget(Paragraph::new(nodes), area);
    hidden
}

/// Lines with a title, and an empty one behind them.
fn part(title: String, lines: Vec<String>) -> Vec<Line<'static>> {
    let mut all = vec![Line::from(title.bold())];
    all.extend(lines.into_iter().map(Line::from));
    all.push(Line::default());
    all
}

fn autopilot(view: &WatchView) -> Vec<Line<'static>> {
    status::autopilot(&view.survey).map_or(Vec::new(), |[state, goal]| part(state, vec![goal]))
}

/// Where not all shards have room, those that are not durable or hold most replies are shown.
fn durable(view: &WatchView) -> Vec<Line<'static>> {
    if !view.survey.is_durable() {
        return Vec::new();
    }
    let mut rows = durable_rows(&view.survey, |node| !view.down.contains_key(&node.id));
    let hidden = rows.len().saturating_sub(1 + DURABLE);
    if hidden > 0 {
        rows[1..].sort_by_key(|[_, durable, _, _, held, ..]| {
            (durable == "yes", std::cmp::Reverse(held.parse::<u64>().ok()))
        });
        rows.truncate(1 + DURABLE);
    }
    let mut lines: Vec<String> = columns(&rows).lines().map(str::to_owned).collect();
    lines.extend((hidden > 0).then(|| format!("  and {hidden} more")));
    part(lines.remove(0), lines)
}

fn moving(view: &WatchView) -> Vec<Line<'static>> {
    if view.moving.is_empty() {
        return Vec::new();
    }
    let line = |one: &Moving| format!("  {} -> {}, {}: {}", one.from, one.to, one.state, one.slots);
    let lines = view.moving.iter().take(MOVING).map(line).collect();
    part("  slots on their way".to_owned(), lines)
}

fn hot(view: &WatchView) -> Vec<Line<'static>> {
    match &view.hot {
        None => {
            let how = "  hot slots: CONFIG SET cluster-slot-stats-enabled yes shows them";
            vec![Line::from(how.dim()), Line::default()]
        }
        Some(hot) if hot.is_empty() => Vec::new(),
        Some(hot) => {
            let line = |one: &Hot| {
                let (slot, place) = (one.slot, &one.place);
                let (share, processor) = (one.share, one.processor);
                format!(
                    "  {slot:>5} at {place}: {share:.0} % of all, {processor:.1} % of a processor"
                )
            };
            part(
                "  hot slots, by the time that their commands take".to_owned(),
                hot.iter().map(line).collect(),
            )
        }
    }
}

fn events(view: &WatchView) -> Vec<Line<'static>> {
    let line = |(ago, event): &(Duration, String)| format!("  {:>9}  {event}", since(*ago));
    let lines: Vec<String> = match view.events.is_empty() {
        true => vec!["  nothing since you watch".to_owned()],
        false => view.events.iter().take(EVENTS).map(line).collect(),
    };
    part("  events".to_owned(), lines)
}

fn since(ago: Duration) -> String {
    match ago.as_secs() {
        seconds @ 0..100 => format!("{seconds} s ago"),
        seconds @ 100..6000 => format!("{} min ago", seconds / 60),
        seconds => format!("{} h ago", seconds / 3600),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use ratatui::Terminal;
    use ratatui::backend::TestBackend;
    use tessera_admin::autopilot::Autopilot;
    use tessera_admin::durability::Durability;
    use tessera_admin::survey::{NodeStatus, Survey};
    use tessera_slot::{Slot, SlotSet};

    use super::*;

    /// Three shards of two nodes, `a` to `f`; the last three are the replicas.
    fn status() -> Vec<NodeStatus> {
        let node = |at: usize| {
            let id = |at: usize| char::from(b'a' + at as u8).to_string();
            let slots =
                |third: usize| Slot::all().skip(third * 5461).take(5461 + third / 2).collect();
            NodeStatus {
                id: id(at),
                place: format!("10.0.0.{}:7000", at + 1),
                host: format!("10.0.0.{}", at + 1),
                replica_of: (at > 2).then(|| id(at - 3)),
                slots: if at > 2 { SlotSet::EMPTY } else { slots(at) },
                keys: 100,
                memory: 3 << 20,
                rate: 7,
                is_linked: true,
                ..NodeStatus::default()
            }
        };
        (0..6).map(node).collect()
    }

    /// The lines on a screen of this size, and the number of hidden nodes.
    fn shown(view: &WatchView, (width, height): (u16, u16), top: usize) -> (Vec<String>, usize) {
        let mut terminal = Terminal::new(TestBackend::new(width, height)).expect("a screen");
        let mut hidden = 0;
        terminal.draw(|frame| hidden = draw(frame, view, top)).expect("it can be drawn on");
        let buffer = terminal.backend().buffer();
        let cells = buffer.content().chunks(width.into());
        let line = |cells: &[ratatui::buffer::Cell]| -> String {
            cells
                .iter()
                .map(ratatui::buffer::Cell::symbol)
                .collect::<String>()
                .trim_end()
                .to_owned()
        };
        (cells.map(line).collect(), hidden)
    }

    fn view() -> WatchView {
        let place = |number: u8| format!("10.0.0.{number}:7000");
        let (from, to) = (place(2), place(3));
        WatchView {
            survey: Survey::of(status(), Vec::new(), true),
            down: BTreeMap::from([("f".to_owned(), "failed")]),
            moving: vec![Moving {
                slots: "5461-5500".into(),
                from,
                to,
                state: "snapshotting".into(),
            }],
            hot: Some(vec![Hot {
                slot: Slot::from_low_bits(7),
                place: place(1),
                share: 9.0,
                processor: 12.3,
            }]),
            events: vec![(Duration::from_secs(130), "node x is down".to_owned())],
        }
    }

    #[test]
    fn everything_has_its_place() {
        let (lines, hidden) = shown(&view(), (100, 24), 0);
        let (ones, twos, threes) = ("1".repeat(21), "2".repeat(22), "3".repeat(21));
        let picture = format!("  slots  0 [{ones}{twos}{threes}] 16383");
        assert_eq!(hidden, 0);
        assert_eq!(
            lines,
            [
                "  3 shards, 300 keys, 42 ops/s, 1 of 6 nodes do not answer  (q ends, arrows scroll)",
                &picture,
                "",
                "  shard  node           role     slots  keys  data     working  ops/s  lag  state",
                "  1      10.0.0.1:7000  primary  5461   100   3.0 MiB  0 B      7           ok",
                "         10.0.0.4:7000  replica         100   3.0 MiB  0 B      7      0 B  ok",
                "  2      10.0.0.2:7000  primary  5461   100   3.0 MiB  0 B      7           ok",
                "         10.0.0.5:7000  replica         100   3.0 MiB  0 B      7      0 B  ok",
                "  3      10.0.0.3:7000  primary  5462   100   3.0 MiB  0 B      7           ok",
                "         10.0.0.6:7000  replica         100   3.0 MiB  0 B      7      0 B  failed",
                "",
                "",
                "",
                "",
                "",
                "  slots on their way",
                "  10.0.0.2:7000 -> 10.0.0.3:7000, snapshotting: 5461-5500",
                "",
                "  hot slots, by the time that their commands take",
                "      7 at 10.0.0.1:7000: 9 % of all, 12.3 % of a processor",
                "",
                "  events",
                "  2 min ago  node x is down",
                "",
            ]
        );
    }

    #[test]
    fn durable_writes_have_a_line_for_each_shard() {
        let mut view = view();
        let report = Durability {
            holds: true,
            state: "leading".to_owned(),
            term: 2,
            members: vec!["d".to_owned(), "a".to_owned()],
            commit_offset: 5000,
            held_replies: 3,
            commit_latency: 120,
            ..Durability::default()
        };
        view.survey.nodes[0].durability = Some(report.clone());
        view.survey.nodes[2].durability = Some(report);
        view.down.insert("b".to_owned(), "failed");
        let (lines, _) = shown(&view, (100, 25), 0);
        assert_eq!(
            lines[11..15],
            [
                "  shard  durable  term  committed  held  latency  in sync",
                "  1      yes      2     5000       3     0.12 ms  10.0.0.1:7000, 10.0.0.4:7000",
                "  2      unknown",
                "  3      off",
            ]
        );
    }

    #[test]
    fn autopilot_shows_its_state_and_its_goal() {
        let mut view = view();
        view.survey.nodes[0].autopilot = Some(Autopilot {
            text: "Why.".to_owned(),
            shards: 3,
            draining: vec!["b".to_owned()],
            ..Autopilot::default()
        });
        let (lines, _) = shown(&view, (100, 23), 0);
        assert_eq!(lines[11], "  autopilot  idle: Why");
        assert!(lines[12].ends_with("0 spare(s); draining 10.0.0.2:7000"), "{lines:?}");
    }

    #[test]
    fn nodes_that_have_no_room_are_scrolled_to() {
        let (lines, hidden) = shown(&view(), (100, 16), 0);
        assert_eq!(hidden, 4);
        assert!(lines[3].starts_with("  shard") && lines[4].contains("10.0.0.1:7000"), "{lines:?}");
        let (lines, _) = shown(&view(), (100, 16), 99);
        assert!(lines[3].starts_with("  shard") && lines[5].contains("10.0.0.6:7000"), "{lines:?}");
        // The smallest screens do no harm.
        assert_eq!(shown(&view(), (3, 1), 0).0.len(), 1);
    }
}
