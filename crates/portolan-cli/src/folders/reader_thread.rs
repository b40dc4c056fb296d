//! Runs each read of the directory on the same thread.
//!
//! The allocator keeps freed memory for each thread. On the changing threads of Tokio's blocking pool, the process would keep the
//! memory of a whole directory several times.

use std::io;
use std::sync::mpsc;
use std::thread::{self, JoinHandle};

use portolan::core::internal::catch_panic;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// Dropping it waits for the current read, and drops the function.
pub(crate) struct ReaderThread<T> {
    /// Both are `None` only while the value is dropped.
    requests: Option<mpsc::Sender<oneshot::Sender<io::Result<T>>>>,
    thread: Option<JoinHandle<()>>,
}

impl<T: Send + 'static> ReaderThread<T> {
    pub(crate) fn start(
        mut read: impl FnMut() -> io::Result<T> + Send + 'static,
    ) -> io::Result<Self> {
        let (requests, replies) = mpsc::channel::<oneshot::Sender<io::Result<T>>>();
        let runtime = Handle::current();
        let run = move || {
            let _runtime = runtime.enter();
            for reply in replies {
                let result = catch_panic(&mut read).unwrap_or_else(|message| {
                    Err(io::Error::other(format!(
                        "the read of the directory panicked: {message}"
                    )))
                });
                // The caller may have been cancelled.
                let _ = reply.send(result);
            }
        };
        let thread = thread::Builder::new()
            .name("portolan-files".to_owned())
            .spawn(run)?;
        Ok(Self {
            requests: Some(requests),
            thread: Some(thread),
        })
    }

    /// Calls the function once. Its panic becomes an error.
    pub(crate) async fn read(&self) -> io::Result<T> {
        let (reply, result) = oneshot::channel();
        if let Some(requests) = &self.requests {
            // A failed send drops the reply, which the next line reports.
            let _ = requests.send(reply);
        }
        result
            .await
            .map_err(|_| io::Error::other("the thread that reads the directory has ended"))?
    }
}

impl<T> Drop for ReaderThread<T> {
    fn drop(&mut self) {
        self.requests = None;
        // The function shares the store, which must close its file before the process ends.
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_is_an_error_and_the_next_read_runs_on_the_same_thread() {
        let mut threads = Vec::new();
        let read = move || {
            threads.push(thread::current().id());
            assert!(threads.len() > 1, "first read");
            Ok(threads[0] == threads[1])
        };
        let reader = ReaderThread::start(read).unwrap();
        let error = reader.read().await.unwrap_err().to_string();
        assert!(error.contains("panicked: first read"), "{error}");
        assert!(reader.read().await.unwrap());
    }
}
