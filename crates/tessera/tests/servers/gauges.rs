//! The gauges of INFO and CLUSTER INFO follow their subjects.

use crate::common::eventually;
use crate::common::server::start;
use crate::common::wire::Wire;

fn number(wire: &mut Wire, section: &str, field: &str) -> i64 {
    wire.info(section, field).parse().expect("a number")
}

#[test]
fn a_flush_frees_the_interpreters_of_idle_threads() {
    const LARGE: i64 = 8_000_000;
    let (_temp, server) = start(&["--io-threads", "2"]);
    let (mut wire, mut idle) = (server.wire(), server.wire());
    let library = format!(
        "#!lua name=l\nlocal kept\n\
         redis.register_function('f', function() kept = string.rep('x', {LARGE}) end)"
    );
    assert_eq!(wire.ask(&["FUNCTION", "LOAD", &library]).text(), "l");
    assert_eq!(number(&mut wire, "memory", "used_memory_functions"), library.len() as i64);
    for flush in ["SCRIPT FLUSH", "FUNCTION FLUSH"] {
        idle.say("FCALL f 0");
        let [eval, functions, total] = ["eval", "functions", "total"]
            .map(|kind| number(&mut wire, "memory", &format!("used_memory_vm_{kind}")));
        assert!(eval < LARGE && functions > LARGE && total == eval + functions, "{eval}, {total}");
        let before = number(&mut wire, "memory", "used_memory");
        wire.say(flush);
        eventually(flush, || {
            let freed = before - number(&mut wire, "memory", "used_memory");
            let left = number(&mut wire, "memory", "used_memory_vm_functions");
            if freed > LARGE / 2 && left == 0 { Ok(()) } else { Err(format!("{freed}, {left}")) }
        });
    }
}
