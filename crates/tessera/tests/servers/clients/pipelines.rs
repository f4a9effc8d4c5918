//! Pipelines of GET and SET run together, with the results of commands that run one by one.

use tessera_testkit::{Server, Wire, command, start};

const FLAGS: [&str; 6] = ["--enable-debug-command", "yes", "--save", "", "--io-threads", "2"];

/// Sends the commands at once, and returns their replies.
fn pipeline(wire: &mut Wire, lines: &[impl AsRef<str>]) -> Vec<String> {
    let words = |line: &str| command(&line.split_whitespace().collect::<Vec<_>>());
    let bytes: Vec<u8> = lines.iter().flat_map(|line| words(line.as_ref())).collect();
    wire.send(&bytes).expect("it reads");
    lines.iter().map(|_| format!("{:?}", wire.read_reply().expect("a reply"))).collect()
}

#[test]
fn a_pipeline_has_the_replies_and_counts_of_the_general_path() {
    let cases = [
        "SET a 1; SET b 2 EX 1000; SET c 3 px 1000000; SET a 4; SET a 5 NX; SET a; SET d 6",
        "SET a 1 EX 1000; SET a 2 EX 0; SET a 3 EX x; SET a 4 PX 9223372036854775807",
        "SETEX e 1000 1; SETEX f 1000 2; SETEX g -1 3; PSETEX h 1000000 4; PSETEX i 0 5",
        "EXPIRE e 500 LT; EXPIRE h 500 LT; EXPIRE c 2000 GT; SET b 1; SET c 1; PERSIST b",
        "RPUSH l x; SETRANGE long 5000 x; GET a; GET z; GET h; GET l; GET b; GET long; GET a b",
        "WATCH a; SET b 1; SET a 1; MULTI; SET a 2; SET b 2; EXEC; GET a; GET b",
        "SELECT 1; SET a 7; SET l 8; GET a; GET b; SELECT 0; GET a; GET b",
        "CONFIG SET maxmemory 1; SET a 9; SET b 9; CONFIG SET maxmemory 0",
        "CONFIG SET min-replicas-to-write 1; SET a 9; SET b 9; GET a; GET b",
        "SUBSCRIBE s; GET a; GET b; UNSUBSCRIBE s",
        "ACL SETUSER u on nopass +@all ~a; AUTH u x; GET a; GET b; GET a",
    ];
    let (_first, fast) = start(&FLAGS);
    let (_second, general) = start(&["--notify-keyspace-events", "KEA"]);
    let mut wires = [fast.wire(), general.wire()];
    for case in cases {
        let lines: Vec<_> = case.split(';').collect();
        assert_eq!(pipeline(&mut wires[0], &lines), pipeline(&mut wires[1], &lines), "{case}");
    }
    for field in ["cmdstat_get", "cmdstat_set", "keyspace_misses", "rdb_changes_since_last_save"] {
        let [ours, wanted] = wires.each_mut().map(|wire| wire.info("everything", field));
        assert_eq!(ours.split(',').next(), wanted.split(',').next(), "{field}");
    }
}

#[test]
fn a_replica_gets_competing_pipelines_in_the_order_in_which_they_ran() {
    let (_first, primary) = start(&FLAGS);
    let (_second, replica) = start(&FLAGS);
    replica.follow(&primary);
    let together = std::sync::Barrier::new(4);
    let write = &|writer: usize| {
        let mut wire = primary.wire();
        wire.say(&format!("SELECT {}", writer / 3));
        for round in 0..200 {
            let set = |at: usize| {
                let key = at * (writer + 1) % 23;
                format!("SET {round}:{key} {writer}:{at} {}", ["", "EX 1000"][at % 2])
            };
            let lines: Vec<_> = (0..40).map(set).collect();
            together.wait();
            pipeline(&mut wire, &lines);
        }
        assert_eq!(wire.say("WAIT 1 0").integer(), 1);
    };
    std::thread::scope(|scope| (0..4).for_each(|writer| drop(scope.spawn(move || write(writer)))));

    assert_eq!(replica.say("DBSIZE").integer(), 200 * 23);
    let state =
        |server: &Server| pipeline(&mut server.wire(), &["DEBUG DIGEST", "PEXPIRETIME 0:0"]);
    assert_eq!(state(&replica), state(&primary));
}
