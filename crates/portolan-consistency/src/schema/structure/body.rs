use portolan_core::internal::protobuf::{self, Value, Wire};

/// A field that a check reads, with its name and number.
#[derive(Clone, Copy, Debug)]
pub(in crate::schema) struct NamedField(
    pub(in crate::schema) &'static str,
    pub(in crate::schema) u32,
);

/// An encoded message. Malformed fields end it: the walk reports them. Fields that are not repeated are set once: the
/// walk merges them before it reports anything.
#[derive(Clone, Copy, Debug)]
pub(in crate::schema) struct Body<'a> {
    bytes: &'a [u8],
    /// The numbers of the fields that can be present, one bit for each number below 64. All bits are set until
    /// [`indexed`](Self::indexed) reads them.
    present: u64,
}

impl<'a> Body<'a> {
    /// A message without fields.
    pub(in crate::schema) const EMPTY: Self = Self::new(&[]);

    pub(in crate::schema) const fn new(bytes: &'a [u8]) -> Self {
        Self {
            bytes,
            present: u64::MAX,
        }
    }

    /// Notes which fields are present, so that checks of absent ones cost nothing. Worth it for messages of which a
    /// check reads many fields.
    pub(in crate::schema) fn indexed(self) -> Self {
        let fields = protobuf::fields(self.bytes).map_while(Result::ok);
        let present = fields.fold(0, |present, (number, _)| present | bit(number));
        Self { present, ..self }
    }

    /// All values of a field.
    fn values(self, field: NamedField) -> impl Iterator<Item = Value<'a>> {
        let can_be_present = self.present & bit(field.1) != 0;
        let bytes = if can_be_present { self.bytes } else { &[] };
        let fields = protobuf::fields(bytes).map_while(Result::ok);
        fields
            .filter(move |(number, _)| *number == field.1)
            .map(|(_, value)| value)
    }

    pub(in crate::schema) fn has(self, field: NamedField) -> bool {
        self.values(field).next().is_some()
    }

    /// A boolean, an enum or an unsigned number. 0 if it is not set.
    pub(in crate::schema) fn number(self, field: NamedField) -> u64 {
        match self.values(field).next() {
            Some(Value::Varint(number)) => number,
            _ => 0,
        }
    }

    /// The elements of a repeated field of numbers, packed or not.
    pub(in crate::schema) fn numbers(self, field: NamedField) -> impl Iterator<Item = u64> {
        self.values(field).flat_map(|value| {
            let (single, packed) = match value {
                Value::Varint(number) => (Some(number), &[][..]),
                Value::Bytes(bytes) => (None, bytes),
                _ => (None, &[][..]),
            };
            let packed = protobuf::packed(packed, Wire::Varint).map_while(|n| n.ok()?.varint());
            single.into_iter().chain(packed)
        })
    }

    /// The elements of a repeated field of messages or strings.
    pub(in crate::schema) fn all(self, field: NamedField) -> impl Iterator<Item = Self> {
        self.values(field).filter_map(|value| match value {
            Value::Bytes(bytes) => Some(Self::new(bytes)),
            _ => None,
        })
    }

    /// A field that is a message.
    pub(in crate::schema) fn message(self, field: NamedField) -> Option<Self> {
        self.all(field).next()
    }

    /// The value of a wrapper such as `UInt32Value`.
    pub(in crate::schema) fn wrapped(self, field: NamedField) -> Option<u64> {
        let wrapper = self.message(field)?;
        Some(wrapper.number(NamedField("value", 1)))
    }

    /// A duration in nanoseconds.
    pub(in crate::schema) fn duration(self, field: NamedField) -> Option<i128> {
        let (seconds, nanos) = self.message(field)?.as_duration();
        Some(i128::from(seconds) * 1_000_000_000 + i128::from(nanos))
    }

    /// The seconds and nanoseconds of this duration.
    pub(in crate::schema) fn as_duration(self) -> (i64, i32) {
        let (mut seconds, mut nanos) = (0, 0);
        for field in protobuf::fields(self.bytes).map_while(Result::ok) {
            match field {
                (1, Value::Varint(value)) => seconds = value as i64,
                (2, Value::Varint(value)) => nanos = value as i32,
                _ => {}
            }
        }
        (seconds, nanos)
    }

    pub(in crate::schema) fn as_bytes(self) -> &'a [u8] {
        self.bytes
    }

    /// A field that is a string. Empty if it is not set.
    pub(in crate::schema) fn text(self, field: NamedField) -> &'a str {
        self.message(field).map_or("", Self::as_text)
    }

    /// This element of a repeated field of strings.
    pub(in crate::schema) fn as_text(self) -> &'a str {
        std::str::from_utf8(self.bytes).unwrap_or_default()
    }

    /// The message in a field that is an `Any`, with its full name.
    pub(in crate::schema) fn any(self, field: NamedField) -> Option<(&'a str, Self)> {
        let any = self.message(field)?;
        let url = any.text(NamedField("type_url", 1));
        let (_, name) = url.rsplit_once('/')?;
        Some((
            name,
            any.message(NamedField("value", 2)).unwrap_or(Self::EMPTY),
        ))
    }
}

/// The bit of a field. Fields from number 63 on share one.
fn bit(number: u32) -> u64 {
    1 << number.min(63)
}
