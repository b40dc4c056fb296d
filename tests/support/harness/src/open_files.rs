//! The limit of open files, which all tests of a program share.

/// Raises the soft limit of this process, for a test with many sockets. The default of macOS is 256, and Windows has no such limit.
///
/// # Panics
/// The system denies a limit that is within its hard limit.
pub fn raise_open_file_limit() {
    #[cfg(unix)]
    {
        use rustix::process::{Resource, getrlimit, setrlimit};

        // macOS has no hard limit, but can deny a larger number.
        const ENOUGH: u64 = 10_240;

        let mut limit = getrlimit(Resource::Nofile);
        let wanted = limit.maximum.map_or(ENOUGH, |hard| hard.min(ENOUGH));
        if limit.current.is_some_and(|soft| soft < wanted) {
            limit.current = Some(wanted);
            setrlimit(Resource::Nofile, limit).expect("the hard limit permits this soft limit");
        }
    }
}
