//! Lists the files of `page/`, so that the program contains them.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=page");
    let mut files = Vec::new();
    list(Path::new("page"), &mut files)?;
    files.sort();
    let mut table = "&[\n".to_owned();
    for file in files {
        let (path, source) = (&file["page".len()..], format!("/{file}"));
        let bytes = format!("include_bytes!(concat!(env!(\"CARGO_MANIFEST_DIR\"), {source:?}))");
        let _ = writeln!(table, "({path:?}, {bytes}),");
    }
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    fs::write(out.join("page.rs"), table + "]")
}

/// Collects the files that a browser may load.
fn list(directory: &Path, files: &mut Vec<String>) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let name = path.to_string_lossy().into_owned();
        if path.is_dir() {
            list(&path, files)?;
        } else if [".html", ".css", ".js", ".svg", "/LICENSE"].iter().any(|end| name.ends_with(end))
        {
            files.push(name);
        }
    }
    Ok(())
}
