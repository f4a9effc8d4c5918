//! The text that Prometheus reads: its exposition format, version 0.0.4.
//!
//! A family is a name, what it says, and its values, which differ in their labels.
//! `prometheus-client` is not used: it writes OpenMetrics, whose counters all end in `_total`,
//! which not all names that users of redis_exporter know do.

use super::MetricKind;
use std::fmt::{Display, Write};

/// A text for Prometheus, family by family.
#[derive(Debug, Default)]
pub struct Exposition(String);

/// How the values of a family belong together.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Shape {
    /// Each is a number of its own.
    Single(MetricKind),
    /// They are percentiles, their sum and their number.
    Summary,
    /// They are counts up to bounds, their sum and their number.
    Histogram,
}

impl Shape {
    fn word(self) -> &'static str {
        match self {
            Shape::Single(MetricKind::Counter) => "counter",
            Shape::Single(MetricKind::Gauge) => "gauge",
            Shape::Summary => "summary",
            Shape::Histogram => "histogram",
        }
    }
}

/// Names and values of labels.
pub(crate) type Labels<'a> = &'a [(&'a str, &'a str)];

/// A family that is being written.
pub(crate) struct Family<'e> {
    text: &'e mut String,
    name: String,
}

impl Exposition {
    /// The whole text.
    pub fn into_text(self) -> String {
        self.0
    }

    /// Adds a family of one value without labels.
    pub fn single(&mut self, name: &str, kind: MetricKind, doc: &str, value: impl Display) {
        self.family(name, Shape::Single(kind), doc).value(&[], value);
    }

    /// Begins a family.
    pub(crate) fn family(&mut self, name: &str, shape: Shape, doc: &str) -> Family<'_> {
        self.line(format_args!("# HELP {name} {doc}"));
        self.line(format_args!("# TYPE {name} {}", shape.word()));
        Family { text: &mut self.0, name: name.to_owned() }
    }

    fn line(&mut self, line: std::fmt::Arguments<'_>) {
        writeln!(self.0, "{line}").expect("a string takes all");
    }
}

impl Family<'_> {
    /// Adds a value.
    pub(crate) fn value(&mut self, labels: Labels<'_>, value: impl Display) {
        self.part("", labels, value);
    }

    /// Adds a value whose name ends in this, such as `_sum`.
    pub(crate) fn part(&mut self, end: &str, labels: Labels<'_>, value: impl Display) {
        let text = &mut *self.text;
        text.push_str(&self.name);
        text.push_str(end);
        for (at, (name, value)) in labels.iter().enumerate() {
            text.push(if at == 0 { '{' } else { ',' });
            text.push_str(name);
            text.push_str("=\"");
            value.chars().for_each(|letter| match letter {
                '\\' => text.push_str("\\\\"),
                '"' => text.push_str("\\\""),
                '\n' => text.push_str("\\n"),
                other => text.push(other),
            });
            text.push('"');
        }
        if !labels.is_empty() {
            text.push('}');
        }
        writeln!(text, " {value}").expect("a string takes all");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn families_have_a_head_and_their_values() {
        let mut all = Exposition::default();
        all.single("a_total", MetricKind::Counter, "How many.", 7);
        let mut family = all.family("b", Shape::Single(MetricKind::Gauge), "How much.");
        family.value(&[("x", "1"), ("y", "a \"b\"\\\n")], 0.25);
        family.part("_sum", &[], -1);
        assert_eq!(
            all.into_text(),
            "# HELP a_total How many.\n# TYPE a_total counter\na_total 7\n\
             # HELP b How much.\n# TYPE b gauge\nb{x=\"1\",y=\"a \\\"b\\\"\\\\\\n\"} 0.25\nb_sum -1\n"
        );
    }
}
