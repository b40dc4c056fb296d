//! An HTTP/2 connection with calls of one method, without I/O: the client's side, and prepared frames for a server.

use std::collections::VecDeque;
use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const WINDOW_UPDATE: u8 = 8;

const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

const CONNECTION: u32 = 0;
/// The stream of the first call. Each further one has the next odd number.
const STREAM: u32 = 1;

const HEAD: usize = 9;
const MAX_FRAME: usize = 16_384;
const INITIAL_WINDOW_SIZE: u16 = 4;
const DEFAULT_WINDOW: u32 = 65_535;

/// The client's windows, as large as Envoy's.
const WINDOW: u32 = 16 << 20;

#[derive(Debug)]
pub(crate) struct Calls {
    /// The head of the current frame, and its payload unless it is a DATA frame.
    frame: Vec<u8>,
    payload_left: usize,
    /// Bytes of DATA frames since the last WINDOW_UPDATE, for the connection and then for each call.
    consumed: Vec<u32>,
    /// The server's windows, in the same order.
    windows: Vec<i64>,
    initial_window: i64,
    body: VecDeque<(usize, Bytes)>,
    output: BytesMut,
}

impl Calls {
    /// Starts gRPC calls. The path has less than 127 bytes.
    pub(crate) fn new(path: &str, calls: usize) -> Self {
        let mut call = Self {
            frame: Vec::new(),
            payload_left: 0,
            consumed: vec![0; 1 + calls],
            windows: vec![DEFAULT_WINDOW.into(); 1 + calls],
            initial_window: DEFAULT_WINDOW.into(),
            body: VecDeque::new(),
            output: BytesMut::from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"),
        };
        let mut settings = Vec::new();
        settings.put_u16(INITIAL_WINDOW_SIZE);
        settings.put_u32(WINDOW);
        call.put(SETTINGS, 0, CONNECTION, &settings);
        call.widen(CONNECTION, WINDOW - DEFAULT_WINDOW);
        let mut headers = Vec::new();
        for header in [
            [":method", "POST"],
            [":scheme", "http"],
            [":path", path],
            [":authority", "localhost"],
            ["content-type", "application/grpc"],
            ["te", "trailers"],
        ] {
            // HPACK: a literal field without indexing.
            headers.push(0);
            for text in header {
                headers.push(text.len() as u8);
                headers.extend(text.as_bytes());
            }
        }
        for at in 1..=calls {
            call.put(HEADERS, END_HEADERS, stream_of(at), &headers);
        }
        call
    }

    /// Appends to the body of a call's request.
    pub(crate) fn send(&mut self, call: usize, data: Bytes) {
        self.body.push_back((1 + call, data));
    }

    /// The next bytes for the socket. The caller removes the written ones.
    pub(crate) fn output(&mut self) -> &mut BytesMut {
        if self.output.is_empty() {
            self.output = BytesMut::new();
        }
        while self.output.len() < 4 * MAX_FRAME
            && let Some((at, _)) = self.body.front()
            && let Ok(room @ 1..) = usize::try_from(self.windows[0].min(self.windows[*at]))
            && let Some((at, mut rest)) = self.body.pop_front()
        {
            let data = rest.split_to(rest.len().min(room).min(MAX_FRAME));
            if !rest.is_empty() {
                self.body.push_front((at, rest));
            }
            self.windows[0] -= data.len() as i64;
            self.windows[at] -= data.len() as i64;
            self.put(DATA, 0, stream_of(at), &data);
        }
        &mut self.output
    }

    /// Processes bytes from the socket, and passes those of a response to `body`, with its call. Fails at the end of a call.
    pub(crate) fn receive(
        &mut self,
        mut input: &[u8],
        mut body: impl FnMut(usize, &[u8]),
    ) -> io::Result<()> {
        while !input.is_empty() {
            if self.frame.len() < HEAD {
                let head = take(&mut input, HEAD - self.frame.len());
                self.frame.extend(head);
                if self.frame.len() < HEAD {
                    break;
                }
                self.payload_left = (&self.frame[..]).get_uint(3) as usize;
            }
            let payload = take(&mut input, self.payload_left);
            self.payload_left -= payload.len();
            if self.frame[3] == DATA {
                let at = index_of((&self.frame[5..]).get_u32());
                self.consume(0, payload.len());
                self.consume(at, payload.len());
                body(at - 1, payload);
            } else {
                self.frame.extend(payload);
            }
            if self.payload_left == 0 {
                self.end_frame()?;
            }
        }
        Ok(())
    }

    fn consume(&mut self, at: usize, len: usize) {
        self.consumed[at] += len as u32;
        if self.consumed[at] > WINDOW / 2 {
            let consumed = std::mem::take(&mut self.consumed[at]);
            self.widen(stream_of(at), consumed);
        }
    }

    fn end_frame(&mut self) -> io::Result<()> {
        let mut frame = std::mem::take(&mut self.frame);
        let mut rest = &frame[3..];
        let (kind, flags, stream) = (rest.get_u8(), rest.get_u8(), rest.get_u32());
        match kind {
            HEADERS if flags & END_STREAM == 0 => {}
            HEADERS | RST_STREAM => return Err(io::Error::other("the server ended the stream")),
            SETTINGS if flags & ACK == 0 => {
                for mut setting in rest.chunks(6) {
                    if setting.get_u16() == INITIAL_WINDOW_SIZE {
                        let window = i64::from(setting.get_u32());
                        let more = window - self.initial_window;
                        self.windows[1..].iter_mut().for_each(|own| *own += more);
                        self.initial_window = window;
                    }
                }
                self.put(SETTINGS, ACK, CONNECTION, &[]);
            }
            PING if flags & ACK == 0 => self.put(PING, ACK, CONNECTION, rest),
            WINDOW_UPDATE => self.windows[index_of(stream)] += i64::from(rest.get_u32()),
            _ => {}
        }
        frame.clear();
        self.frame = frame;
        Ok(())
    }

    fn widen(&mut self, stream: u32, bytes: u32) {
        self.put(WINDOW_UPDATE, 0, stream, &bytes.to_be_bytes());
    }

    fn put(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        put_frame(&mut self.output, kind, flags, stream, payload);
    }
}

/// The stream with this index in the windows.
fn stream_of(at: usize) -> u32 {
    (2 * at as u32).saturating_sub(1)
}

fn index_of(stream: u32) -> usize {
    stream.div_ceil(2) as usize
}

/// The first frames of a server, with windows that last for a whole run.
#[must_use]
pub fn server_preface() -> Bytes {
    let (mut out, window) = (BytesMut::new(), (1_u32 << 30).to_be_bytes());
    let settings = [&INITIAL_WINDOW_SIZE.to_be_bytes()[..], &window].concat();
    put_frame(&mut out, SETTINGS, 0, CONNECTION, &settings);
    put_frame(&mut out, WINDOW_UPDATE, 0, CONNECTION, &window);
    out.freeze()
}

/// The DATA frames of a server for a part of the response.
#[must_use]
pub fn server_frames(data: &[u8]) -> Bytes {
    let mut out = BytesMut::new();
    for payload in data.chunks(MAX_FRAME) {
        put_frame(&mut out, DATA, 0, STREAM, payload);
    }
    out.freeze()
}

fn put_frame(out: &mut BytesMut, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    out.put_uint(payload.len() as u64, 3);
    out.put_slice(&[kind, flags]);
    out.put_u32(stream);
    out.put_slice(payload);
}

/// Removes at most `max` bytes from the start of `input`.
pub(crate) fn take<'a>(input: &mut &'a [u8], max: usize) -> &'a [u8] {
    let (taken, rest) = input.split_at(max.min(input.len()));
    *input = rest;
    taken
}
