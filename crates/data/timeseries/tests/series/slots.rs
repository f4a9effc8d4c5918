//! Commands in a cluster in which no two keys share a slot.

use crate::directives::config;
use crate::{check, host_after};
use tessera_collections::module::Module;
use tessera_datatype::test_host::TestHost;
use tessera_datatype::{Call, Context, DataType, Done, Error, Found, Host, Intent};
use tessera_timeseries::Series;

struct Scattered<'a>(&'a mut TestHost);

impl Host for Scattered<'_> {
    fn context(&mut self) -> &mut dyn Context {
        self.0.context()
    }

    fn look(
        &mut self,
        key: &[u8],
        intent: Intent,
        see: &mut dyn FnMut(&Module, &mut dyn Context),
    ) -> Done {
        assert_eq!(key, b"a", "only the named key is in reach");
        self.0.look(key, intent, see)
    }

    fn find(&mut self, key: &[u8], take: &mut dyn FnMut(&mut dyn Found, &mut dyn Context)) -> Done {
        assert_eq!(key, b"a", "only the named key is in reach");
        self.0.find(key, take)
    }

    fn check_type(&mut self, name: &'static str) -> Done {
        self.0.check_type(name)
    }

    fn create(&mut self, key: &[u8], value: Module) {
        self.0.create(key, value);
    }

    fn delete(&mut self, key: &[u8], sends_event: bool) {
        self.0.delete(key, sends_event);
    }

    fn persist(&mut self, key: &[u8]) {
        self.0.persist(key);
    }

    fn reach(&mut self, named: &[u8], key: &[u8]) -> Result<bool, Error> {
        Ok(named == key)
    }
}

fn run(host: &mut TestHost, line: &str) -> Done {
    let args: Vec<_> = line.split(' ').map(str::as_bytes).collect();
    let command = Series::COMMANDS.iter().find(|it| it.name.as_bytes() == args[0]);
    let done = (command.expect("a command").handler)(&mut Call::new(&mut Scattered(host)), &args);
    host.context.reply.buf.clear();
    done
}

fn asks_for_a_hash_tag(done: Done) -> bool {
    matches!(done, Err(Error::Text(text)) if text.contains("hash tag"))
}

#[test]
fn a_rule_across_slots_is_refused_and_one_from_a_file_is_not_live() {
    let mut host = host_after("TS.CREATE a \n TS.CREATE b \n TS.CREATERULE a b AGGREGATION sum 5");
    assert!(asks_for_a_hash_tag(run(&mut host, "ts.createrule a c AGGREGATION sum 5")));
    for line in ["ts.add a 1 1", "ts.madd a 9 1 a 2 1", "ts.del a 2 2", "ts.info a"] {
        assert_eq!(run(&mut host, line), Ok(()), "{line}");
    }
    check(&mut host, "TS.RANGE b - + => *0");
}

#[test]
fn a_policy_across_slots_refuses_a_write_unless_it_is_replayed() {
    let mut host = host_after("");
    host.context.config = config("ts-compaction-policy max:1s:0");
    assert!(asks_for_a_hash_tag(run(&mut host, "ts.add a 1 1")));
    assert!(asks_for_a_hash_tag(run(&mut host, "ts.incrby a 1")));
    assert!(host.keys.is_empty());
    host.context.is_replayed = true;
    assert_eq!(run(&mut host, "ts.add a 1 1"), Ok(()));
    assert_eq!(host.keys.len(), 1);
}
