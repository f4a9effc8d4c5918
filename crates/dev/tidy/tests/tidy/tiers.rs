//! Every test program runs in exactly one tier.

use crate::{metadata, none, root};

/// These need an earlier release or a build for Arm, so they are run by hand (CONTRIBUTING.md).
const OUTSIDE_CI: [&str; 2] = ["upgrade", "architectures"];

#[test]
fn the_full_tier_runs_the_programs_that_the_quick_tier_leaves_out() {
    let script = std::fs::read_to_string(root().join("scripts/test-all")).expect("it is there");
    let metadata = metadata();
    let packages = metadata["packages"].as_array().expect("a list");
    let targets =
        packages.iter().flat_map(|package| package["targets"].as_array().expect("a list"));
    let mut complaints = Vec::new();
    for target in targets.filter(|target| target["kind"][0] == "test") {
        let name = target["name"].as_str().expect("names are text");
        let is_quick = target["test"] == true;
        let is_full = script.contains(&format!("--test {name}\n"));
        if is_quick == is_full && !OUTSIDE_CI.contains(&name) {
            complaints.push(format!("{} is in both tiers or in neither", target["src_path"]));
        }
    }
    none(complaints);
}
