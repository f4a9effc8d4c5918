//! The findings about certificates that expire, and about transactions in doubt.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Find, places};
use crate::survey::{NodeStatus, Survey};
use crate::view::show_slots;

const SECONDS_PER_DAY: u64 = 86_400;

/// How many days before its expiry a certificate is reported.
const NOTICE_DAYS: u64 = 30;

/// A younger transaction is probably just being committed.
const IN_DOUBT_AFTER: Duration = Duration::from_secs(2);

pub(super) fn examine(survey: &Survey, find: &mut Find<'_>) {
    certificates(survey, find);
    transactions(survey, find);
}

fn certificates(survey: &Survey, find: &mut Find<'_>) {
    let mut expiring: BTreeMap<(u64, &str), Vec<&NodeStatus>> = BTreeMap::new();
    for node in &survey.nodes {
        for certificate in &node.checkup.certificates {
            let seconds = u64::try_from(certificate.seconds_left).unwrap_or(0);
            let days = seconds.div_ceil(SECONDS_PER_DAY);
            if days <= NOTICE_DAYS {
                expiring.entry((days, certificate.kind)).or_default().push(node);
            }
        }
    }
    for ((days, kind), nodes) in expiring {
        let when = match days {
            0 => "has expired".to_owned(),
            1 => "expires within a day".to_owned(),
            _ => format!("expires within {days} days"),
        };
        find(
            days == 0,
            format!("The TLS {kind} certificate of {} {when}", places(nodes.into_iter())),
            "New connections fail with an expired certificate. Renew it. Without \
             tls-auto-reload-interval, load the file with SIGHUP or CONFIG SET.",
        );
    }
}

fn transactions(survey: &Survey, find: &mut Find<'_>) {
    for node in &survey.nodes {
        for transaction in node.checkup.transactions.iter().filter(|one| one.age > IN_DOUBT_AFTER) {
            let slot = transaction.decider;
            let replying = survey.nodes.iter().map(|node| (&node.slots, &node.place));
            let missing = survey.missing.iter().map(|node| (&node.slots, &node.place));
            let owner = replying.chain(missing).find(|(slots, _)| slots.contains(slot));
            find(
                true,
                format!(
                    "Transaction {} has been in doubt on {} for {} s. It blocks keys in the slots \
                     {}. The owner of slot {slot} ({}) has the decision",
                    transaction.id,
                    node.place,
                    transaction.age.as_secs(),
                    show_slots(&transaction.slots),
                    owner.map_or("none", |(_, place)| place)
                ),
                "It ends by itself when the node reaches that owner. Bring that shard back, or \
                 repair the network between the two.",
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use tessera_client::Reply;

    use super::super::examine;
    use super::super::tests::healthy;
    use crate::checkup::Checkup;

    fn found(info: &str, transactions: &Reply) -> Vec<(bool, String)> {
        let mut survey = healthy();
        survey.nodes[0].checkup = Checkup::read(info, transactions);
        examine(&survey).into_iter().map(|one| (one.is_urgent, one.what)).collect()
    }

    #[test]
    fn a_certificate_is_reported_in_its_last_month() {
        let with = |serial: &str, left: i64| {
            let info =
                format!("tls_ca_cert_serial:{serial}\r\ntls_ca_cert_expires_in_seconds:{left}\r\n");
            found(&info, &Reply::Error(b"ERR unknown subcommand".to_vec()))
        };
        let subject = "The TLS CA certificate of 10.0.0.0:7000";
        assert_eq!(with("none", 0), []);
        assert_eq!(with("0A", 31 * 86_400), []);
        assert_eq!(with("0A", 90_000), [(false, format!("{subject} expires within 2 days"))]);
        assert_eq!(with("0A", -5), [(true, format!("{subject} has expired"))]);
    }

    #[test]
    fn a_transaction_is_listed_after_two_seconds() {
        let bulk = |text: &str| Reply::Bulk(text.into());
        let entry = |id: &str, age: i64| {
            let fields = [
                [bulk("id"), bulk(id)],
                [bulk("age-ms"), Reply::Integer(age)],
                [bulk("decider-slot"), Reply::Integer(1)],
                [bulk("slots"), Reply::Array(vec![Reply::Integer(0), Reply::Integer(3)])],
            ];
            Reply::Array(fields.concat())
        };
        let reply = Reply::Array(vec![entry("young", 1900), entry("old", 5000)]);
        let expected = "Transaction old has been in doubt on 10.0.0.0:7000 for 5 s. It blocks keys \
                        in the slots [0],[3]. The owner of slot 1 (10.0.0.1:7000) has the decision";
        assert_eq!(found("", &reply), [(true, expected.to_owned())]);
    }
}
