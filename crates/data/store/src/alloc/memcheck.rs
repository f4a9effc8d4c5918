//! Tells valgrind's Memcheck which bytes of the allocator's memory may be used.
//!
//! Without this, a span would look like one valid mapping. Everything in it is *poisoned* instead,
//! except its bitmap and the requested bytes of live blocks. `scripts/memcheck` runs the checks.
//!
//! The requests exist only in x86-64 builds with debug assertions, where each takes a few
//! instructions that have no effect outside valgrind.

const IS_ENABLED: bool = cfg!(all(debug_assertions, target_arch = "x86_64", not(miri)));

/// Client requests, from valgrind.h and memcheck.h. Their numbers are part of valgrind's ABI.
enum Request {
    RunningOnValgrind = 0x1001,
    MallocLikeBlock = 0x1301,
    FreeLikeBlock = 0x1302,
    ResizeInPlaceBlock = 0x130b,
    MakeMemNoAccess = 0x4d43_0000,
    MakeMemUndefined = 0x4d43_0001,
    MakeMemDefined = 0x4d43_0002,
}

/// Whether the process runs under valgrind, with requests enabled.
#[inline(always)]
pub(super) fn is_running() -> bool {
    request(Request::RunningOnValgrind, std::ptr::null(), 0, 0) != 0
}

/// Records a new block of uninitialized bytes.
#[inline(always)]
pub(super) fn note_allocated(block: *const u8, size: usize) {
    request(Request::MallocLikeBlock, block, size, 0);
}

/// Records that a block has changed its size without moving.
#[inline(always)]
pub(super) fn note_resized(block: *const u8, old_size: usize, new_size: usize) {
    request(Request::ResizeInPlaceBlock, block, old_size, new_size);
}

/// Records that a block is free, which poisons it.
#[inline(always)]
pub(super) fn note_freed(block: *const u8) {
    request(Request::FreeLikeBlock, block, 0, 0);
}

/// Makes any access to these bytes an error.
#[inline(always)]
pub(super) fn poison(start: *const u8, size: usize) {
    request(Request::MakeMemNoAccess, start, size, 0);
}

/// Allows access to bytes whose content is valid.
#[inline(always)]
pub(super) fn unpoison(start: *const u8, size: usize) {
    request(Request::MakeMemDefined, start, size, 0);
}

/// Allows access to bytes that must be written before they are used.
#[inline(always)]
pub(super) fn unpoison_uninitialized(start: *const u8, size: usize) {
    request(Request::MakeMemUndefined, start, size, 0);
}

/// Returns valgrind's reply, or 0 without valgrind.
#[inline(always)]
fn request(request: Request, address: *const u8, first: usize, second: usize) -> usize {
    if IS_ENABLED { send(request, address, first, second) } else { 0 }
}

#[cfg(target_arch = "x86_64")]
fn send(request: Request, address: *const u8, first: usize, second: usize) -> usize {
    // Exposing the address keeps the compiler from moving accesses past the request.
    let words = [request as usize, address.expose_provenance(), first, second, 0, 0];
    let mut reply = 0;
    // SAFETY: two full rotations and an exchange of a register with itself change only the flags.
    // Valgrind recognizes the sequence, reads six words at `rax`, and replies in `rdx`.
    unsafe {
        std::arch::asm!(
            "rol rdi, 3",
            "rol rdi, 13",
            "rol rdi, 61",
            "rol rdi, 51",
            "xchg rbx, rbx",
            in("rax") words.as_ptr(),
            inout("rdx") reply,
            options(nostack),
        );
    }
    reply
}

#[cfg(not(target_arch = "x86_64"))]
fn send(_: Request, _: *const u8, _: usize, _: usize) -> usize {
    0
}
