//! Writes protobuf fields, so that these tests have Envoy's messages without the generated code.

/// A field with a string or a message.
pub(crate) fn field(number: usize, value: impl AsRef<[u8]>) -> Vec<u8> {
    let value = value.as_ref();
    [&varint(number << 3 | 2), &varint(value.len()), value].concat()
}

/// A field with an integer or an enum.
pub(crate) fn integer(number: usize, value: usize) -> Vec<u8> {
    [varint(number << 3), varint(value)].concat()
}

/// An `Any` with a message whose name starts with `envoy.extensions`.
pub(crate) fn extension(name: &str, message: impl AsRef<[u8]>) -> Vec<u8> {
    let type_url = format!("type.googleapis.com/envoy.extensions.{name}");
    [field(1, type_url), field(2, message)].concat()
}

fn varint(mut value: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    while value >= 128 {
        bytes.push((value & 127) as u8 | 128);
        value >>= 7;
    }
    bytes.push(value as u8);
    bytes
}
