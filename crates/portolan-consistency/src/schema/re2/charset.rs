/// How RE2 reads an expression and the text that it matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::schema) enum Charset {
    /// Each byte is a character. Envoy 1.40 does this, unless `envoy.reloadable_features.re2_use_latin1_mode` is off.
    Latin1,
    /// Older Envoys do this. Their programs are larger: a `.` needs nine instructions instead of two.
    Utf8,
}
