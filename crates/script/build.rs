//! Builds Lua 5.1 with a string hash that reads every byte.
//!
//! Stock Lua hashes at most 32 bytes of a string. Long names that differ only in the skipped bytes
//! then share one chain of the string table, and handling N of them takes N² steps.
//!
//! `lua-src` compiles the stock sources. This script compiles a changed copy of `lstring.c`, and
//! links it with the other objects. `mlua-sys` has the feature `external`, so it builds no Lua.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::{env, fs};

/// The statement of `luaS_newlstr` that decides how many bytes the hash skips.
const STOCK_STEP: &str = "size_t step = (l>>5)+1;";

/// Its replacement. Up to 128 bytes Lua's own loop reads every byte, so tables with such keys are
/// traversed in the same order as in Redis. A step beyond the length skips that loop.
const NEW_STEP: &str = "size_t step = l <= 128 ? 1 : (h = hash_words(str, l), l + 1);";

/// The hash of longer strings. It reads eight bytes a step, since large values are hashed too.
const HASH_WORDS: &str = "
#include <stdint.h>
#include <string.h>

static const uint64_t ODD = UINT64_C(0x9e3779b97f4a7c15);

static uint64_t mix_word(uint64_t hash, const char *bytes) {
  uint64_t word;
  memcpy(&word, bytes, sizeof word);
  hash = (hash ^ word) * ODD;
  return hash ^ (hash >> 32);
}

static unsigned int hash_words(const char *bytes, size_t len) {
  uint64_t hash = len;
  size_t at;
  for (at = 0; at + 8 <= len; at += 8) hash = mix_word(hash, bytes + at);
  hash = mix_word(hash, bytes + len - 8);
  /* Lua uses the low bits, which must depend on the last bytes too. */
  return (unsigned int)((hash * ODD) >> 32);
}
";

/// Without this flag the linker decides where in a cache line the interpreter's loop starts. On a
/// Xeon, that changes the speed of a counting loop by 15 % from one build to the next.
const ALIGN: &str = "-falign-functions=64";

fn main() -> Result<(), Box<dyn Error>> {
    let out = PathBuf::from(env::var_os("OUT_DIR").ok_or("cargo sets OUT_DIR")?);
    let built = build_stock(&out.join("stock"))?;
    let is_named = |path: &Path, end: &str| path.to_string_lossy().ends_with(end);
    let rule = built.iter().find(|path| is_named(path, "lstring.d"));
    let rule = fs::read_to_string(rule.ok_or("the C compiler has ignored -MD")?)?;
    let source = source_in(&rule).ok_or("the C compiler has not named lstring.c")?;
    let text = fs::read_to_string(&source)?;
    if !text.contains(STOCK_STEP) {
        return Err(format!("{} lacks `{STOCK_STEP}`", source.display()).into());
    }
    let changed = out.join("lstring.c");
    fs::write(&changed, format!("{HASH_WORDS}{}", text.replace(STOCK_STEP, NEW_STEP)))?;
    cc::Build::new()
        .file(changed)
        .objects(built.iter().filter(|path| is_named(path, ".o") && !is_named(path, "lstring.o")))
        .include(source.parent().ok_or("lstring.c is in no directory")?)
        .opt_level(2)
        .warnings(false)
        // `mlua-sys` calls Lua too, and the linker comes to it only after this archive.
        .link_lib_modifier("+whole-archive")
        .try_compile("lua")?;
    println!("cargo::rerun-if-changed=build.rs");
    Ok(())
}

/// Compiles stock Lua in `directory`. Gives the files that the compiler has written, sorted.
///
/// `lua-src` does not tell where its sources are. With `-MD` the compiler does: it writes a rule
/// for `make` beside each object.
fn build_stock(directory: &Path) -> Result<Vec<PathBuf>, Box<dyn Error>> {
    if directory.exists() {
        fs::remove_dir_all(directory)?;
    }
    let flags = format!("{} {ALIGN} -MD", env::var("CFLAGS").unwrap_or_default());
    // SAFETY: the build script has no other thread yet.
    unsafe { env::set_var("CFLAGS", flags) };
    let lua = lua_src::Build::new().out_dir(directory).opt_level("2").try_build(lua_src::Lua51)?;
    let files = fs::read_dir(lua.lib_dir())?.map(|entry| entry.map(|entry| entry.path()));
    let mut files = files.collect::<Result<Vec<_>, _>>()?;
    files.sort();
    Ok(files)
}

/// The path of `lstring.c` in a rule for `make`, which escapes spaces, `#` and `$`.
fn source_in(rule: &str) -> Option<PathBuf> {
    let rule = rule.replace("\\ ", "\0").replace("\\#", "#").replace("$$", "$");
    let path = rule.split_ascii_whitespace().find(|word| word.ends_with("lstring.c"))?;
    Some(path.replace('\0', " ").into())
}
