//! `--latency-dist`: how long a PING takes, as a spectrum. Each line is an interval, each character
//! a time, and the brighter its background, the more PINGs took so long.

use std::thread::sleep;
use std::time::{Duration, Instant};

use super::super::screen;
use super::super::session::{Failure, Session};
use super::{PAUSE, time_of_ping};

/// The longest time of each class in microseconds, and its character.
const CLASSES: [(u128, char); 31] = [
    (10, '.'),
    (125, '-'),
    (250, '*'),
    (500, '#'),
    (1_000, '1'),
    (2_000, '2'),
    (3_000, '3'),
    (4_000, '4'),
    (5_000, '5'),
    (6_000, '6'),
    (7_000, '7'),
    (8_000, '8'),
    (9_000, '9'),
    (10_000, 'A'),
    (20_000, 'B'),
    (30_000, 'C'),
    (40_000, 'D'),
    (50_000, 'E'),
    (100_000, 'F'),
    (200_000, 'G'),
    (300_000, 'H'),
    (400_000, 'I'),
    (500_000, 'J'),
    (1_000_000, 'K'),
    (2_000_000, 'L'),
    (4_000_000, 'M'),
    (8_000_000, 'N'),
    (16_000_000, 'O'),
    (30_000_000, 'P'),
    (60_000_000, 'Q'),
    (u128::MAX, '?'),
];

/// From few to many, as numbers of the 256 colors of terminals.
const COLOURS: &[u8] =
    &[0, 233, 234, 235, 237, 239, 241, 243, 245, 247, 144, 143, 142, 184, 226, 214, 208, 202, 196];

/// The same in gray.
const GREYS: &[u8] = &[0, 233, 234, 235, 237, 239, 241, 243, 245, 247, 249, 251, 253];

/// After so many lines the legend is shown again.
const LEGEND_EVERY: usize = 20;

/// Measures without end.
pub(crate) fn run(session: &mut Session) -> Result<(), Failure> {
    let interval = session.interval_or(Duration::from_secs(1));
    let palette = if session.options.monochrome { GREYS } else { COLOURS };
    for line in 0.. {
        let start = Instant::now();
        let mut counts = [0; CLASSES.len()];
        while start.elapsed() <= interval {
            let taken = time_of_ping(session)?.as_micros();
            let class = CLASSES.iter().position(|(longest, _)| taken <= *longest);
            counts[class.unwrap_or(0)] += 1;
            sleep(PAUSE);
        }
        if line % LEGEND_EVERY == 0 {
            screen::print(legend(palette));
        }
        screen::print(spectrum(&counts, palette));
    }
    Ok(())
}

fn spectrum(counts: &[u64; CLASSES.len()], palette: &[u8]) -> String {
    let total = counts.iter().sum::<u64>().max(1);
    let mut line = "\x1b[38;5;0m".to_owned();
    for ((_, character), &count) in CLASSES.iter().zip(counts) {
        // Rounding up keeps a count of one distinguishable from zero.
        let shade = (count * (palette.len() as u64 - 1)).div_ceil(total);
        line.push_str(&format!("\x1b[48;5;{}m{character}", palette[shade as usize]));
    }
    line + "\x1b[0m\n"
}

fn legend(palette: &[u8]) -> String {
    let rule = "-".repeat(45);
    let shades: String = palette.iter().map(|colour| format!("\x1b[48;5;{colour}m ")).collect();
    format!(
        "{rule}\n\
         . - * #          up to .01 .125 .25 .5 ms\n\
         1 to 9           milliseconds\n\
         A B C D E        10 20 30 40 50 milliseconds\n\
         F G H I J        .1 .2 .3 .4 .5 seconds\n\
         K L M N O P Q ?  1 2 4 8 16 30 60 seconds, more\n\
         From none to all: {shades}\x1b[0m\n{rule}\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_share_of_a_class_is_its_colour() {
        let mut counts = [0; CLASSES.len()];
        (counts[0], counts[1]) = (999, 1);
        let line = spectrum(&counts, GREYS);
        assert!(line.contains("\x1b[48;5;253m.\x1b[48;5;233m-\x1b[48;5;0m*"), "{line:?}");
    }
}
