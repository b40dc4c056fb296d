/// The default limit on connections: seven eighths of the file descriptors that the process may open.
pub(crate) fn max_connections() -> usize {
    match available() {
        Some(descriptors) => descriptors - descriptors / 8,
        None => usize::MAX,
    }
}

/// The limit for a port beside xDS, such as that of the fleet page. Two such ports take half of the descriptors that
/// xDS leaves, so files can still be opened.
#[must_use]
pub fn max_http_connections() -> usize {
    // A browser opens six connections.
    (available().unwrap_or(usize::MAX) / 32).clamp(8, 1_024)
}

#[cfg(unix)]
fn available() -> Option<usize> {
    use rustix::process::{Resource, getrlimit};

    let soft = getrlimit(Resource::Nofile).current?;
    usize::try_from(soft).ok()
}

#[cfg(not(unix))]
fn available() -> Option<usize> {
    None
}
