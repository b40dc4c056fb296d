/// The exit codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Exit {
    Good = 0,
    /// The fleet needs attention, or a command has not reached all nodes.
    Bad = 1,
    /// The request failed or was denied.
    Error = 2,
    /// For `status`: a change is on its way. For the other commands: nothing happened.
    Open = 3,
}
