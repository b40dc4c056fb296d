//! The output of a server. A thread of its own writes the lines, so a full disk or a reader that hangs stops only this thread.
//!
//! Both streams share the queue, so that a terminal or a file has their lines in order. The limit is in bytes, because the
//! findings of one read can be thousands of lines, and one finding can be long.

use std::collections::VecDeque;
use std::io::{self, Write as _};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Condvar, Mutex};
use std::thread;
use std::time::Duration;

use portolan::core::internal::{lock, unpoisoned};

/// New lines are dropped while the waiting ones have this size.
const MAX_BYTES: usize = 4 * 1024 * 1024;
/// How long the end of the process waits for the last lines.
const MAX_FLUSH: Duration = Duration::from_secs(2);

static IS_STARTED: AtomicBool = AtomicBool::new(false);
static DROPPED: AtomicU64 = AtomicU64::new(0);
static QUEUE: Mutex<Queue> = Mutex::new(Queue {
    lines: VecDeque::new(),
    bytes: 0,
});
static HAS_LINES: Condvar = Condvar::new();
static IS_WRITTEN: Condvar = Condvar::new();

#[derive(Clone, Copy, Debug)]
pub(super) enum Stream {
    Stdout,
    Stderr,
}

struct Queue {
    lines: VecDeque<(Stream, String)>,
    /// The size of `lines`, and of the line that is being written.
    bytes: usize,
}

/// Waits for the last lines when it is dropped.
#[must_use = "the lines before the end of the process would be lost"]
pub(crate) struct FlushOnDrop(());

/// Sends all further output through the queue.
pub(crate) fn start() -> io::Result<FlushOnDrop> {
    let writer = thread::Builder::new().name("output".to_owned());
    writer.spawn(write_lines)?;
    IS_STARTED.store(true, Ordering::Relaxed);
    Ok(FlushOnDrop(()))
}

pub(super) fn is_started() -> bool {
    IS_STARTED.load(Ordering::Relaxed)
}

/// The number of lines for which the queue had no room, or whose write failed.
pub(crate) fn dropped_lines() -> u64 {
    DROPPED.load(Ordering::Relaxed)
}

/// `line` ends with a line break.
pub(super) fn push(stream: Stream, line: String) {
    let mut queue = lock(&QUEUE);
    if queue.bytes >= MAX_BYTES {
        DROPPED.fetch_add(1, Ordering::Relaxed);
        return;
    }
    queue.bytes += line.len();
    queue.lines.push_back((stream, line));
    HAS_LINES.notify_one();
}

fn write_lines() {
    let mut reported = 0;
    let mut is_log_working = true;
    loop {
        let (stream, line) = next_line();
        let written = match stream {
            Stream::Stdout => io::stdout().write_all(line.as_bytes()),
            Stream::Stderr => io::stderr().write_all(line.as_bytes()),
        };
        if written.is_err() {
            DROPPED.fetch_add(1, Ordering::Relaxed);
        }
        if matches!(stream, Stream::Stderr) {
            is_log_working = written.is_ok();
        }
        // The report waits until the log works and has caught up. Otherwise it would be dropped too, and cause the next one.
        let has_caught_up = lock(&QUEUE).lines.is_empty();
        let lines = dropped_lines() - reported;
        if is_log_working && has_caught_up && lines > 0 {
            reported += lines;
            tracing::warn!(target: "portolan", lines, "output was dropped, because it could not be written");
        }
        let mut queue = lock(&QUEUE);
        queue.bytes -= line.len();
        if queue.bytes == 0 {
            IS_WRITTEN.notify_all();
        }
    }
}

fn next_line() -> (Stream, String) {
    let mut queue = lock(&QUEUE);
    loop {
        if let Some(line) = queue.lines.pop_front() {
            return line;
        }
        queue = unpoisoned(HAS_LINES.wait(queue));
    }
}

impl Drop for FlushOnDrop {
    fn drop(&mut self) {
        let has_lines = |queue: &mut Queue| queue.bytes > 0;
        drop(IS_WRITTEN.wait_timeout_while(lock(&QUEUE), MAX_FLUSH, has_lines));
    }
}
