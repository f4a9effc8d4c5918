//! The loads that most measurements use.

use tessera_load::{Load, Order, Template};

/// The commands of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Workload {
    /// SET key value.
    Set,
    /// GET key.
    Get,
    /// SET and GET in turn.
    Mixed,
}

impl Workload {
    /// Its name in tables.
    pub fn name(self) -> &'static str {
        match self {
            Workload::Set => "SET",
            Workload::Get => "GET",
            Workload::Mixed => "mixed",
        }
    }

    /// Its commands, with values of this many bytes.
    pub fn templates(self, value_size: usize) -> Vec<Template> {
        let template = |text: &str| Template::parse(text).expect("its places are good");
        let (set, get) =
            (template(&format!("SET key:{{n}} {{x{value_size}}}")), template("GET key:{n}"));
        match self {
            Workload::Set => vec![set],
            Workload::Get => vec![get],
            Workload::Mixed => vec![set, get],
        }
    }
}

/// Sets each of `keys` keys once, to a value of `value_size` bytes.
pub fn set_all(keys: u64, value_size: usize, connections: usize) -> Load {
    Load {
        templates: Workload::Set.templates(value_size),
        connections,
        pipeline: 16,
        order: Order::Once { space: keys },
        ..Load::default()
    }
}
