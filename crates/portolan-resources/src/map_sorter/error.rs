use portolan_core::TypeUrl;

/// A [`MapSorter`](super::MapSorter) cannot read its descriptors or a message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MapSortError {
    /// The descriptor set is invalid or incomplete.
    #[error("invalid descriptor set: {reason}")]
    #[non_exhaustive]
    Descriptors {
        /// The fault of the set.
        reason: String,
    },
    /// The sorter has no descriptor for the type of the resource.
    #[error("no descriptor for {:?}; add it with `with_descriptors`", type_url.as_str())]
    #[non_exhaustive]
    UnknownType {
        /// The type of the resource.
        type_url: TypeUrl,
    },
    /// The body is not a protobuf message, or is nested too deeply.
    #[error("the resource {name:?} has {reason}")]
    #[non_exhaustive]
    Malformed {
        /// The name of the resource.
        name: String,
        /// The first fault, with its place.
        reason: String,
    },
}
