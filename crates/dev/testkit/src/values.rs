//! Sample data for a peer.

use crate::Peer;

/// Makes a value of each type in each of its encodings.
pub fn fill(server: &mut Peer) {
    let ints: Vec<String> = (0..40).map(|n| (n * 70_000 - 300).to_string()).collect();
    let words: Vec<String> = (0..40).map(|n| format!("word:{n}:{}", "x".repeat(n * 5))).collect();
    let both = |a: &[String], b: &[String]| -> Vec<String> {
        a.iter().zip(b).flat_map(|(a, b)| [a.clone(), b.clone()]).collect()
    };
    let many: Vec<String> = (0..700).map(|n| format!("m{n}")).collect();
    for (command, key, args) in [
        ("RPUSH", "list:small", &ints),
        ("RPUSH", "list:words", &words),
        ("RPUSH", "list:many", &many),
        ("SADD", "set:ints", &ints),
        ("SADD", "set:words", &words[..5].to_vec()),
        ("SADD", "set:many", &many),
        ("HSET", "hash:small", &both(&words[..10], &ints)),
        ("HSET", "hash:many", &both(&many, &many)),
        ("ZADD", "zset:small", &both(&ints, &words[..10])),
        ("ZADD", "zset:many", &both(&ints, &words)),
    ] {
        let line: Vec<&str> =
            [command, key].into_iter().chain(args.iter().map(String::as_str)).collect();
        server.command(&line);
    }
    server.command(&["ZADD", "zset:small", "-inf", "low", "0.1", "tenth"]);
    for n in 1..300 {
        server.command(&["XADD", "stream", &format!("{n}-1"), "a", "1", "b", &"y".repeat(n % 50)]);
    }
    server.command(&["XDEL", "stream", "7-1"]);
    server.command(&["XGROUP", "CREATE", "stream", "g", "0"]);
    let read = "redis.call('XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', 5, 'STREAMS', KEYS[1], '>')";
    server.command(&["EVAL", read, "1", "stream"]);
}
