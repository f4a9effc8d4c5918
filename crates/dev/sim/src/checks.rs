//! The checks that a build needs for simulations.
//!
//! Without debug assertions no `validate()` runs, and without overflow checks a wrong offset or
//! epoch wraps silently. A sweep would then pass without having checked either.

use std::hint::black_box;
use std::panic;
use std::sync::OnceLock;

static MAY_RUN: OnceLock<bool> = OnceLock::new();

/// Allows any build from now on. This is for measurements of clusters whose size makes the
/// assertions too slow.
pub fn waive_checks() {
    MAY_RUN.get_or_init(|| true);
}

/// Refuses a build without debug assertions or overflow checks.
///
/// # Panics
/// In such a build.
pub fn require_checks() {
    assert!(
        *MAY_RUN.get_or_init(|| cfg!(debug_assertions) && !overflow_wraps()),
        "simulations need debug assertions and overflow checks. Use `--profile fast` instead of \
         `--release`, as in `cargo test --workspace --profile fast --test scenarios`"
    );
}

/// Stable Rust has no `cfg(overflow_checks)`, so this tries an overflow. That needs unwinding,
/// which tests have in every profile.
fn overflow_wraps() -> bool {
    if cfg!(panic = "abort") {
        return false;
    }
    let hook = panic::take_hook();
    panic::set_hook(Box::new(|_| {}));
    let sum = panic::catch_unwind(|| black_box(u8::MAX) + 1);
    panic::set_hook(hook);
    sum.is_ok()
}
