//! CONFIG SHARED and ACL SHARED: the cluster's shared settings, on any port.
//!
//! Each action also needs the permission for its local counterpart. Otherwise a user with
//! `+@all -config|set` could set directives.

use super::{acl, config};
use tessera_engine::client::acl::access;
use tessera_engine::client::shared::change::{Change, not_shared};
use tessera_engine::client::shared::entry::Key;
use tessera_engine::client::shared::report::Report;
use tessera_engine::wait::deferred::Task;
use tessera_engine::{Cx, Db};
use tessera_table::{Args, Done, Fail, index};

pub(super) fn directives(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let words = || args.from(3).map(<[u8]>::to_vec);
    match (&args.at(2).to_ascii_lowercase()[..], args.len()) {
        (b"get", 4..) => {
            let report = Report::Directives(words().collect());
            defer(cx, args, &["config|get"], Task::ReportShared(report))
        }
        (b"status", 3) => {
            defer(cx, args, &["config|get", "acl|users"], Task::ReportShared(Report::Status))
        }
        (b"set", 5..) => {
            let change = Change::SetDirectives(config::pairs(args.tail(1))?);
            defer(cx, args, &["config|set"], Task::ChangeShared(change))
        }
        (b"unset", 4..) => {
            let change = Change::Unset(words().map(Key::Directive).collect());
            // The default user's rules go with its password.
            let needs: &[&str] = match words().any(|it| it.eq_ignore_ascii_case(b"requirepass")) {
                true => &["config|set", "acl|setuser"],
                false => &["config|set"],
            };
            defer(cx, args, needs, Task::ChangeShared(change))
        }
        _ => Err(Fail::Syntax),
    }
}

pub(super) fn users(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let words = || args.from(3).map(<[u8]>::to_vec);
    match (&args.at(2).to_ascii_lowercase()[..], args.len()) {
        (b"list", _) => {
            defer(cx, args, &["acl|list"], Task::ReportShared(Report::Users(words().collect())))
        }
        (b"setuser", 4..) => {
            let name = acl::user_name(args.at(3))?;
            let change = Change::SetUser { name, rules: words().skip(1).collect() };
            defer(cx, args, &["acl|setuser"], Task::ChangeShared(change))
        }
        (b"deluser", 4..) => {
            let change = Change::DeleteUsers(acl::names_to_delete(args.tail(1))?);
            defer(cx, args, &["acl|deluser"], Task::ChangeShared(change))
        }
        (b"unset", 4..) => {
            let change = Change::Unset(words().map(Key::User).collect());
            defer(cx, args, &["acl|setuser", "acl|deluser"], Task::ChangeShared(change))
        }
        _ => Err(Fail::Syntax),
    }
}

/// Defers a task, if the client may run all commands in `needs`.
fn defer(cx: &mut Cx<'_>, args: Args<'_>, needs: &[&str], task: Task) -> Done {
    for name in needs {
        let (index, _) = index::entry_named(name).expect("it is in the table");
        let entry = (index::entry(index), index);
        if let Err(denied) = access::check_access(cx.engine, cx.session, entry, args) {
            return Err(access::deny(cx.engine, cx.session, cx.stats, denied, entry, args, cx.now));
        }
    }
    if !cx.config.cluster.shared_settings {
        return Err(not_shared());
    }
    cx.defer(task)
}
