//! An HTTP/2 connection with one call, without I/O: the client's side, and prepared frames for a server.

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
const STREAM: u32 = 1;

const HEAD: usize = 9;
const MAX_FRAME: usize = 16_384;
const INITIAL_WINDOW_SIZE: u16 = 4;
const DEFAULT_WINDOW: u32 = 65_535;

/// The client's windows, as large as Envoy's.
const WINDOW: u32 = 16 << 20;

#[derive(Debug)]
pub(crate) struct Call {
    /// The head of the current frame, and its payload unless it is a DATA frame.
    frame: Vec<u8>,
    payload_left: usize,
    /// Bytes of DATA frames since the last WINDOW_UPDATE.
    consumed: u32,
    /// The server's windows for the connection and the stream.
    windows: [i64; 2],
    initial_window: i64,
    body: VecDeque<Bytes>,
    output: BytesMut,
}

impl Call {
    /// Starts a gRPC call. The path has less than 127 bytes.
    pub(crate) fn new(path: &str) -> Self {
        let mut call = Self {
            frame: Vec::new(),
            payload_left: 0,
            consumed: 0,
            windows: [DEFAULT_WINDOW.into(); 2],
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
        call.put(HEADERS, END_HEADERS, STREAM, &headers);
        call
    }

    /// Appends to the body of the request.
    pub(crate) fn send(&mut self, data: Bytes) {
        self.body.push_back(data);
    }

    /// The next bytes for the socket. The caller removes the written ones.
    pub(crate) fn output(&mut self) -> &mut BytesMut {
        if self.output.is_empty() {
            self.output = BytesMut::new();
        }
        while self.output.len() < 4 * MAX_FRAME
            && let Ok(room @ 1..) = usize::try_from(self.windows[0].min(self.windows[1]))
            && let Some(mut rest) = self.body.pop_front()
        {
            let data = rest.split_to(rest.len().min(room).min(MAX_FRAME));
            if !rest.is_empty() {
                self.body.push_front(rest);
            }
            self.windows = self.windows.map(|window| window - data.len() as i64);
            self.put(DATA, 0, STREAM, &data);
        }
        &mut self.output
    }

    /// Processes bytes from the socket, and passes those of the response to `body`. Fails at the end of the call.
    pub(crate) fn receive(
        &mut self,
        mut input: &[u8],
        mut body: impl FnMut(&[u8]),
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
                self.consumed += payload.len() as u32;
                body(payload);
            } else {
                self.frame.extend(payload);
            }
            if self.payload_left == 0 {
                self.end_frame()?;
            }
        }
        if self.consumed > WINDOW / 2 {
            let consumed = std::mem::take(&mut self.consumed);
            self.widen(CONNECTION, consumed);
            self.widen(STREAM, consumed);
        }
        Ok(())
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
                        self.windows[1] += window - self.initial_window;
                        self.initial_window = window;
                    }
                }
                self.put(SETTINGS, ACK, CONNECTION, &[]);
            }
            PING if flags & ACK == 0 => self.put(PING, ACK, CONNECTION, rest),
            WINDOW_UPDATE => {
                self.windows[usize::from(stream == STREAM)] += i64::from(rest.get_u32())
            }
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
