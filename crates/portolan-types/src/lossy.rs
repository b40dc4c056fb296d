//! The codec of the stubs in the `services` feature. It replaces the bytes of a request's strings that are not UTF-8.
//!
//! Envoy copies a client's headers into `string` fields, and prost rejects the whole message for one invalid byte. A client could
//! thereby skip its rate limits, or discard the access log entries of other clients.

use std::marker::PhantomData;

use bytes::{Buf as _, Bytes};
use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, skip_field,
};
use prost::{DecodeError, Message, Name};
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder};
use tonic_prost::ProstEncoder;

use crate::generated::strings::MESSAGES;

/// The same as prost's limit, so a deeper message is an error anyway.
const MAX_DEPTH: usize = 100;

/// The fields of a message that can contain strings, by number.
pub(crate) type Fields = &'static [(u32, Content)];

#[derive(Clone, Copy)]
pub(crate) enum Content {
    Text,
    /// With its full name.
    Message(&'static str),
}

pub(crate) struct LossyCodec<Sent, Received>(PhantomData<(Sent, Received)>);

impl<Sent, Received> Default for LossyCodec<Sent, Received> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<Sent, Received> Codec for LossyCodec<Sent, Received>
where
    Sent: Message + 'static,
    Received: Message + Name + Default + 'static,
{
    type Encode = Sent;
    type Decode = Received;
    type Encoder = ProstEncoder<Sent>;
    type Decoder = LossyDecoder<Received>;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::new(tonic::codec::BufferSettings::default())
    }

    fn decoder(&mut self) -> Self::Decoder {
        LossyDecoder(PhantomData)
    }
}

pub(crate) struct LossyDecoder<Received>(PhantomData<Received>);

impl<Received: Message + Name + Default> Decoder for LossyDecoder<Received> {
    type Item = Received;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Received>, Status> {
        let bytes = buffer.copy_to_bytes(buffer.remaining());
        match decode_lossily(bytes) {
            Ok(message) => Ok(Some(message)),
            // gRPC prescribes this status for a message that cannot be parsed.
            Err(error) => Err(Status::internal(error.to_string())),
        }
    }
}

/// A valid message is read only once.
fn decode_lossily<M: Message + Name + Default>(bytes: Bytes) -> Result<M, DecodeError> {
    let error = match M::decode(bytes.clone()) {
        Ok(message) => return Ok(message),
        Err(error) => error,
    };
    match with_valid_strings(&M::full_name(), &bytes, 0) {
        Some(repaired) => M::decode(Bytes::from(repaired)),
        None => Err(error),
    }
}

/// The message with U+FFFD for each invalid sequence in its strings. `None` if it is malformed in another way.
fn with_valid_strings(message: &str, mut rest: &[u8], depth: usize) -> Option<Vec<u8>> {
    if depth > MAX_DEPTH {
        return None;
    }
    let fields = fields_of(message);
    let mut repaired = Vec::with_capacity(rest.len());
    while !rest.is_empty() {
        let field_start = rest;
        let (number, wire_type) = decode_key(&mut rest).ok()?;
        let known = fields.iter().find(|(own, _)| *own == number);
        let (Some((_, content)), WireType::LengthDelimited) = (known, wire_type) else {
            skip_field(wire_type, number, &mut rest, DecodeContext::default()).ok()?;
            repaired.extend_from_slice(&field_start[..field_start.len() - rest.len()]);
            continue;
        };
        let len = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
        let value = rest.split_off(..len)?;
        let value = match content {
            Content::Text => String::from_utf8_lossy(value).into_owned().into_bytes(),
            Content::Message(inner) => with_valid_strings(inner, value, depth + 1)?,
        };
        encode_key(number, wire_type, &mut repaired);
        encode_varint(value.len() as u64, &mut repaired);
        repaired.extend(value);
    }
    Some(repaired)
}

fn fields_of(message: &str) -> Fields {
    match MESSAGES.binary_search_by_key(&message, |(name, _)| name) {
        Ok(at) => MESSAGES[at].1,
        Err(_) => &[],
    }
}
