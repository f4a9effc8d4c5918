//! The finding about an old backup.

use super::Find;
use crate::survey::Survey;

const HOUR: u64 = 3600;
/// A daily backup may be two hours late. The alert `TesseraBackupOld` has the same limit.
const OLD_AFTER: u64 = 26 * HOUR;

pub(super) fn examine(survey: &Survey, find: &mut Find<'_>) {
    let reports = || survey.nodes.iter().filter_map(|node| node.checkup.backup);
    // A node that was down or has joined since has missed the last backup.
    let what = match reports().filter_map(|report| report.age).min() {
        Some(age) if age > OLD_AFTER => {
            format!("The last complete backup is {} hours old", age / HOUR)
        }
        None if survey.is_durable() && reports().any(|report| report.uptime > OLD_AFTER) => {
            "No backup of this durable cluster is on record".to_owned()
        }
        _ => return,
    };
    find(false, what, "Run `tessera cluster backup`, and read the log of its timer or CronJob.");
}

#[cfg(test)]
mod tests {
    use super::super::{examine, tests::healthy};
    use super::HOUR;
    use crate::checkup::LastBackup;

    #[test]
    fn the_newest_backup_that_any_node_knows_counts() {
        let mut survey = healthy();
        let report = |hours: Option<u64>| {
            Some(LastBackup { age: hours.map(|hours| hours * HOUR), uptime: 99 * HOUR })
        };
        survey.nodes[0].checkup.backup = report(None);
        assert_eq!(examine(&survey), [], "a cache needs none");
        survey.nodes[1].checkup.backup = report(Some(50));
        assert_eq!(examine(&survey)[0].what, "The last complete backup is 50 hours old");
        survey.nodes[2].checkup.backup = report(Some(25));
        assert_eq!(examine(&survey), []);
    }
}
