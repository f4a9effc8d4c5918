//! Publish/subscribe without sockets: who gets which messages, and in which order.

use crate::harness::Client;
use tessera_engine::Mail;
use tessera_resp::{Protocol, Reply};

/// Delivers what was published, as the clients' thread does; gives what each of them gets.
fn deliver<const N: usize>(clients: [&mut Client; N]) -> [String; N] {
    let mut mail = Mail::default();
    clients[0].engine.push.pubsub.queue(0).take(&mut mail);
    clients.map(|client| {
        let mut reply = Reply::new(client.protocol);
        for delivery in mail.deliveries() {
            if delivery.receivers().iter().any(|to| to.client == client.session.info.id) {
                delivery.write(&mut client.session, &mut reply);
            }
        }
        String::from_utf8(reply.buf).expect("text").replace("\r\n", "|")
    })
}

#[test]
fn a_message_reaches_channels_and_patterns() {
    let mut one = Client::new();
    let (mut two, mut publisher) = (one.another(), one.another());
    one.expect(&[
        ("subscribe c.1 c.2", "*3|$9|subscribe|$3|c.1|:1|*3|$9|subscribe|$3|c.2|:2"),
        ("psubscribe c.*", "*3|$10|psubscribe|$3|c.*|:3"),
        ("subscribe c.1", "*3|$9|subscribe|$3|c.1|:3"),
        ("ping", "*2|$4|pong|$0|"),
        ("ping x", "*2|$4|pong|$1|x"),
        (
            "get k",
            "-ERR Can't execute 'get': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
        ),
    ]);
    two.run("hello 3");
    assert_eq!(two.run("subscribe c.2"), ">3|$9|subscribe|$3|c.2|:1");
    two.expect(&[("get k", "_"), ("ping", "+PONG")]);
    publisher.expect(&[
        ("publish c.1 x", ":2"),
        ("publish c.2 y", ":3"),
        ("publish d z", ":0"),
        ("spublish c.1 z", ":0"),
        ("pubsub numsub c.1 c.2 d", "*6|$3|c.1|:1|$3|c.2|:2|$1|d|:0"),
        ("pubsub numpat", ":1"),
        ("pubsub channels *.2", "*1|$3|c.2"),
    ]);
    let [to_one, to_two] = deliver([&mut one, &mut two]);
    let message = |channel: &str, text: &str| {
        format!(
            "*3|$7|message|$3|{channel}|$1|{text}|*4|$8|pmessage|$3|c.*|$3|{channel}|$1|{text}|"
        )
    };
    assert_eq!(to_one, message("c.1", "x") + &message("c.2", "y"));
    assert_eq!(to_two, ">3|$7|message|$3|c.2|$1|y|");
}

#[test]
fn nothing_comes_after_the_word_that_it_was_the_last() {
    let mut client = Client::new();
    let mut publisher = client.another();
    client.run("subscribe a b");
    publisher.run("publish a 1");
    let last = "*3|$11|unsubscribe|$1|a|:1|*3|$11|unsubscribe|$1|b|:0";
    assert_eq!(client.run("unsubscribe"), format!("*3|$7|message|$1|a|$1|1|{last}"));
    assert_eq!(publisher.run("publish a 2"), ":0");
    assert_eq!(deliver([&mut client]), [""]);
    client.expect(&[
        ("unsubscribe", "*3|$11|unsubscribe|$-1|:0"),
        ("punsubscribe x", "*3|$12|punsubscribe|$1|x|:0"),
        ("get k", "$-1"),
        ("subscribe a", "*3|$9|subscribe|$1|a|:1"),
    ]);
    publisher.run("publish a 3");
    assert_eq!(client.run("reset"), "*3|$7|message|$1|a|$1|3|+RESET");
    assert_eq!(publisher.run("publish a 4"), ":0");
    assert_eq!(client.run("ping"), "+PONG");
}

#[test]
fn a_transaction_is_answered_as_a_whole() {
    let mut client = Client::new();
    client.run("hello 3");
    client.run("subscribe a b");
    client.expect(&[("multi", "+OK"), ("publish a 1", "+QUEUED"), ("unsubscribe a", "+QUEUED")]);
    client.another().run("publish b 0");
    assert_eq!(client.run("exec"), ">3|$7|message|$1|b|$1|0|*2|:1|>3|$11|unsubscribe|$1|a|:1");
    assert_eq!(deliver([&mut client]), [">3|$7|message|$1|a|$1|1|"]);
}

#[test]
fn client_reply_is_not_about_messages() {
    let mut client = Client::new();
    client.protocol = Protocol::Resp3;
    client.run("hello 3");
    client.expect(&[
        ("client reply off", ""),
        ("get k", ""),
        ("subscribe a", ">3|$9|subscribe|$1|a|:1"),
        ("unsubscribe a", ">3|$11|unsubscribe|$1|a|:0"),
        ("get k", ""),
    ]);
}

#[test]
fn others_see_who_listens() {
    let mut client = Client::new();
    client.run("subscribe a b");
    client.run("psubscribe p");
    client.run("ssubscribe s");
    let mut other = client.another();
    let list = other.run("client list type pubsub");
    assert!(list.contains(" flags=P db=0 sub=2 psub=1 ssub=1 "), "{list}");
    let info = other.run("info everything");
    for line in
        ["pubsub_clients:1", "pubsub_channels:2", "pubsub_patterns:1", "pubsubshard_channels:1"]
    {
        assert!(info.contains(&format!("|{line}|")), "{line}");
    }
    client.engine.clone().forget(0, &mut client.session);
    let info = other.run("info stats");
    assert!(info.contains("|pubsub_channels:0|") && info.contains("|pubsub_patterns:0|"));
    assert_eq!(other.run("client list type pubsub"), "$0|");
}

#[test]
fn replicas_publish_what_their_primary_does() {
    let mut client = Client::new();
    let mut reader = client.follow();
    client.run("set k v");
    client.run("publish c m");
    client.expect(&[("multi", "+OK"), ("publish c n", "+QUEUED"), ("exec", "*1|:0")]);
    assert_eq!(
        crate::harness::logged(&mut reader),
        ["SELECT 0", "set k v", "publish c m", "publish c n"]
    );
    assert!(client.run("info persistence").contains("|rdb_changes_since_last_save:"));

    let mut node = Client::in_cluster();
    let mut reader = node.follow();
    assert_eq!(node.run("publish c m"), ":0");
    assert_eq!(crate::harness::logged(&mut reader), [""; 0], "the bus brings it to them");
    assert_eq!(*node.host.calls.lock().unwrap(), ["broadcast c m false"]);
}

#[test]
fn who_can_wait_does_so_while_a_thread_has_much_to_deliver() {
    let mut client = Client::new();
    let mut publisher = client.another();
    client.run("subscribe c");
    let message = "x".repeat(1 << 20);
    let mut sent = 0;
    while publisher.run(&format!("publish c {message}")) == ":1" {
        sent += 1;
    }
    assert!((10..20).contains(&sent), "{sent}");
    assert!(matches!(publisher.outcome, tessera_engine::Outcome::Wait(_)));
    assert_eq!(publisher.run("publish d x"), ":0", "that channel has nothing to do with it");
    assert_eq!(publisher.engine.publish("c".as_bytes(), b"x", false), 1, "whoever cannot wait");
    let [messages] = deliver([&mut client]);
    assert!(messages.len() > sent << 20);
    assert_eq!(publisher.run("publish c x"), ":1");
}

#[test]
fn events_of_keys_are_published_under_two_names() {
    let mut client = Client::new();
    let other = client.another();
    client.run("psubscribe *");
    let event = tessera_engine::Event {
        fields: &[],
        db: 3,
        class: tessera_engine::EventClass::Generic,
        event: "del",
        key: b"k",
        by_key: true,
        by_event: true,
        is_migration: false,
    };
    tessera_engine::publish_event(&other.engine, &event);
    tessera_engine::publish_event(&other.engine, &tessera_engine::Event { by_key: false, ..event });
    let by_key = "*4|$8|pmessage|$1|*|$16|__keyspace@3__:k|$3|del|";
    let by_event = "*4|$8|pmessage|$1|*|$18|__keyevent@3__:del|$1|k|";
    assert_eq!(deliver([&mut client]), [format!("{by_key}{by_event}{by_event}")]);
}
