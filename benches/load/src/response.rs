//! Reads discovery responses while they arrive.

use std::collections::VecDeque;

use crate::http2::take;

/// The numbers of these fields are the same in SotW and delta.
const VERSION: usize = 1;
const RESOURCE: usize = 2;
const TYPE_URL: usize = 4;
const NONCE: usize = 5;
/// In SotW, this field identifies the control plane instead.
const REMOVED: usize = 6;

const RESOURCE_KEY: u8 = 2 << 3 | 2;
const GRPC_HEADER: usize = 5;

/// The parts of a response that a client needs for its ACK.
#[derive(Debug, Default)]
pub struct Response {
    /// The index of the stream in its connection.
    pub stream: usize,
    /// The type.
    pub type_url: String,
    /// The number of resources.
    pub resources: usize,
    /// The length of the message in bytes.
    pub len: usize,
    pub(crate) version: String,
    pub(crate) nonce: String,
    /// The encoded resources, if the client [keeps them](crate::ProxyStream::keep_bodies).
    pub bodies: Vec<Vec<u8>>,
    /// The removed names, if the client keeps the resources. It has a meaning only in delta.
    pub(crate) removed: Vec<String>,
}

#[derive(Debug, Default)]
pub(crate) struct ResponseReader {
    pub(crate) keeps_bodies: bool,
    pub(crate) complete: VecDeque<Response>,
    current: Response,
    /// The number of bytes that were read of the gRPC header.
    header: usize,
    message_left: usize,
    position: Position,
    varint: usize,
    shift: u32,
}

#[derive(Clone, Copy, Debug, Default)]
enum Position {
    #[default]
    Key,
    Number,
    Length {
        field: usize,
    },
    Content {
        field: usize,
        left: usize,
    },
}

impl ResponseReader {
    pub(crate) fn read(&mut self, mut input: &[u8]) {
        while !input.is_empty() {
            if self.header < GRPC_HEADER {
                // The first byte is zero, because the call has no compression.
                self.message_left = self.message_left << 8 | usize::from(take(&mut input, 1)[0]);
                self.current.len = self.message_left;
                self.header += 1;
                continue;
            }
            self.skip_resources(&mut input);
            if let Position::Content { field, left } = self.position {
                let content = take(&mut input, left);
                self.message_left -= content.len();
                self.store(field, content);
                self.position = match left - content.len() {
                    0 => Position::Key,
                    left => Position::Content { field, left },
                };
            } else {
                self.message_left -= 1;
                self.read_varint(take(&mut input, 1)[0]);
            }
            if self.message_left == 0 {
                (self.header, self.position) = (0, Position::Key);
                self.complete.push_back(std::mem::take(&mut self.current));
            }
        }
    }

    /// Counts whole resources of a usual size. It leaves at least one byte of the input and of the message.
    fn skip_resources(&mut self, input: &mut &[u8]) {
        if !matches!(self.position, Position::Key) || self.shift > 0 || self.keeps_bodies {
            return;
        }
        let (message, mut at) = (&input[..input.len().min(self.message_left)], 0);
        while let [RESOURCE_KEY, low @ 0x80..=0xff, high @ ..0x80, ..] = message[at..] {
            let len = 3 + usize::from(low & 0x7f) + (usize::from(high) << 7);
            // In a run of equal lengths, no load waits for the previous one. The client shares the cores with the server.
            let entries = message[at..message.len() - 1].chunks_exact(len);
            let run = entries
                .take_while(|entry| entry[..3] == [RESOURCE_KEY, low, high])
                .count();
            if run == 0 {
                break;
            }
            at += run * len;
            self.current.resources += run;
        }
        self.message_left -= take(input, at).len();
    }

    fn read_varint(&mut self, byte: u8) {
        self.varint |= usize::from(byte & 0x7f) << self.shift;
        self.shift += 7;
        if byte & 0x80 != 0 {
            return;
        }
        self.shift = 0;
        let value = std::mem::take(&mut self.varint);
        self.position = match self.position {
            Position::Key if value & 7 == 0 => Position::Number,
            Position::Key => Position::Length { field: value >> 3 },
            Position::Length { field } => {
                self.current.resources += usize::from(field == RESOURCE);
                if field == REMOVED && self.keeps_bodies {
                    self.current.removed.push(String::new());
                }
                Position::Content { field, left: value }
            }
            _ => Position::Key,
        };
    }

    fn store(&mut self, field: usize, content: &[u8]) {
        let response = &mut self.current;
        let ascii = content.iter().copied().map(char::from);
        match field {
            VERSION => response.version.extend(ascii),
            TYPE_URL => response.type_url.extend(ascii),
            NONCE => response.nonce.extend(ascii),
            REMOVED => {
                if let Some(name) = response.removed.last_mut() {
                    name.extend(ascii);
                }
            }
            RESOURCE if self.keeps_bodies => {
                response.bodies.resize(response.resources, Vec::new());
                response.bodies[response.resources - 1].extend(content);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_can_arrive_in_pieces_of_any_size() {
        let message = b"\0\0\0\0\x0e\x0a\x01v\x12\x02ab\x18\x01\x2a\x01n\x12\0".repeat(2);
        for size in 1..message.len() {
            let mut reader = ResponseReader::default();
            message.chunks(size).for_each(|piece| reader.read(piece));
            let read = reader.complete.iter();
            let read = read.map(|r| (&*r.version, &*r.nonce, r.resources, r.len));
            assert_eq!(read.collect::<Vec<_>>(), [("v", "n", 2, 14); 2], "{size}");
        }
    }
}
