//! Replacements for the standard printing macros, which panic when a pipe is closed.
//!
//! A closed standard output ends the program quietly. A closed standard error is ignored, so that
//! the work is finished and the exit code still reports its result.

macro_rules! println {
    ($($format:tt)*) => {
        $crate::print(format!($($format)*) + "\n")
    };
}

macro_rules! eprint {
    ($($format:tt)*) => {{
        let _ = std::io::Write::write_fmt(&mut std::io::stderr(), format_args!($($format)*));
    }};
}

macro_rules! eprintln {
    () => {
        eprint!("\n")
    };
    ($($format:tt)*) => {
        eprint!("{}\n", format_args!($($format)*))
    };
}
