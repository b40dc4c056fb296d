use portolan_core::Resource;
use portolan_files::Printer;

/// Whether a store gets secrets, and resources that contain some.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Secrets {
    Omit,
    Store,
}

/// Whether a resource has a secret that the fleet page hides.
pub(super) fn has_inline_secret(resource: &Resource) -> bool {
    Printer::new().has_secret(resource.type_url().as_str(), &resource.body())
}
