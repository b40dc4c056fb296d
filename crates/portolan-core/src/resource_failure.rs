use std::fmt;

use bytes::{BufMut, BytesMut};

use crate::resource::{Entries, EntryBytes};
use crate::wire::{field_len, put_field};
use crate::{Name, ResourceError};

mod field {
    /// `resource_errors` of the two responses.
    pub(super) const DELTA_ERRORS: u8 = 9;
    pub(super) const SOTW_ERRORS: u8 = 7;
    pub(super) const RESOURCE_NAME: u8 = 1;
    /// Field of `ResourceName`.
    pub(super) const NAME: u8 = 1;
    pub(super) const ERROR_DETAIL: u8 = 2;
    /// Key of the code in `google.rpc.Status`.
    pub(super) const CODE: u8 = 1 << 3;
    pub(super) const MESSAGE: u8 = 2;
}

/// The reason why a resource is unavailable. Clients that subscribed to the name receive it in `resource_errors`,
/// so its text must not contain a secret.
///
/// The server sends an error once, and again when it changes. For clients that do not support `resource_errors`, the
/// resource is missing: a SotW response does not contain it, and a delta response lists it as removed if the code is
/// `NOT_FOUND`.
///
/// ```
/// use portolan_core::{Lookup, ResourceFailure, Snapshot, well_known::CLUSTER};
///
/// let mut builder = Snapshot::builder();
/// builder.upsert_failure(CLUSTER, "a", ResourceFailure::unavailable("the registry does not answer"))?;
/// let snapshot = builder.build();
/// assert!(matches!(snapshot.lookup(&CLUSTER, "a"), Lookup::Error(_)));
/// assert!(snapshot.is_empty());
/// # Ok::<(), portolan_core::ResourceError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResourceFailure {
    code: FailureCode,
    message: String,
}

/// The kind of a resource error. Clients keep a resource during a transient error, and may drop it if the error is in
/// the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum FailureCode {
    /// `UNKNOWN`: a transient error.
    Unknown,
    /// `NOT_FOUND`: the resource does not exist. This is equivalent to removing it, but adds a reason.
    NotFound,
    /// `PERMISSION_DENIED`: the client lacks permission.
    PermissionDenied,
    /// `INTERNAL`: a transient error.
    Internal,
    /// `UNAVAILABLE`: a transient error.
    Unavailable,
}

impl FailureCode {
    /// The number of the gRPC status code.
    #[must_use]
    pub const fn number(self) -> u8 {
        match self {
            Self::Unknown => 2,
            Self::NotFound => 5,
            Self::PermissionDenied => 7,
            Self::Internal => 13,
            Self::Unavailable => 14,
        }
    }
}

impl fmt::Display for FailureCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unknown => "UNKNOWN",
            Self::NotFound => "NOT_FOUND",
            Self::PermissionDenied => "PERMISSION_DENIED",
            Self::Internal => "INTERNAL",
            Self::Unavailable => "UNAVAILABLE",
        })
    }
}

impl ResourceFailure {
    /// Creates an error. The message appears in the client's log.
    pub fn new(code: FailureCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
        }
    }

    /// Creates an error from a gRPC status code. Codes without a [`FailureCode`] become `UNKNOWN`, because the xDS
    /// specification does not define their effect.
    ///
    /// # Errors
    /// [`ResourceError::NoFailure`] if the code is `OK`.
    #[doc(hidden)]
    pub fn from_code(code: i32, message: impl Into<String>) -> Result<Self, ResourceError> {
        let code = match code {
            0 => return Err(ResourceError::NoFailure { code }),
            5 => FailureCode::NotFound,
            7 => FailureCode::PermissionDenied,
            13 => FailureCode::Internal,
            14 => FailureCode::Unavailable,
            _ => FailureCode::Unknown,
        };
        Ok(Self::new(code, message))
    }

    /// Creates an error with code [`FailureCode::NotFound`].
    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(FailureCode::NotFound, message)
    }

    /// Creates an error with code [`FailureCode::Unavailable`].
    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(FailureCode::Unavailable, message)
    }

    /// The kind.
    #[must_use]
    pub fn code(&self) -> FailureCode {
        self.code
    }

    /// The message.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.message
    }

    /// Whether clients treat the resource as removed.
    #[must_use]
    pub fn is_not_found(&self) -> bool {
        self.code == FailureCode::NotFound
    }

    /// The encoded entries of the error for this name.
    pub(crate) fn entries(&self, name: &Name) -> Entries {
        let mut status = BytesMut::new();
        status.put_u8(field::CODE);
        status.put_u8(self.code.number());
        if !self.message.is_empty() {
            put_field(field::MESSAGE, self.message.as_bytes(), &mut status);
        }
        let mut resource_name = BytesMut::new();
        put_field(field::NAME, name.as_bytes(), &mut resource_name);
        let mut error = BytesMut::new();
        put_field(field::RESOURCE_NAME, &resource_name, &mut error);
        put_field(field::ERROR_DETAIL, &status, &mut error);
        let mut entries = BytesMut::with_capacity(2 * field_len(error.len()));
        put_field(field::DELTA_ERRORS, &error, &mut entries);
        let sotw_at = entries.len();
        put_field(field::SOTW_ERRORS, &error, &mut entries);
        Entries {
            sotw_at,
            body_at: entries.len(),
            bytes: EntryBytes::Whole(entries.freeze()),
        }
    }
}

impl fmt::Display for ResourceFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code, self.message)
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::Resource;
    use crate::resource::EntryForm;
    use crate::well_known::CLUSTER;

    fn failed(failure: ResourceFailure) -> Resource {
        Resource::failed(CLUSTER, "a", failure).unwrap()
    }

    #[test]
    fn c358_an_error_needs_a_name_and_a_failure_code() {
        let refused = ResourceFailure::from_code(0, "fine").unwrap_err();
        assert_eq!(refused, ResourceError::NoFailure { code: 0 });
        let unnamed = Resource::failed(CLUSTER, "", ResourceFailure::not_found(""));
        assert_matches!(unnamed, Err(ResourceError::Unnamed { .. }));
    }

    #[test]
    fn c360_unexpected_codes_become_unknown() {
        let code = |number| ResourceFailure::from_code(number, "").unwrap().code();
        for passes in [2, 5, 7, 13, 14] {
            assert_eq!(i32::from(code(passes).number()), passes);
        }
        for other in [1, 3, 4, 6, 8, 16, 99, -1] {
            assert_eq!(code(other), FailureCode::Unknown);
        }
    }

    #[test]
    fn an_error_is_encoded_in_the_error_field_of_each_variant() {
        let failed = failed(ResourceFailure::not_found("no"));
        let error = b"\x0d\x0a\x03\x0a\x01a\x12\x06\x08\x05\x12\x02no";
        let delta = [&b"\x4a"[..], error].concat();
        let sotw = [&b"\x3a"[..], error].concat();
        assert_eq!(failed.entry(EntryForm::Delta), delta);
        assert_eq!(failed.entry(EntryForm::Sotw), sotw);
        assert_eq!(failed.entry_len(EntryForm::Delta), delta.len());
        assert_eq!(failed.entry_len(EntryForm::Sotw), sotw.len());
        assert!(failed.body().is_empty() && failed.on_demand());
    }

    #[test]
    fn errors_are_equal_if_code_and_message_are() {
        let unavailable = failed(ResourceFailure::unavailable("x"));
        assert!(unavailable.same_content(&failed(ResourceFailure::unavailable("x"))));
        assert!(!unavailable.same_content(&failed(ResourceFailure::unavailable("y"))));
        assert!(!unavailable.same_content(&failed(ResourceFailure::not_found("x"))));
        let builder = Resource::builder(CLUSTER, "a", &b""[..]).on_demand(true);
        assert!(!unavailable.same_content(&builder.clone().build().unwrap()));
        let built = builder.build_onto(Some(&unavailable)).unwrap();
        assert!(built.failure().is_none());
    }
}
