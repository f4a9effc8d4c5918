//! A bar chart of ratios, as SVG.

use std::fmt::Write;

/// Pixels: the names, the bars, and the height of a bar.
const NAMES: f64 = 290.0;
const BARS: f64 = 440.0;
const BAR: f64 = 10.0;
const COLOURS: [&str; 3] = ["#2563eb", "#d97706", "#059669"];

/// A case, with a ratio for each peer.
pub(crate) struct Row {
    pub(crate) name: String,
    pub(crate) ratios: Vec<f64>,
}

/// The chart. Bars begin at 1, so those of lost cases point to the left.
pub(crate) fn svg(peers: &[&str], rows: &[Row]) -> String {
    let largest = rows.iter().flat_map(|row| &row.ratios).fold(2.0, |a: f64, b| a.max(*b)).ceil();
    let x = |ratio: f64| NAMES + BARS * ratio / largest;
    let (top, step) = (66.0, BAR * peers.len() as f64 + 7.0);
    let (width, bottom) = (NAMES + BARS + 50.0, top + step * rows.len() as f64);
    let mut svg = format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{width}' height='{}' \
         font-family='sans-serif' font-size='12'>\n<rect width='100%' height='100%' fill='#fff'/>\n",
        bottom + 10.0
    );
    let title = "Commands per CPU second: Tessera's ratio to each peer";
    text(&mut svg, (10.0, 20.0), "font-weight='bold'", title);
    for (at, (peer, colour)) in peers.iter().zip(COLOURS.iter().cycle()).enumerate() {
        let left = 10.0 + 160.0 * at as f64;
        bar(&mut svg, (left, left + BAR), 30.0, colour);
        text(&mut svg, (left + 16.0, 39.0), "", peer);
    }
    for mark in 0..=largest as u32 {
        let (at, colour) = (x(mark.into()), if mark == 1 { "#111" } else { "#ddd" });
        let _ = writeln!(svg, "<path d='M{at:.1} {} V{bottom}' stroke='{colour}'/>", top - 4.0);
        text(&mut svg, (at, top - 8.0), "text-anchor='middle'", &format!("{mark}x"));
    }
    for (line, row) in rows.iter().enumerate() {
        let y = top + step * line as f64;
        text(&mut svg, (NAMES - 8.0, y + step / 2.0), "text-anchor='end'", &row.name);
        for (at, (&ratio, colour)) in row.ratios.iter().zip(COLOURS.iter().cycle()).enumerate() {
            let (y, right) = (y + BAR * at as f64, x(ratio.max(1.0)));
            bar(&mut svg, (x(ratio.min(1.0)), right), y, colour);
            text(&mut svg, (right + 4.0, y + BAR - 2.0), "font-size='10'", &format!("{ratio:.2}"));
        }
    }
    svg + "</svg>\n"
}

fn bar(svg: &mut String, (left, right): (f64, f64), y: f64, colour: &str) {
    let (width, height) = (right - left, BAR - 1.0);
    let place = format!("x='{left:.1}' y='{y}' width='{width:.1}' height='{height}'");
    let _ = writeln!(svg, "<rect {place} fill='{colour}'/>");
}

fn text(svg: &mut String, (x, y): (f64, f64), style: &str, words: &str) {
    let words = words.replace('&', "&amp;").replace('<', "&lt;");
    let _ = writeln!(svg, "<text x='{x:.1}' y='{y:.1}' {style}>{words}</text>");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_case_points_left_and_names_stay_text() {
        let chart = svg(&["a<b"], &[Row { name: "GET".to_owned(), ratios: vec![0.5] }]);
        assert!(chart.contains("<rect x='400.0' y='66' width='110.0'"), "{chart}");
        assert!(chart.contains(">a&lt;b<") && chart.contains(">0.50<"), "{chart}");
    }
}
