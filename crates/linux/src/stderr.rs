//! Standard error of the supervisors and helpers. It is a file on a disk that can be full, where `eprintln!` panics.

/// As `eprintln!`, but a line that cannot be written is dropped.
#[macro_export]
macro_rules! log_line {
    ($($argument:tt)*) => {{
        let line = format!("{}\n", format_args!($($argument)*));
        let _ = std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes());
    }};
}
