//! The origin of a file, as its auxiliary fields record it.

use tessera_collections::module::ModuleAux;
use tessera_slot::{Millis, NodeId, Offset, Slot};

/// Hexadecimal digits of a replication id.
const ID_LEN: usize = 40;
/// Longest text of a version that is kept, in bytes.
const VERSION_MAX: usize = 64;

/// The auxiliary field of a file whose data the replication log does not tell in full: a replica
/// has changed it by itself. Other servers pass over it.
pub const OWN_CHANGES: &str = "tessera-own-changes";
/// The auxiliary field with the open transactions that span shards. Its value is the argument of a
/// PING of the replication log.
pub const TRANSACTIONS: &str = "tessera-transactions";

/// The auxiliary field with the definitions of search indexes. Its value is such an argument too.
pub const INDEXES: &str = "tessera-indexes";
/// The auxiliary fields with the chunks of vector graphs. They follow the keys.
pub const GRAPH: &str = "tessera-graph";

/// The auxiliary field with the version of the Tessera server that has written a file.
pub const WRITER: &str = "tessera-ver";

/// The auxiliary field of Tessera's files that says whether the data has come from Redis.
pub const OF_REDIS: &str = "tessera-of-redis";

/// The auxiliary field with the number of a [`ModuleDialect`].
pub const MODULE_DIALECT: &str = "tessera-module-dialect";

/// The kind of server whose module commands a replication log has. Servers replicate these
/// commands verbatim, and a few differ in their effect. Files hold the numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ModuleDialect {
    /// Tessera. Its older releases log commands whose effect depends on the dialect.
    #[default]
    Tessera = 0,
    /// Redis 8.0 to 8.10.
    Redis = 1,
    /// An older Redis with modules, or a server that does not name itself.
    RedisStack = 2,
    /// Valkey with valkey-json and valkey-bloom.
    Valkey = 3,
    /// Redis 8.12 or later, whose count-min sketches refuse an increment that overflows.
    Redis812 = 4,
}

impl ModuleDialect {
    /// The dialect with this number, if it is known.
    pub fn of_number(number: u64) -> Option<ModuleDialect> {
        let all = [Self::Tessera, Self::Redis, Self::RedisStack, Self::Valkey, Self::Redis812];
        all.into_iter().find(|&dialect| dialect as u64 == number)
    }
}

/// The auxiliary fields of a file. A field that is missing, or is not what it should be, is `None`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Origin {
    /// `repl-id`: the replication log which the data belongs to, as 40 hexadecimal digits.
    pub repl_id: Option<[u8; ID_LEN]>,
    /// `repl-offset`: where in that replication log the data stands.
    pub repl_offset: Option<Offset>,
    /// `repl-stream-db`: the database which the replication log behind the data begins in.
    pub stream_db: Option<u64>,
    /// `ctime`: when the file was made, Unix ms.
    pub created: Option<Millis>,
    /// `valkey-ver`: the version of the Valkey server that has written it.
    pub valkey_version: Option<String>,
    /// `redis-ver`: the version of the Redis server that has written it. Valkey has written it too,
    /// before it had a field of its own.
    pub redis_version: Option<String>,
    /// `aof-base`, or `aof-preamble` in older files: the file begins an append-only file.
    pub aof_base: bool,
    /// `used-mem`: bytes that the writing server used.
    pub used_memory: Option<u64>,
    /// `cluster-slot-states`: the slots that are on the move from or to the writing server.
    pub open_slots: Option<String>,
    /// `cluster-slot-rivals`: the nodes that may still claim slots of the writing server.
    pub stale_claimants: Option<String>,
    /// `cluster-slots-spared`: other shards' slots in which the writing server keeps moved keys.
    pub retained_slots: Option<String>,
    /// `cluster-slot-imports`: the slots whose data other nodes were sending to the writing server.
    pub slot_imports: Option<String>,
    /// [`TRANSACTIONS`].
    pub transactions: Option<Vec<u8>>,
    /// [`INDEXES`].
    pub indexes: Option<Vec<u8>>,
    /// Each [`GRAPH`].
    pub graphs: Vec<Vec<u8>>,
    /// The definitions of other servers' search indexes.
    pub module_aux: Vec<ModuleAux>,
    /// [`OWN_CHANGES`].
    pub own_changes: bool,
    /// [`OF_REDIS`].
    pub of_redis: Option<bool>,
    /// [`MODULE_DIALECT`]. It is Tessera's own in a file that has only [`WRITER`].
    pub recorded_dialect: Option<ModuleDialect>,
}

impl Origin {
    /// Whether the data has come from a Redis that knows fields which expire: 7.4 or later.
    pub fn is_of_redis(&self) -> bool {
        self.of_redis.unwrap_or(self.is_at_least([7, 4]) && self.valkey_version.is_none())
    }

    /// The dialect of the commands that follow the snapshot.
    pub fn module_dialect(&self) -> ModuleDialect {
        match self.recorded_dialect {
            Some(dialect) => dialect,
            None if self.valkey_version.is_some() => ModuleDialect::Valkey,
            // Its release candidates have the number 8.11.
            None if self.is_at_least([8, 11]) => ModuleDialect::Redis812,
            None if self.is_at_least([8, 0]) => ModuleDialect::Redis,
            None => ModuleDialect::RedisStack,
        }
    }

    fn is_at_least(&self, redis_version: [u32; 2]) -> bool {
        let numbers = self.redis_version.iter().flat_map(|version| version.split('.'));
        numbers.map_while(|number| number.parse::<u32>().ok()).ge(redis_version)
    }

    /// Notes an import of Valkey 9 as `cluster-slot-imports` would. Valkey names neither node.
    pub(super) fn note_import(&mut self, name: &[u8], ranges: &[(Slot, Slot)]) {
        let (name, nobody) = (String::from_utf8_lossy(name), NodeId::default());
        let ranges: String =
            ranges.iter().map(|(first, last)| format!(" {first}-{last}")).collect();
        *self.slot_imports.get_or_insert_default() += &format!("{name} {nobody} {nobody}{ranges};");
    }

    /// Notes a field. Others than the known ones mean nothing.
    pub(super) fn note(&mut self, name: &[u8], value: &[u8]) {
        match name {
            b"repl-id" => self.repl_id = id(value),
            b"repl-offset" => self.repl_offset = number(value).map(Offset),
            b"repl-stream-db" => self.stream_db = number(value),
            b"ctime" => {
                self.created = number(value).and_then(|at| at.checked_mul(1000)).map(Millis)
            }
            b"valkey-ver" => self.valkey_version = version(value),
            b"redis-ver" => self.redis_version = version(value),
            b"aof-base" | b"aof-preamble" => self.aof_base = number(value) == Some(1),
            b"used-mem" => self.used_memory = number(value),
            b"cluster-slot-states" => self.open_slots = String::from_utf8(value.to_vec()).ok(),
            b"cluster-slot-rivals" => self.stale_claimants = String::from_utf8(value.to_vec()).ok(),
            b"cluster-slots-spared" => self.retained_slots = String::from_utf8(value.to_vec()).ok(),
            b"cluster-slot-imports" => self.slot_imports = String::from_utf8(value.to_vec()).ok(),
            name if name == TRANSACTIONS.as_bytes() => self.transactions = Some(value.to_vec()),
            name if name == INDEXES.as_bytes() => self.indexes = Some(value.to_vec()),
            name if name == GRAPH.as_bytes() => self.graphs.push(value.to_vec()),
            name if name == OF_REDIS.as_bytes() => self.of_redis = Some(number(value) == Some(1)),
            name if name == OWN_CHANGES.as_bytes() => self.own_changes = number(value) == Some(1),
            name if name == WRITER.as_bytes() => {
                self.recorded_dialect.get_or_insert(ModuleDialect::Tessera);
            }
            name if name == MODULE_DIALECT.as_bytes() => {
                self.recorded_dialect = number(value).and_then(ModuleDialect::of_number);
            }
            _ => {}
        }
    }
}

fn id(value: &[u8]) -> Option<[u8; ID_LEN]> {
    let id: [u8; ID_LEN] = value.try_into().ok()?;
    id.iter().all(u8::is_ascii_hexdigit).then_some(id)
}

/// A number that is not negative.
fn number(value: &[u8]) -> Option<u64> {
    std::str::from_utf8(value).ok()?.parse().ok()
}

fn version(value: &[u8]) -> Option<String> {
    let is_plain = value.len() <= VERSION_MAX && value.iter().all(u8::is_ascii_graphic);
    is_plain.then(|| String::from_utf8_lossy(value).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_that_are_as_they_should_be_are_kept() {
        let mut origin = Origin::default();
        let fields: [(&[u8], &[u8]); 14] = [
            (OWN_CHANGES.as_bytes(), b"1"),
            (b"cluster-slot-states", b"7>0123,"),
            (b"cluster-slot-rivals", b"0123:7"),
            (b"cluster-slots-spared", b"9-12"),
            (b"cluster-slot-imports", b"x 1-2;"),
            (b"valkey-ver", b"9.1.0"),
            (b"redis-ver", b"7.2.4"),
            (b"redis-bits", b"64"),
            (b"ctime", b"1700000000"),
            (b"used-mem", b"1048576"),
            (b"aof-base", b"1"),
            (b"repl-stream-db", b"3"),
            (b"repl-id", b"0123456789abcdef0123456789abcdef01234567"),
            (b"repl-offset", b"42"),
        ];
        for (name, value) in fields {
            origin.note(name, value);
        }
        let expected = Origin {
            recorded_dialect: None,
            repl_id: Some(*b"0123456789abcdef0123456789abcdef01234567"),
            repl_offset: Some(Offset(42)),
            stream_db: Some(3),
            created: Some(Millis(1_700_000_000_000)),
            valkey_version: Some("9.1.0".to_owned()),
            redis_version: Some("7.2.4".to_owned()),
            aof_base: true,
            used_memory: Some(1_048_576),
            open_slots: Some("7>0123,".to_owned()),
            stale_claimants: Some("0123:7".to_owned()),
            transactions: None,
            indexes: None,
            graphs: Vec::new(),
            module_aux: Vec::new(),
            retained_slots: Some("9-12".to_owned()),
            slot_imports: Some("x 1-2;".to_owned()),
            own_changes: true,
            of_redis: None,
        };
        assert_eq!(origin, expected);
    }

    #[test]
    fn fields_that_are_not_are_none() {
        let mut origin = Origin::default();
        let fields: [(&[u8], &[u8]); 9] = [
            (b"cluster-slot-states", b"\xff"),
            (b"valkey-ver", b"9.1.0\nforged"),
            (b"redis-ver", &[b'7'; 65]),
            (b"ctime", b"18446744073709551615"),
            (b"used-mem", b"-1"),
            (b"aof-preamble", b"0"),
            (b"repl-stream-db", b"-1"),
            (b"repl-id", b"0123456789abcdef0123456789abcdef0123456z"),
            (b"repl-offset", b""),
        ];
        for (name, value) in fields {
            origin.note(name, value);
        }
        assert_eq!(origin, Origin::default());
    }
}
