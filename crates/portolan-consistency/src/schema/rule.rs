use std::fmt;

/// A kind of validation rule.
///
/// Its `Display` output is the name of the `validate.rules` annotation, if there is one:
///
/// ```
/// use portolan_consistency::schema::Rule;
///
/// assert_eq!(Rule::MinLen.to_string(), "min_len");
/// assert_eq!(Rule::ALL.into_iter().find(|rule| rule.name() == "min_len"), Some(Rule::MinLen));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Rule {
    /// The bytes must be a valid protobuf message.
    Encoding,
    /// Strings must be UTF-8.
    Utf8,
    /// Messages must not be nested more than 100 deep.
    Depth,
    /// The schema must have the type of the message and of each `Any`. [Ignored](crate::Policy::Ignore) by default,
    /// since the schema does not have your own extensions.
    KnownType,
    /// A message field must be set.
    Required,
    /// One member of a oneof must be set.
    OneofRequired,
    /// A number or duration must be within bounds.
    Range,
    /// A `bool` must have the given value.
    Const,
    /// An enum must have a defined value.
    DefinedOnly,
    /// A value must be in the list of allowed values.
    In,
    /// A value must not be in the list of forbidden values.
    NotIn,
    /// A string or `bytes` field must have a minimum length, in characters or bytes.
    MinLen,
    /// A string or `bytes` field must not exceed a maximum length, in characters or bytes.
    MaxLen,
    /// A string must not exceed a maximum length in bytes.
    MaxBytes,
    /// A string must match a regular expression.
    Pattern,
    /// A string must be a valid HTTP header name or value.
    WellKnownRegex,
    /// A string must have a prefix.
    Prefix,
    /// A string must have a suffix.
    Suffix,
    /// A repeated field or map must have a minimum number of entries.
    MinItems,
    /// A repeated field or map must not exceed a maximum number of entries.
    MaxItems,
    /// The elements of a repeated field must be unique.
    Unique,
    /// Envoy must be able to use the values, alone and together: for instance, a regular expression must have RE2's syntax,
    /// and two virtual hosts cannot have an equal domain.
    Structure,
    /// Fields must fit together as only gRPC clients require: for instance, priorities cannot have gaps.
    GrpcStructure,
}

impl Rule {
    /// All rules.
    pub const ALL: [Self; 23] = [
        Self::Encoding,
        Self::Utf8,
        Self::Depth,
        Self::KnownType,
        Self::Required,
        Self::OneofRequired,
        Self::Range,
        Self::Const,
        Self::DefinedOnly,
        Self::In,
        Self::NotIn,
        Self::MinLen,
        Self::MaxLen,
        Self::MaxBytes,
        Self::Pattern,
        Self::WellKnownRegex,
        Self::Prefix,
        Self::Suffix,
        Self::MinItems,
        Self::MaxItems,
        Self::Unique,
        Self::Structure,
        Self::GrpcStructure,
    ];

    /// The name of the rule. It does not change between versions.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Encoding => "encoding",
            Self::Utf8 => "utf8",
            Self::Depth => "depth",
            Self::KnownType => "known_type",
            Self::Required => "required",
            Self::OneofRequired => "oneof_required",
            Self::Range => "range",
            Self::Const => "const",
            Self::DefinedOnly => "defined_only",
            Self::In => "in",
            Self::NotIn => "not_in",
            Self::MinLen => "min_len",
            Self::MaxLen => "max_len",
            Self::MaxBytes => "max_bytes",
            Self::Pattern => "pattern",
            Self::WellKnownRegex => "well_known_regex",
            Self::Prefix => "prefix",
            Self::Suffix => "suffix",
            Self::MinItems => "min_items",
            Self::MaxItems => "max_items",
            Self::Unique => "unique",
            Self::Structure => "structure",
            Self::GrpcStructure => "grpc_structure",
        }
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
