//! Shows the events, questions and errors of operations at the command line.

use std::io;

use tessera_admin::ops::{Error, Event, Obstacle, Operator, Question, Risk};

use super::{Manager, Tone};
use crate::console::session::Failure;
use crate::console::stop::Stop;

impl Operator for Manager {
    fn report(&self, event: Event<'_>) {
        if let Event::Risk(loss @ Risk::Evicted { .. }) = &event {
            self.report.borrow_mut().note_problem(&loss.to_string());
        }
        match event {
            Event::Step(_) | Event::SavingNodes(_) => self.say(Tone::Step, &event.to_string()),
            Event::Ok(_) => self.say(Tone::Good, &event.to_string()),
            Event::Notice(_) | Event::Risk(_) => self.say(Tone::Warning, &event.to_string()),
            Event::Found(_) => self.say(Tone::Bad, &event.to_string()),
            Event::Maintenance(step) => self.print(format!("{step}\n")),
            Event::Detail(text) => self.print(text),
            Event::Aside(text) => {
                self.meter.end_line();
                eprintln!("{text}");
            }
            Event::Progress(progress) => self.meter.show(self, progress),
            Event::KeysMoved(count) => self.print(".".repeat(count)),
            Event::SlotsMoved(count) => self.print("#".repeat(count)),
            Event::Waiting => self.print("."),
            Event::Surplus(..) if !self.connecting.verbose => {}
            Event::Surplus(node, slots) => self.print(format!("{node} balance is {slots} slots\n")),
            Event::Losses(losses) => {
                losses.iter().for_each(|loss| self.print(format!("  {loss}\n")));
                self.report.borrow_mut().note("losses", losses.into());
            }
            Event::Saved(manifest, place, held) => {
                let mut json = manifest.to_json();
                json["place"] = place.into();
                json["writes_held_ms"] = (held.as_secs_f64() * 1000.0).into();
                self.report.borrow_mut().note("backup", json);
            }
        }
    }

    fn confirm(&self, question: Question) -> io::Result<bool> {
        let text = match question {
            Question::Apply => "Shall this be done?",
            Question::GiveUpNodes => "Are these nodes gone for good?",
            Question::CoverEmpty => "Fix these slots by covering with a random node?",
            Question::CoverWithHolder => "Fix these slots by covering with those nodes?",
            Question::CoverByMerging => "Fix these slots by moving keys into a single node?",
        };
        Manager::confirm(self, text, !matches!(question, Question::Apply | Question::GiveUpNodes))
    }

    fn is_stop_wanted(&self) -> bool {
        self.stop.borrow().as_ref().is_some_and(Stop::is_wanted)
    }

    fn defer_stops(&self) -> io::Result<()> {
        self.stop.replace(Some(Stop::at_interrupt()?));
        Ok(())
    }

    fn defer_termination(&self) -> io::Result<()> {
        self.stop.replace(Some(Stop::at_termination()?));
        Ok(())
    }
}

/// Each error gets the mark and the stream that it has in redis-cli.
impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        match error {
            Error::Link(error) => error.into(),
            Error::Declined | Error::Unhealthy => Failure::Silent,
            Error::Blocked(obstacle) => Failure::Blocked(format!("{}{obstacle}", mark(&obstacle))),
            Error::Io(_)
            | Error::Login(_)
            | Error::Stopped
            | Error::UnknownHost { .. }
            | Error::InvalidAddress { .. }
            | Error::Unwritten { .. } => Failure::Said(error.to_string()),
            error => Failure::Said(format!("[ERR] {error}")),
        }
    }
}

fn mark(obstacle: &Obstacle) -> &'static str {
    match obstacle {
        Obstacle::NeedsFix
        | Obstacle::InvalidWeight { .. }
        | Obstacle::UnknownWeighted { .. }
        | Obstacle::NoWeights
        | Obstacle::Conflicts { .. } => "*** ",
        Obstacle::HasFunctions => ">>> ",
        Obstacle::NodesUnsaved { .. } => "",
        _ => "[ERR] ",
    }
}
