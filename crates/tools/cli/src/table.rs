//! Tables as text, in plain columns or in Markdown, and the numbers in their cells.

use std::fmt;

pub(crate) use tessera_admin::size::human;

/// A table in Markdown, aligned so that it also reads well in a terminal.
#[derive(Debug)]
pub struct Table {
    columns: usize,
    rows: Vec<Vec<String>>,
}

impl Table {
    /// An empty table with these headings.
    pub fn new(headings: &[&str]) -> Table {
        let headings: Vec<String> = headings.iter().map(|heading| (*heading).to_owned()).collect();
        Table { columns: headings.len(), rows: vec![headings] }
    }

    /// Adds a row, which must have a cell for each heading.
    pub fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        let cells: Vec<String> = cells.into_iter().collect();
        assert_eq!(cells.len(), self.columns, "a row has a cell for each heading");
        self.rows.push(cells);
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&render(&self.rows, Style::Markdown))
    }
}

/// Left-aligned columns, indented and separated by two spaces. The first row has the headings.
pub(crate) fn columns<const N: usize>(rows: &[[String; N]]) -> String {
    render(rows, Style::Plain)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Style {
    Plain,
    Markdown,
}

fn render(rows: &[impl AsRef<[String]>], style: Style) -> String {
    let mut widths = vec![0; rows.first().map_or(0, |row| row.as_ref().len())];
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row.as_ref()) {
            let own = if style == Style::Plain { cell.chars().count() } else { cell.len() };
            *width = own.max(*width);
        }
    }
    let mut text = String::new();
    for (at, row) in rows.iter().enumerate() {
        let cells = row.as_ref().iter().zip(&widths).map(|(cell, width)| match style {
            Style::Plain => format!("  {cell:<width$}"),
            Style::Markdown => format!("| {cell:>width$} "),
        });
        let line: String = cells.collect();
        match style {
            Style::Plain => text.extend([line.trim_end(), "\n"]),
            Style::Markdown => text.extend([&line, "|\n"]),
        }
        if at == 0 && style == Style::Markdown {
            text.extend(widths.iter().map(|width| format!("| {:->width$} ", ":")));
            text.push_str("|\n");
        }
    }
    text
}

/// A number in thousands.
pub fn thousands(number: f64) -> String {
    format!("{:.0}", number / 1000.0)
}

/// How many times the second the first is.
pub fn ratio(first: f64, second: f64) -> String {
    if second > 0.0 { format!("{:.2}x", first / second) } else { "-".to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_markdown() {
        let mut table = Table::new(&["test", "n"]);
        table.row(["SET".to_owned(), "1000".to_owned()]);
        assert_eq!(table.to_string(), "| test |    n |\n| ---: | ---: |\n|  SET | 1000 |\n");
        assert_eq!(ratio(3.0, 2.0), "1.50x");
        assert_eq!(ratio(3.0, 0.0), "-");
    }
}
