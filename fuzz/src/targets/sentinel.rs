//! Hello messages, which anybody who may publish can send, and the replies of servers to INFO.

use crate::Vary;
use std::sync::LazyLock;
use tessera_resp::Value;
use tessera_sentinel::{Effect, Event, HELLO_CHANNEL, Hello, Info, Options, Sentinel, Voucher};
use tessera_slot::Millis;

static HELLOS: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let hello = |rest| format!("10.0.0.9,26379,{},{rest}", "b".repeat(40)).into_bytes();
    ["3,m,10.0.0.2,6379,3", "0,m,10.0.0.1,6379,0", "9,m,host,1,18446744073709551615"]
        .map(hello)
        .into_iter()
        .chain([format!("voucher,10.0.0.9,26379,{},m", "7".repeat(32)).into_bytes()])
        .collect()
});

static INFOS: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let info = |rest| format!("# Server\r\nrun_id:{}\r\n{rest}\r\n", "c".repeat(40)).into_bytes();
    [
        "role:master\r\nslave0:ip=10.0.0.2,port=6379,state=online\r\nslave1:ip=::1,port=1",
        "role:slave\r\nmaster_host:10.0.0.1\r\nmaster_port:6379\r\nmaster_link_status:down\r\n\
         master_link_down_since_seconds:-1\r\nslave_priority:100\r\nslave_repl_offset:7",
    ]
    .map(info)
    .into()
});

fn options() -> Options {
    Options {
        port: 26_379,
        password: Vec::new(),
        log_level: "notice".to_owned(),
        new_id: "a".repeat(40),
        seed: 1,
        is_executable: |_| false,
    }
}

/// Both go to their parsers, and to a Sentinel whose file must load afterward.
pub fn sentinel_messages(bytes: &[u8]) {
    let mut vary = Vary::new(bytes);
    let (hello, infos) = (vary.input(&HELLOS), [vary.input(&INFOS), vary.input(&INFOS)]);
    if let Some(parsed) = Hello::parse(&hello) {
        assert_eq!(Hello::parse(parsed.to_string().as_bytes()), Some(parsed));
    }
    if let Some(parsed) = Voucher::parse(&hello) {
        assert_eq!(Voucher::parse(parsed.to_string().as_bytes()), Some(parsed));
    }
    assert_eq!(Info::parse(&[&infos[0][..], b"\r\n"].concat()), Info::parse(&infos[0]));
    let monitor = ["monitor", "m", "10.0.0.1", "6379", "1"].map(Vec::from).to_vec();
    let mut sentinel = Sentinel::new(options(), &[monitor], Millis(1)).expect("a good line");
    for round in 0..8 {
        let now = Millis(1 + round * 600);
        sentinel.handle(now, Event::Tick);
        sentinel.command(now, &["publish".into(), HELLO_CHANNEL.into(), hello.clone()]);
        for effect in sentinel.take_effects() {
            let event = match effect {
                Effect::Connect(link, to) => Event::Connected { link, local: to.ip() },
                Effect::Send(link, words) if words[0] == b"INFO" => {
                    Event::Reply(link, Value::Bulk(infos[usize::from(vary.flag())].clone()))
                }
                Effect::Send(link, _) => Event::Reply(link, Value::Simple("PONG".to_owned())),
                _ => continue,
            };
            sentinel.handle(now, event);
        }
    }
    let again = Sentinel::new(options(), &sentinel.lines(), Millis(1)).expect("its file loads");
    assert_eq!(again.lines(), sentinel.lines());
}
