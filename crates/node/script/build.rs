//! Builds Lua 5.1 with a string hash that reads every byte, and with the arithmetic of x86-64 on
//! every processor.
//!
//! Stock Lua hashes at most 32 bytes of a string. Long names that differ only in the skipped bytes
//! then share one chain of the string table, and handling N of them takes N² steps.
//!
//! `lua-src` compiles the stock sources. This script compiles changed copies of some, and links
//! them with the other objects. `mlua-sys` has the feature `external`, so it builds no Lua.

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

/// C leaves the conversion of a number that does not fit undefined. Arm saturates, so that
/// `string.format('%x', -1)` would be `0`. These functions give the results of GCC on x86-64.
const CONVERSIONS: &str = "
#include <stdint.h>

static inline int64_t to_signed(double number) {
  return number >= -0x1p63 && number < 0x1p63 ? (int64_t)number : INT64_MIN;
}

static inline uint64_t to_unsigned(double number) {
  if (number >= 0x1p64) return 0;
  return number >= 0x1p63 ? (uint64_t)number : (uint64_t)to_signed(number);
}

static inline int to_int(double number) {
  return number >= -0x1p31 && number < 0x1p31 ? (int)number : INT32_MIN;
}
";

/// A change to one of Lua's source files.
struct Patch {
    /// The file's name without `.c`.
    name: &'static str,
    /// Code that goes before the file's own.
    prelude: &'static str,
    /// Stock texts, and what replaces them.
    replacements: &'static [(&'static str, &'static str)],
}

const HASH_PATCH: Patch =
    Patch { name: "lstring", prelude: HASH_WORDS, replacements: &[(STOCK_STEP, NEW_STEP)] };

/// For processors other than x86-64. Lua's other conversions are checked or out of scripts' reach.
const CONVERSION_PATCHES: [Patch; 2] = [
    Patch {
        name: "lapi",
        prelude: CONVERSIONS,
        replacements: &[("lua_number2integer(res, num);", "res = to_signed(num);")],
    },
    Patch {
        name: "lstrlib",
        prelude: CONVERSIONS,
        replacements: &[
            ("(int)luaL_checknumber(L, arg)", "to_int(luaL_checknumber(L, arg))"),
            (
                "(LUA_INTFRM_T)luaL_checknumber(L, arg)",
                "(LUA_INTFRM_T)to_signed(luaL_checknumber(L, arg))",
            ),
            (
                "(unsigned LUA_INTFRM_T)luaL_checknumber(L, arg)",
                "(unsigned LUA_INTFRM_T)to_unsigned(luaL_checknumber(L, arg))",
            ),
        ],
    },
];

/// Lua's `%` is `a - floor(a / b) * b`. Compilers for Arm would fuse the last two operations, and
/// round once where x86-64 rounds twice.
const NO_FUSING: &str = "-ffp-contract=off";

/// Without this flag the linker decides where in a cache line the interpreter's loop starts. On a
/// Xeon, that changes the speed of a counting loop by 15 % from one build to the next.
const ALIGN: &str = "-falign-functions=64";

fn main() -> Result<(), Box<dyn Error>> {
    let out = PathBuf::from(env::var_os("OUT_DIR").ok_or("cargo sets OUT_DIR")?);
    let mut built = build_stock(&out.join("stock"))?;
    let mut patches = vec![HASH_PATCH];
    if env::var("CARGO_CFG_TARGET_ARCH")? != "x86_64" {
        patches.extend(CONVERSION_PATCHES);
    }
    let mut build = cc::Build::new();
    for patch in patches {
        let source = source_of(patch.name, &built)?;
        let changed = out.join(format!("{}.c", patch.name));
        fs::write(&changed, patch.apply(&source)?)?;
        build.file(changed).include(source.parent().ok_or("the source is in no directory")?);
        built.retain(|path| !is_named(path, &format!("{}.o", patch.name)));
    }
    // `lua-src` does the same, and the checks are in `lapi.c`.
    if cfg!(debug_assertions) {
        build.define("LUA_USE_APICHECK", None);
    }
    build
        .objects(built.iter().filter(|path| is_named(path, ".o")))
        .opt_level(2)
        .warnings(false)
        // `mlua-sys` calls Lua too, and the linker comes to it only after this archive.
        .link_lib_modifier("+whole-archive")
        .try_compile("lua")?;
    println!("cargo::rerun-if-changed=build.rs");
    Ok(())
}

impl Patch {
    /// The changed text of the file at `source`.
    fn apply(&self, source: &Path) -> Result<String, Box<dyn Error>> {
        let mut text = fs::read_to_string(source)?;
        for (stock, new) in self.replacements {
            if !text.contains(stock) {
                return Err(format!("{} lacks `{stock}`", source.display()).into());
            }
            text = text.replace(stock, new);
        }
        Ok(format!("{}{text}", self.prelude))
    }
}

fn is_named(path: &Path, end: &str) -> bool {
    path.to_string_lossy().ends_with(end)
}

/// The path of the source file `name.c`, given the files that the compiler has written.
fn source_of(name: &str, built: &[PathBuf]) -> Result<PathBuf, Box<dyn Error>> {
    let rule = built.iter().find(|path| is_named(path, &format!("{name}.d")));
    let rule = fs::read_to_string(rule.ok_or("the C compiler has ignored -MD")?)?;
    let source = source_in(&rule, &format!("{name}.c"));
    Ok(source.ok_or(format!("the C compiler has not named {name}.c"))?)
}

/// Compiles stock Lua in `directory`. Gives the files that the compiler has written, sorted.
///
/// `lua-src` does not tell where its sources are. With `-MD` the compiler does: it writes a rule
/// for `make` beside each object.
fn build_stock(directory: &Path) -> Result<Vec<PathBuf>, Box<dyn Error>> {
    if directory.exists() {
        fs::remove_dir_all(directory)?;
    }
    let flags = format!("{} {ALIGN} {NO_FUSING} -MD", env::var("CFLAGS").unwrap_or_default());
    // SAFETY: the build script has no other thread yet.
    unsafe { env::set_var("CFLAGS", flags) };
    let lua = lua_src::Build::new().out_dir(directory).opt_level("2").try_build(lua_src::Lua51)?;
    let files = fs::read_dir(lua.lib_dir())?.map(|entry| entry.map(|entry| entry.path()));
    let mut files = files.collect::<Result<Vec<_>, _>>()?;
    files.sort();
    Ok(files)
}

/// The path of a source file in a rule for `make`, which escapes spaces, `#` and `$`.
fn source_in(rule: &str, file: &str) -> Option<PathBuf> {
    let rule = rule.replace("\\ ", "\0").replace("\\#", "#").replace("$$", "$");
    let path = rule.split_ascii_whitespace().find(|word| word.ends_with(file))?;
    Some(path.replace('\0', " ").into())
}
