//! Rules of users beside the peers: those about databases, and the names that rules may have.

use crate::common::{redis8_server, valkey_server};
use tessera_testkit::{Reply, Server, start};

/// A line is the administrator's, or the user's if it begins with `>`.
const STORY: &str = "
    ACL SETUSER u on nopass ~* &* +@all db=2,1 (db=3 +get ~b) (resetdbs)
    ACL GETUSER u; ACL SETUSER u db=; ACL SETUSER u db=1,x; ACL SETUSER u db=99999999999
    ACL SETUSER u clearselectors
    >AUTH u x; >PING; >GET a; >DBSIZE; >KEYS *; >WATCH a; >SPUBLISH a b; >FLUSHDB; >EVAL return 0
    >SELECT 0; >SELECT 99; >SELECT x; >SWAPDB 1 2
    >MULTI; >SELECT 1; >SET a 1; >EXEC
    >MOVE a 3; >MOVE a 99; >COPY a b DB 3; >COPY a b DB 2; >COPY a b; >MOVE a 2
    >SWAPDB 1 3; >SWAPDB 3 1; >SWAPDB 3 x; >FLUSHALL; >FLUSHDB
    >MULTI; >SELECT 3; >GET a; >EXEC
    >EVAL return(redis.pcall('select',3).err) 0
    >EVAL return{redis.acl_check_cmd('select',3),redis.acl_check_cmd('select',2)} 0
    >MULTI; >SELECT 2; >GET a; ACL SETUSER u db=1; >EXEC
    ACL DRYRUN u GET a; ACL DRYRUN u SELECT 3; ACL DRYRUN u FLUSHALL; ACL DRYRUN u SWAPDB 1 5
    SELECT 1; ACL DRYRUN u GET a; ACL DRYRUN u MOVE a 5; ACL DRYRUN u COPY a b DB 5
    ACL SETUSER u db=0,1,2,3,4,5,6,7,8,9,10,11,12,13,14,15; >FLUSHALL
    ACL SETUSER u reset on nopass ~a +get db=0 (+get ~b db=1) (+set ~* db=2)
    >GET a; >GET b; >SET b 1; >DEL b; ACL SETUSER u clearselectors; >DEL b
";

#[test]
fn users_are_kept_to_their_databases_as_in_valkey() {
    let valkey = valkey_server();
    let (temp, ours) = start(&[]);
    let theirs = Server::peer(&valkey, temp.path(), &[]);
    let mut wires = [&ours, &theirs].map(|server| (server.wire(), server.wire()));
    for line in STORY.split([';', '\n']).map(str::trim).filter(|line| !line.is_empty()) {
        let [ours, theirs] = wires.each_mut().map(|(admin, user)| match line.strip_prefix('>') {
            Some(line) => user.say(line),
            None => admin.say(line),
        });
        assert_eq!(ours, theirs, "{line}");
    }
    let [ours, theirs] = wires.map(|(mut admin, _)| {
        let log = admin.say("ACL LOG 99");
        let entries: Vec<_> =
            log.array().iter().map(|entry| entry.array()[..10].to_vec()).collect();
        (entries, admin.info("stats", "acl_access_denied_db"))
    });
    assert_eq!(ours, theirs);
}

#[test]
fn rules_may_name_every_command_and_category_of_the_peers() {
    let (temp, ours) = start(&[]);
    let mut wire = ours.wire();
    for peer in &[redis8_server(), valkey_server()] {
        let theirs = Server::peer(peer, temp.path(), &[]);
        let names =
            |line: &str| theirs.say(line).array().iter().map(Reply::text).collect::<Vec<_>>();
        let categories = names("ACL CAT").into_iter().map(|name| format!("@{name}"));
        let is_refused =
            |name: &String| wire.say(&format!("ACL SETUSER u -{name}")).is_error("ERR");
        let refused: Vec<_> = categories.chain(names("COMMAND LIST")).filter(is_refused).collect();
        assert_eq!(refused, Vec::<String>::new());
    }
}
