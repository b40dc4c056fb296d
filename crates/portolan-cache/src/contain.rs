use portolan_core::internal::catch_panic;

/// Runs external code and ignores its panic, which the process's panic hook has already reported.
///
/// The caller must be able to continue as if the call had returned.
pub(crate) fn contain(call: impl FnOnce()) {
    let _reported = catch_panic(call);
}
