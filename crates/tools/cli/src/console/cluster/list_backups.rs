//! `list-backups`: a table for people, or JSON for programs.

use serde_json::json;
use tessera_admin::ops::restore::{self, Overview};
use tessera_admin::size::human;

use super::Manager;
use crate::console::options::{path, text};
use crate::console::session::Failure;
use crate::table::columns;

pub(super) fn run(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Failure> {
    let listed = restore::list(manager, &manager.options.ops, &path(&words[0]));
    let problem = listed.as_ref().err().map(ToString::to_string);
    let backups = listed.unwrap_or_default();
    if manager.wants_json() {
        let problems = problem.as_slice();
        manager
            .print_json(json!({"ok": problem.is_none(), "problems": problems, "backups": backups}));
    } else if !backups.is_empty() {
        let headings = ["BACKUP", "TIME", "KEYS", "SIZE", "STATE"].map(String::from);
        let rows: Vec<_> = [headings].into_iter().chain(backups.iter().map(row)).collect();
        manager.print(columns(&rows));
    } else if problem.is_none() {
        manager.print(format!("There are no backups with a manifest in {}.\n", text(&words[0])));
    }
    problem.map_or(Ok(()), |problem| manager.fail(&format!("[ERR] {problem}")))
}

fn row(backup: &Overview) -> [String; 5] {
    let remarks = [
        (!backup.before_collapse.is_empty(), "key count collapsed"),
        (backup.is_kept, "kept from before the collapse"),
        (!backup.is_dated, "not rotated"),
        (backup.is_default, "default for restore"),
    ];
    let remarks = remarks.into_iter().filter(|(applies, _)| *applies).map(|(_, remark)| remark);
    let state: Vec<&str> = [backup.state].into_iter().chain(remarks).collect();
    let size = backup.bytes.and_then(|bytes| bytes.try_into().ok()).map(human);
    let keys = backup.keys.map(|keys| keys.to_string());
    let [time, keys, size] = [backup.time.clone(), keys, size].map(|it| it.unwrap_or("-".into()));
    [backup.name.clone(), time, keys, size, state.join(", ")]
}
