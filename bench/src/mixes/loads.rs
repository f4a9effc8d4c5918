//! The commands of the four applications.
//!
//! `$1` to `$9` stand for random numbers, each of which is the same throughout one pass over a
//! mix's commands. `__data__` is a value. Each mix keeps its number of keys, so that all servers
//! hold the same data however many commands they have run.

use tessera_load::{Load, Order, Places, Template};

/// An application's data and commands.
pub(super) struct Mix {
    pub(super) name: &'static str,
    /// The number of sessions, clients, players or pages at full scale.
    objects: u64,
    /// The bytes of `__data__`.
    value_size: usize,
    /// The commands that create object `$1`.
    fill: &'static [&'static str],
    /// The commands that are measured, in turn.
    commands: &'static [&'static str],
}

const LOGIN: &str = "HSET session:$1 user_id $1 name user-$1 email $1@example.com role member \
    locale en-US ip 203.0.113.195 token __data__ created_at 1798761600 last_page /products/$1 \
    views 0";
const WRITE_PAGE: &str = "MSET page:{$1}:0 __data__ page:{$1}:1 __data__ page:{$1}:2 __data__ \
    page:{$1}:3 __data__ page:{$1}:4 __data__ page:{$1}:5 __data__ page:{$1}:6 __data__ \
    page:{$1}:7 __data__ page:{$1}:8 __data__ page:{$1}:9 __data__";

pub(super) const MIXES: [Mix; 4] = [
    Mix {
        name: "sessions",
        objects: 250_000,
        value_size: 32,
        fill: &[LOGIN, "EXPIRE session:$1 1800"],
        commands: &[
            "DEL session:$1",
            LOGIN,
            "EXPIRE session:$1 1800",
            "HGET session:$1 token",
            "HGETALL session:$2",
            "HINCRBY session:$2 views 1",
            "HSET session:$2 last_page /products/$5",
            "EXPIRE session:$2 1800",
            "HGETALL session:$3",
            "HINCRBY session:$3 views 1",
            "HSET session:$3 last_page /products/$6",
            "EXPIRE session:$3 1800",
            "HMGET session:$4 user_id role token",
            "HINCRBY session:$4 views 1",
            "HSET session:$4 last_page /products/$7",
            "EXPIRE session:$4 1800",
        ],
    },
    Mix {
        name: "limiter",
        objects: 1_000_000,
        value_size: 0,
        fill: &["SET requests:$1 1 EX 3600"],
        commands: &["INCR requests:$1", "EXPIRE requests:$1 3600"],
    },
    Mix {
        name: "leaderboard",
        objects: 500_000,
        value_size: 0,
        fill: &["ZADD scores $1 player:$1"],
        commands: &[
            "ZINCRBY scores 250 player:$1",
            "ZREVRANK scores player:$1",
            "ZINCRBY scores 10 player:$2",
            "ZREVRANK scores player:$2",
            "ZINCRBY scores 5000 player:$3",
            "ZSCORE scores player:$4",
            "ZSCORE scores player:$5",
            "ZREVRANGE scores 0 9 WITHSCORES",
        ],
    },
    Mix {
        name: "cache",
        objects: 100_000,
        value_size: 100,
        fill: &[WRITE_PAGE],
        commands: &[
            WRITE_PAGE,
            "MGET page:{$2}:0 page:{$2}:1 page:{$2}:2 page:{$2}:3 page:{$2}:4 page:{$2}:5 \
             page:{$2}:6 page:{$2}:7 page:{$2}:8 page:{$2}:9",
            "MGET page:{$3}:0 page:{$3}:1 page:{$3}:2 page:{$3}:3 page:{$3}:4 page:{$3}:5 \
             page:{$3}:6 page:{$3}:7 page:{$3}:8 page:{$3}:9",
            "MGET page:{$4}:0 page:{$4}:1 page:{$4}:2 page:{$4}:3 page:{$4}:4",
        ],
    },
];

impl Mix {
    fn objects(&self, scale: f64) -> u64 {
        ((self.objects as f64 * scale) as u64).max(1)
    }

    /// The loads that create the data, to be run in turn.
    pub(super) fn fill(&self, scale: f64) -> impl Iterator<Item = Load> {
        let order = Order::Once { space: self.objects(scale) };
        let once = move |command| Load { pipeline: 64, order, ..self.load_of(&[command]) };
        self.fill.iter().copied().map(once)
    }

    /// The load that is measured. The pipeline is rounded up to whole passes over the commands.
    pub(super) fn load(&self, scale: f64, pipeline: usize) -> Load {
        Load {
            pipeline: pipeline.next_multiple_of(self.commands.len()),
            order: Order::Random { space: self.objects(scale) },
            ..self.load_of(self.commands)
        }
    }

    fn load_of(&self, commands: &[&str]) -> Load {
        Load {
            templates: commands.iter().map(|command| template(command)).collect(),
            value_sizes: (self.value_size, self.value_size),
            ..Load::default()
        }
    }
}

fn template(command: &str) -> Template {
    const ORDINALS: [&str; 9] = ["1st", "2nd", "3rd", "4th", "5th", "6th", "7th", "8th", "9th"];
    let mut command = command.to_owned();
    for (number, ordinal) in (1..).zip(ORDINALS) {
        command = command.replace(&format!("${number}"), &format!("__rand_{ordinal}__"));
    }
    let words: Vec<&str> = command.split(' ').collect();
    Template::of_words(&words, Places { numbers: true, tags: false })
}
