//! How fast an increment is read: commands SET with keys of 16 bytes and values of 64, in batches
//! of 32, whose first two arguments are looked at. `cargo run --profile dist -p tessera-persist
//! --example read_cost [commands]`

use std::io::Read;
use std::time::Instant;
use tessera_log::encode_command;
use tessera_persist::{CommandReader, Event, Start};

/// Commands of one block; the file is this block, again and again.
const BLOCK: usize = 100_000;

/// A block again and again, so many bytes in all.
struct Repeated {
    block: Vec<u8>,
    at: usize,
    left: u64,
}

impl Read for Repeated {
    fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
        let rest = &self.block[self.at..];
        let count = rest.len().min(out.len()).min(usize::try_from(self.left).unwrap_or(usize::MAX));
        out[..count].copy_from_slice(&rest[..count]);
        self.at = (self.at + count) % self.block.len();
        self.left -= count as u64;
        Ok(count)
    }
}

fn main() {
    let commands =
        std::env::args().nth(1).map_or(10_000_000, |count| count.parse().expect("a number"));
    let mut block = Vec::new();
    for number in 0..BLOCK {
        let (key, value) = (format!("key:{number:012}"), format!("{number:064}"));
        encode_command(&mut block, &["SET", &key, &value]);
    }
    let len = (block.len() * (commands / BLOCK)) as u64;
    for round in 0..3 {
        let source = Repeated { block: block.clone(), at: 0, left: len };
        let mut reader = CommandReader::new(source, Start::of(len));
        let (mut count, mut bytes) = (0_u64, 0_u64);
        let begun = Instant::now();
        while let Some(event) = reader.next(32).expect("the file is whole") {
            if let Event::Commands(batch) = event {
                for command in batch.commands() {
                    count += 1;
                    bytes += command.args().take(2).map(|arg| u64::from(arg[0])).sum::<u64>();
                }
            }
        }
        let seconds = begun.elapsed().as_secs_f64();
        println!(
            "round {round}: {count} commands, {len} bytes in {seconds:.3} s: {:.2} M/s, {:.0} MB/s ({bytes})",
            count as f64 / seconds / 1e6,
            len as f64 / seconds / 1e6,
        );
    }
}
