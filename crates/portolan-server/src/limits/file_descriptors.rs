/// The default limit on connections: seven eighths of the file descriptors that the process may open.
pub(crate) fn max_connections() -> usize {
    match available() {
        Some(descriptors) => descriptors - descriptors / 8,
        None => usize::MAX,
    }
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
