//! The text of FT.EXPLAIN, in Redis' format.

use super::pattern::Shape;
use super::{Clause, Near, Node, Pattern, Probe, Query};
use crate::Definition;
use crate::definition::TextFields;
use crate::entry::{is_stem, text_of};
use std::borrow::Cow;

/// Deeper clauses are indented no further, or spaces could take hundreds of megabytes.
const INDENTS_MAX: usize = 32;

struct Explainer<'a> {
    query: &'a Query,
    definition: &'a Definition,
    out: String,
}

impl Query {
    /// Its tree, with one clause on each line.
    pub fn explain(&self, definition: &Definition) -> Vec<u8> {
        let mut explainer = Explainer { query: self, definition, out: String::new() };
        match &self.knn {
            Some(probe) => explainer.knn(probe),
            None => explainer.node(&self.root, 0),
        }
        explainer.out.into_bytes()
    }
}

fn lossy(bytes: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(bytes)
}

fn pattern_text(pattern: &Pattern) -> String {
    let text = lossy(&pattern.text);
    match pattern.shape {
        Shape::Prefix => format!("PREFIX{{{text}*}}"),
        Shape::Suffix => format!("SUFFIX{{*{text}}}"),
        Shape::Infix => format!("INFIX{{*{text}*}}"),
        Shape::TooShort => "<empty>".to_owned(),
        Shape::Wildcard => format!("WILDCARD{{{text}}}"),
        Shape::Fuzzy(_) => format!("FUZZY{{{text}}}"),
    }
}

impl<'a> Explainer<'a> {
    fn name(&self, field: usize) -> Cow<'a, str> {
        lossy(&self.definition.fields[field].name)
    }

    fn term(&self, term: usize) -> Cow<'a, str> {
        match text_of(&self.query.terms[term]) {
            b"" => "\"\"".into(),
            text => lossy(text),
        }
    }

    /// Starts a line.
    fn indented(&mut self, depth: usize, text: &str) {
        self.out += &"  ".repeat(depth.min(INDENTS_MAX));
        self.out += text;
    }

    fn knn(&mut self, probe: &Probe) {
        self.out += "VECTOR {";
        if !matches!(self.query.root.clause, Clause::Everything) {
            self.out += "\n";
            self.node(&self.query.root, 1);
            self.out += "} => {";
        }
        self.out += &self.probe(probe);
        self.out += "}\n";
    }

    fn probe(&self, probe: &Probe) -> String {
        let mut text = match probe.near {
            Near::Count { k, .. } => format!("K={k} nearest vectors to"),
            Near::Radius { radius, .. } => {
                format!("Vectors that are within {radius} distance radius from")
            }
        };
        let parameter = lossy(&probe.parameter);
        let field = self.name(probe.field);
        text += &format!(" `${parameter}` in vector index associated with field @{field}");
        for (name, value) in &probe.attributes {
            text += &format!(", {name} = {}", lossy(value));
        }
        if let Some(at) = probe.position {
            text += &format!(", yields distance as `{}`", lossy(&self.query.distance_names[at]));
        }
        text
    }

    fn modifier(&self, fields: TextFields) -> String {
        let all = self.definition.text_fields().enumerate();
        let chosen = all.filter(|(at, _)| fields >> at & 1 == 1);
        // Long names are cut, since they are repeated for every word.
        let names: Vec<_> =
            chosen.map(|(_, it)| lossy(&it.name[..it.name.len().min(64)])).collect();
        match names.len() {
            _ if fields == TextFields::MAX => String::new(),
            0 => "@NULL:".to_owned(),
            9.. => format!("@{}|...:", names[..8].join("|")),
            _ => format!("@{}:", names.join("|")),
        }
    }

    fn node(&mut self, node: &Node, depth: usize) {
        let head = self.modifier(node.fields) + &self.head(&node.clause);
        self.indented(depth, &head);
        if let Clause::Tags { terms, patterns, .. } = &node.clause {
            let mut in_order = terms.clone();
            in_order.sort();
            let tags = in_order.into_iter().map(|term| self.term(term).into_owned());
            for line in tags.chain(patterns.iter().map(pattern_text)).collect::<Vec<_>>() {
                self.indented(depth + 1, &(line + "\n"));
            }
        }
        node.children().iter().for_each(|child| self.node(child, depth + 1));
        if !node.children().is_empty() || matches!(node.clause, Clause::Tags { .. }) {
            self.indented(depth, "}");
        }
        self.attributes(node);
        self.out += "\n";
    }

    fn head(&self, clause: &Clause) -> String {
        match *clause {
            Clause::Nothing => "<empty>".to_owned(),
            Clause::Everything => "<WILDCARD>".to_owned(),
            Clause::Word { term, is_expanded } => {
                let mark = if is_stem(&self.query.terms[term]) { "+" } else { "" };
                format!("{mark}{}{}", self.term(term), if is_expanded { "(expanded)" } else { "" })
            }
            Clause::Pattern(ref pattern) => pattern_text(pattern),
            Clause::Tags { field, .. } => format!("TAG:@{} {{\n", self.name(field)),
            Clause::Missing { field, .. } => format!("ISMISSING{{{}}}", self.name(field)),
            Clause::Range { field, min, max, is_exclusive } => {
                let (min, low) = if is_exclusive[0] { (min.next_down(), "<") } else { (min, "<=") };
                let (max, high) = if is_exclusive[1] { (max.next_up(), "<") } else { (max, "<=") };
                format!(
                    "NUMERIC {{{:.6} {low} @{} {high} {:.6}}}",
                    min + 0.0,
                    self.name(field),
                    max + 0.0
                )
            }
            Clause::Circle { field, ref circle } => format!(
                "GEO {}:{{{:.6},{:.6} --> {:.6} {}}}",
                self.name(field),
                circle.center.longitude,
                circle.center.latitude,
                circle.radius,
                circle.unit
            ),
            Clause::Within(at) => format!("VECTOR {{{}}}", self.probe(&self.query.ranges[at])),
            Clause::Keys(ref keys) => {
                format!("IDS {{{}}}", keys.iter().map(|key| lossy(key) + ",").collect::<String>())
            }
            Clause::Forms(_) | Clause::Or(_) => "UNION {\n".to_owned(),
            Clause::And(_) => "INTERSECT {\n".to_owned(),
            Clause::Phrase(_) => "EXACT {\n".to_owned(),
            Clause::Not(_) => "NOT{\n".to_owned(),
            Clause::Optional(_) => "OPTIONAL{\n".to_owned(),
        }
    }

    fn attributes(&mut self, node: &Node) {
        if !node.has_attributes() {
            return;
        }
        self.out += " => {";
        if node.weight != 1.0 {
            self.out += &format!(" $weight: {};", node.weight);
        }
        if let Some(slop) = node.slop {
            self.out += &format!(" $slop: {slop};");
        }
        if node.slop.is_some() || node.in_order.is_some() {
            self.out += &format!(" $inorder: {};", node.in_order == Some(true));
        }
        self.out += " }";
    }
}
