//! Builds the program of an earlier commit from the repository's history.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The commit of the previous release.
const PREVIOUS: &str = "cff4d89248e43b90d4bb204c81997897e1bd67a5";

/// The environment variable that names another commit.
const VARIABLE: &str = "TESSERA_UPGRADE_FROM";

/// The environment variable with the absolute path of a program that is already built.
const PROGRAM_VARIABLE: &str = "TESSERA_UPGRADE_PROGRAM";

/// A profile that behaves like a release build, but compiles as quickly as possible.
const PROFILE: [&str; 5] =
    ["inherits='release'", "opt-level=0", "debug=false", "lto='off'", "codegen-units=16"];

/// Returns the program to upgrade from. It is built on first use and kept for later runs.
pub(crate) fn program() -> PathBuf {
    if let Some(path) = std::env::var_os(PROGRAM_VARIABLE) {
        return fs::canonicalize(path).expect(PROGRAM_VARIABLE);
    }
    let name = std::env::var(VARIABLE).unwrap_or_else(|_| PREVIOUS.to_owned());
    let commit = resolve(&name);
    let root = Path::new(env!("CARGO_TARGET_TMPDIR")).join("releases");
    fs::create_dir_all(root.join(&commit)).expect("the target directory is writable");
    let lock = File::create(root.join("lock")).expect("the target directory is writable");
    lock.lock().expect("the file can be locked");
    let program = root.join(&commit).join("tessera");
    if !program.exists() {
        let source = root.join("source");
        export(&commit, &source);
        let built = build(&source, &root.join("target"));
        // An interrupted copy must not be taken for the program.
        let partial = program.with_extension("partial");
        fs::copy(built, &partial).expect("the program was built");
        fs::rename(partial, &program).expect("the target directory is writable");
    }
    program
}

fn git() -> Command {
    let mut git = Command::new("git");
    git.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."));
    git
}

fn resolve(name: &str) -> String {
    let revision = format!("{name}^{{commit}}");
    let output = git().args(["rev-parse", "--verify", "--quiet", &revision]).output();
    let output = output.expect("this test needs git");
    assert!(
        output.status.success(),
        "commit {name} is not in this repository. In a shallow clone, run `git fetch --unshallow` \
         first. {VARIABLE} selects another commit.\n{}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

fn export(commit: &str, source: &Path) {
    if source.exists() {
        fs::remove_dir_all(source).expect("the last export can be removed");
    }
    fs::create_dir(source).expect("the target directory is writable");
    let archive = source.with_extension("tar");
    run(git().args(["archive", "--output"]).arg(&archive).arg(commit));
    // With `-m` the files get the current time, so Cargo does not reuse another commit's crates.
    run(Command::new("tar").arg("-xmf").arg(&archive).current_dir(source));
}

fn build(source: &Path, target: &Path) -> PathBuf {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--locked", "--package", "tessera", "--profile", "unoptimised"]);
    for setting in PROFILE {
        cargo.args(["--config", &format!("profile.unoptimised.{setting}")]);
    }
    run(cargo.arg("--target-dir").arg(target).current_dir(source));
    target.join("unoptimised/tessera")
}

#[track_caller]
fn run(command: &mut Command) {
    let status = command.status();
    assert!(status.as_ref().is_ok_and(|status| status.success()), "{command:?}: {status:?}");
}
