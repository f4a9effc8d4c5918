//! Latencies as a picture: SVG, which any browser shows.
//!
//! Right of each line there are ten times fewer requests than right of the one before, so that the
//! slowest of a million have as much room as the others.

use super::report::Measured;

const WIDTH: f64 = 900.0;
const HEIGHT: f64 = 480.0;
/// Around the axes: left, right, above, below.
const MARGIN: [f64; 4] = [70.0, 20.0, 20.0, 50.0];

/// One for each curve, again and again. Told apart by people who see fewer colors, too
/// (Okabe and Ito 2008).
const COLOURS: [&str; 7] =
    ["#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#56b4e9", "#000000"];

/// Points of a curve for each power of ten.
const POINTS: usize = 40;

/// Where a picture has its latencies, in milliseconds, and its percentiles.
struct Scale {
    /// The powers of ten of the lowest and the highest latency.
    low: f64,
    high: f64,
    /// How many times the last line has ten times fewer requests behind it.
    decades: f64,
}

impl Scale {
    fn x(&self, decade: f64) -> f64 {
        MARGIN[0] + decade / self.decades * (WIDTH - MARGIN[0] - MARGIN[1])
    }

    fn y(&self, latency: f64) -> f64 {
        let place = (latency.max(1e-6).log10() - self.low) / (self.high - self.low);
        HEIGHT - MARGIN[3] - place * (HEIGHT - MARGIN[2] - MARGIN[3])
    }
}

/// A curve for each result.
pub(crate) fn svg(all: &[Measured]) -> String {
    let most = all.iter().map(|one| one.outcome.commands).max().unwrap_or(1).max(10);
    let edge = |quantile: f64, pick: fn(f64, f64) -> f64, start: f64| {
        all.iter().map(|one| one.latency(quantile)).fold(start, pick)
    };
    let low = edge(0.0, f64::min, f64::MAX).clamp(1e-6, 1e6).log10().floor();
    let high = edge(1.0, f64::max, 0.0).clamp(1e-6, 1e6).log10().ceil().max(low + 1.0);
    let scale = Scale { low, high, decades: (most as f64).log10().ceil() };
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{HEIGHT}\" \
         font-family=\"sans-serif\" font-size=\"12\">\n\
         <rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n"
    );
    grid(&mut svg, &scale);
    for (at, one) in all.iter().enumerate() {
        let colour = COLOURS[at % COLOURS.len()];
        let decades = (one.outcome.commands.max(1) as f64).log10();
        let steps = (decades * POINTS as f64).ceil() as usize;
        let points = (0..=steps).map(|step| {
            let decade = (step as f64 / POINTS as f64).min(decades);
            let latency = one.latency(1.0 - 10f64.powf(-decade));
            format!("{:.1},{:.1}", scale.x(decade), scale.y(latency))
        });
        let points = points.collect::<Vec<_>>().join(" ");
        svg.push_str(&format!(
            "<polyline fill=\"none\" stroke=\"{colour}\" stroke-width=\"2\" points=\"{points}\"/>\n"
        ));
        let name = escape(&format!("{} {}", one.test, one.server));
        let (x, y) = (MARGIN[0] + 12.0, MARGIN[2] + 16.0 * (at as f64 + 1.0));
        svg.push_str(&format!("<text x=\"{x}\" y=\"{y}\" fill=\"{colour}\">{name}</text>\n"));
    }
    svg.push_str("</svg>\n");
    svg
}

/// Lines with their names, and what the axes are.
fn grid(svg: &mut String, scale: &Scale) {
    let mut line = |[x1, y1, x2, y2]: [f64; 4], anchor: &str, name: &str, [x, y]: [f64; 2]| {
        svg.push_str(&format!(
            "<line x1=\"{x1:.1}\" y1=\"{y1:.1}\" x2=\"{x2:.1}\" y2=\"{y2:.1}\" stroke=\"#ccc\"/>\n\
             <text x=\"{x:.1}\" y=\"{y:.1}\" text-anchor=\"{anchor}\">{name}</text>\n"
        ));
    };
    let (left, right) = (MARGIN[0], WIDTH - MARGIN[1]);
    let (top, bottom) = (MARGIN[2], HEIGHT - MARGIN[3]);
    for power in scale.low as i32..=scale.high as i32 {
        let latency = 10f64.powi(power);
        let y = scale.y(latency);
        line([left, y, right, y], "end", &format!("{latency} ms"), [left - 6.0, y + 4.0]);
    }
    for decade in 0..=scale.decades as usize {
        let x = scale.x(decade as f64);
        let name = match decade {
            0 => "0 %".to_owned(),
            1 => "90 %".to_owned(),
            2 => "99 %".to_owned(),
            more => format!("99.{} %", "9".repeat(more - 2)),
        };
        line([x, top, x, bottom], "middle", &name, [x, bottom + 18.0]);
    }
    svg.push_str(&format!(
        "<text x=\"{:.1}\" y=\"{:.1}\" text-anchor=\"middle\">requests that took no longer</text>\n",
        (left + right) / 2.0,
        HEIGHT - 12.0
    ));
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use tessera_load::Outcome;

    #[test]
    fn a_curve_rises_from_the_lowest_to_the_highest_latency() {
        let mut latencies = tessera_load::histogram();
        (0..1000).for_each(|step| latencies.saturating_record(1_001_000 + step * 8995));
        let outcome = Outcome {
            commands: 1000,
            elapsed: Duration::from_secs(1),
            latencies,
            response_times: tessera_load::histogram(),
            batches: Vec::new(),
            nulls: 0,
            sent_again: 0,
            own_cpu: Duration::ZERO,
        };
        let one = Measured { test: "a < b".to_owned(), server: String::new(), outcome };
        let svg = svg(&[one]);
        assert!(svg.contains(">a &lt; b </text>") && svg.contains(">99.9 %</text>"), "{svg}");
        let points = svg.split("points=\"").nth(1).and_then(|rest| rest.split('"').next());
        let heights: Vec<f64> = points
            .expect("a curve")
            .split(' ')
            .map(|point| point.split(',').nth(1).and_then(|y| y.parse().ok()).expect("a number"))
            .collect();
        assert!(heights.windows(2).all(|pair| pair[1] <= pair[0]), "{heights:?}");
        // From 1 ms, the lowest line, to 10 ms, the highest.
        assert_eq!((heights[0].round(), heights.last().map(|y| y.round())), (430.0, Some(20.0)));
    }
}
