//! The limit of open files, which decides how many proxies can connect.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The limits to try. The first is the default maximum of Linux. macOS has no hard limit, but denies a soft limit
/// above the maximum of its kernel, which is at least the last one.
const LIMITS: [u64; 3] = [1_048_576, 61_440, 10_240];

/// Raises the soft limit towards the hard one. systemd and most shells set it to 1,024 for programs that use `select`.
pub(super) fn raise_limit() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let Some(soft) = current else {
        return;
    };
    let mut last_error = None;
    for limit in LIMITS {
        let wanted = limit.min(maximum.unwrap_or(u64::MAX));
        if wanted <= soft {
            break;
        }
        let current = Some(wanted);
        match setrlimit(Resource::Nofile, Rlimit { current, maximum }) {
            Ok(()) => return,
            Err(error) => last_error = Some(error),
        }
    }
    if let Some(error) = last_error {
        tracing::warn!(%error, limit = soft, "cannot raise the limit of open files");
    }
}
