//! Builds mimalloc with an alignment of 8 bytes, which gives it a size class for each word up to 64
//! bytes (docs/decisions.md, "Memory").
//!
//! `libmimalloc-sys` takes that option only from the environment, which `cargo install` does not
//! set. So its sources are compiled once more here. The linker meets this archive first, and then
//! needs nothing of the stock one.

use std::env;
use std::error::Error;
use std::path::PathBuf;

fn main() -> Result<(), Box<dyn Error>> {
    let include = env::var_os("DEP_MIMALLOC_INCLUDE_DIR").ok_or("libmimalloc-sys names none")?;
    let include = PathBuf::from(include);
    cc::Build::new()
        .file(include.with_file_name("src").join("static.c"))
        .include(&include)
        .define("MI_MAX_ALIGN_SIZE", "8")
        .define("MI_DEBUG", "0")
        .flag("-ftls-model=initial-exec")
        .opt_level(3)
        .warnings(false)
        // The crate `mimalloc` calls it too, and the linker comes to that only after this archive.
        .link_lib_modifier("+whole-archive")
        .try_compile("mimalloc_by_words")?;
    println!("cargo::rerun-if-changed=build.rs");
    Ok(())
}
