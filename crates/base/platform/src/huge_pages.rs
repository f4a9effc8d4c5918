//! Transparent huge pages, which only Linux has. Elsewhere these calls do nothing.

use rustix::io::Result;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Whether [`disable_on_faults`] has turned huge pages off, and not the process's parent.
static IS_DISABLED_HERE: AtomicBool = AtomicBool::new(false);

/// Keeps page faults from allocating huge pages in the whole process, whatever is advised.
pub fn disable_on_faults() {
    #[cfg(not(portable))]
    {
        use nix::sys::prctl::{get_thp_disable, set_thp_disable};
        if get_thp_disable() == Ok(false) {
            IS_DISABLED_HERE.store(set_thp_disable(true).is_ok(), Relaxed);
        }
    }
}

/// Advises the system whether page faults in a range should allocate huge pages. This does not
/// allocate.
///
/// # Safety
/// The range is mapped, and starts at a page.
pub unsafe fn advise(start: *mut u8, len: usize, is_wanted: bool) {
    // SAFETY: the caller's promise.
    unsafe { set_advice(start, len, is_wanted && !IS_DISABLED_HERE.load(Relaxed)) }
}

/// # Safety
/// As for [`advise`].
unsafe fn set_advice(start: *mut u8, len: usize, is_wanted: bool) {
    #[cfg(not(portable))]
    {
        use rustix::mm::{Advice, madvise};
        let advice = if is_wanted { Advice::LinuxHugepage } else { Advice::LinuxNoHugepage };
        // SAFETY: the advice does not change any content.
        let _ = unsafe { madvise(start.cast(), len, advice) };
    }
    #[cfg(portable)]
    let _ = (start, len, is_wanted);
}

/// The size of a huge page, if [`collapse`] may be called: [`disable_on_faults`] is in effect, and
/// the administrator has not turned huge pages off, which the kernel would ignore.
pub fn collapsed_size() -> Option<usize> {
    let read =
        |name| std::fs::read_to_string(format!("/sys/kernel/mm/transparent_hugepage/{name}"));
    if !IS_DISABLED_HERE.load(Relaxed) || read("enabled").ok()?.contains("[never]") {
        return None;
    }
    read("hpage_pmd_size").ok()?.trim().parse().ok()
}

/// Splits the huge page that a range is a part of. Otherwise its memory stays in use, and counts
/// for the cgroup, long after that part was discarded.
///
/// # Safety
/// The range consists of whole pages of a mapping.
pub unsafe fn split(start: *mut u8, len: usize) {
    // SAFETY: the caller's promise. The advice changes no content.
    #[cfg(not(portable))]
    let _ = unsafe { rustix::mm::madvise(start.cast(), len, rustix::mm::Advice::LinuxCold) };
    #[cfg(portable)]
    let _ = (start, len);
}

/// Moves a range into huge pages. Threads that touch it meanwhile wait for the copy, but not for
/// the allocation. Only one thread may call this.
///
/// # Errors
/// `INVAL` before Linux 6.1. Any other error means that there is no huge page just now.
///
/// # Safety
/// The range is a private, anonymous, writable mapping, and is aligned to [`collapsed_size`].
pub unsafe fn collapse(start: *mut u8, len: usize) -> Result<()> {
    #[cfg(not(portable))]
    {
        use nix::errno::Errno;
        use nix::sys::prctl::set_thp_disable;
        /// The C libraries of older systems lack this number.
        const MADV_COLLAPSE: i32 = 25;
        // The kernel refuses while huge pages are off for the process or for the range.
        let _ = set_thp_disable(false);
        // SAFETY: the caller's promise. None of the calls changes any content.
        let collapsed = unsafe {
            set_advice(start, len, true);
            let collapsed = Errno::result(nix::libc::madvise(start.cast(), len, MADV_COLLAPSE));
            set_advice(start, len, false);
            collapsed
        };
        let _ = set_thp_disable(true);
        collapsed.map(drop).map_err(|errno| rustix::io::Errno::from_raw_os_error(errno as i32))
    }
    #[cfg(portable)]
    {
        let _ = (start, len);
        Err(rustix::io::Errno::INVAL)
    }
}
