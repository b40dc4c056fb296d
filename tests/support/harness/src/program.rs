//! Runs a program and reads its output.

use std::ffi::OsStr;
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

/// The timeout for a line or the exit. Long, since the machine can be busy.
const TIMEOUT: Duration = Duration::from_mins(1);

/// A process whose standard output and error are read line by line. Killed when dropped.
///
/// The methods block, and panic after a minute.
#[derive(Debug)]
pub struct Program {
    process: Child,
    lines: Receiver<String>,
    seen: Vec<String>,
}

impl Program {
    /// Starts the program at `path`.
    pub fn start<S: AsRef<OsStr>>(path: &str, args: impl IntoIterator<Item = S>) -> Self {
        let mut process = Command::new(path)
            .args(args)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let (sender, lines) = channel();
        forward(process.stderr.take().unwrap(), sender.clone());
        forward(process.stdout.take().unwrap(), sender);
        Self {
            process,
            lines,
            seen: Vec::new(),
        }
    }

    /// Waits for a line that contains `text`.
    pub fn expect(&mut self, text: &str) -> String {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            match self.next_line(deadline) {
                Some(line) if line.contains(text) => return line,
                Some(_) => {}
                None => panic!("no line with {text:?} among:\n{}", self.seen.join("\n")),
            }
        }
    }

    /// Like [`expect`](Self::expect), but also finds a line that was read before.
    pub fn find(&mut self, text: &str) -> String {
        let earlier = self.seen.iter().find(|line| line.contains(text)).cloned();
        earlier.unwrap_or_else(|| self.expect(text))
    }

    /// Writes a line to the standard input.
    pub fn enter(&mut self, line: &str) {
        writeln!(self.process.stdin.as_mut().unwrap(), "{line}").unwrap();
    }

    /// The lines read so far.
    pub fn seen(&self) -> &[String] {
        &self.seen
    }

    /// Sends a signal, such as `HUP`.
    pub fn signal(&self, name: &str) {
        let arguments = [format!("-{name}"), self.process.id().to_string()];
        assert!(
            Command::new("kill")
                .args(arguments)
                .status()
                .unwrap()
                .success()
        );
    }

    /// Sends SIGINT, as Ctrl-C does, and waits for a successful exit.
    pub fn interrupt(self) {
        self.signal("INT");
        self.finish();
    }

    /// Waits for a successful exit. Returns all lines.
    pub fn finish(mut self) -> Vec<String> {
        let deadline = Instant::now() + TIMEOUT;
        while self.next_line(deadline).is_some() {}
        while self.process.try_wait().unwrap().is_none() {
            assert!(Instant::now() < deadline, "the program did not exit");
            thread::sleep(Duration::from_millis(5));
        }
        let status = self.process.wait().unwrap();
        assert!(status.success(), "{status}:\n{}", self.seen.join("\n"));
        std::mem::take(&mut self.seen)
    }

    /// `None` at the end of the output or after the deadline.
    fn next_line(&mut self, deadline: Instant) -> Option<String> {
        let left = deadline.saturating_duration_since(Instant::now());
        match self.lines.recv_timeout(left) {
            Ok(line) => {
                self.seen.push(line.clone());
                Some(line)
            }
            Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => None,
        }
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        let _ = self.process.kill();
        // The next process may need its ports or its files.
        let _ = self.process.wait();
    }
}

fn forward(from: impl Read + Send + 'static, to: Sender<String>) {
    thread::spawn(move || {
        for line in BufReader::new(from).lines().map_while(Result::ok) {
            let _ = to.send(line);
        }
    });
}
