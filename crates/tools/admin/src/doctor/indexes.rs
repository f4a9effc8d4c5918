//! Search indexes of another server that could not be taken over whole.

use std::collections::BTreeSet;

use super::Find;
use crate::survey::Survey;

pub(super) fn examine(survey: &Survey, find: &mut Find<'_>) {
    let lines: BTreeSet<_> = survey.nodes.iter().flat_map(|node| &node.checkup.left_out).collect();
    for line in lines {
        find(
            false,
            format!("The search index {line}"),
            "Its results can differ from the other server's. Create it again with supported \
             options, or drop it. `FT.CONFIG SET LEFT_OUT none` accepts all such differences.",
        );
    }
}
