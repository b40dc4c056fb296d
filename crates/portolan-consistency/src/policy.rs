/// How a check handles findings of one kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Policy {
    /// Leaves them out of the report.
    Ignore,
    /// Reports them.
    Warn,
    /// Reports them and [denies](crate::Report::is_denied) the snapshot. The publish loop does not publish a denied
    /// snapshot.
    Deny,
}
