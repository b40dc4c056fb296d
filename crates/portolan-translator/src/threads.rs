//! The threads on which translators and gates run.
//!
//! glibc gives each thread an arena, and an arena keeps the memory that a translation has freed. Tokio's blocking pool
//! rotates through its threads, so the process would keep one translation's memory for each of them. This pool reuses
//! the thread that was idle last, so consecutive translations share one arena.
//!
//! Idle threads stay until the loop ends. A replacement could be assigned another arena, and the memory of a program
//! with infrequent changes would grow again.

use std::any::Any;
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Mutex};
use std::{io, thread};

use portolan_core::internal::{catch_panic, lock};
use tokio::runtime::Handle;
use tokio::task::{JoinHandle, spawn_blocking};

/// The usual size of a main thread's stack. The runtime's own setting is not visible from here.
const MIN_STACK: usize = 8 << 20;

/// Sets up thread-local state for a piece of work, until the returned guard is dropped.
pub(crate) type EnterScope = fn() -> Box<dyn Any>;

type Task = Box<dyn FnOnce() + Send>;

/// A pool that starts threads on demand. A thread ends when the sender of its channel is dropped.
#[derive(Debug)]
pub(crate) struct Threads {
    /// The thread that was idle last is at the end.
    idle: Mutex<Vec<Sender<Task>>>,
    max_idle: usize,
    enter_scope: Option<EnterScope>,
}

/// Keeps other work off a thread. Drop it before announcing a result, so that the next translation reuses the thread.
pub(crate) struct Reservation {
    pool: Arc<Threads>,
    thread: Option<Sender<Task>>,
}

impl Threads {
    pub(crate) fn new(max_idle: usize, enter_scope: Option<EnterScope>) -> Arc<Self> {
        Arc::new(Self {
            idle: Mutex::default(),
            max_idle,
            enter_scope,
        })
    }

    /// Like `spawn_blocking`, but runs `work` on a thread of this pool. The inner error is the message of a panic.
    ///
    /// A blocking task waits for the result. The runtime therefore still sees the work: a paused clock does not
    /// advance, a shutdown waits, and `max_blocking_threads` applies.
    pub(crate) fn spawn<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(Reservation) -> T + Send + 'static,
    ) -> JoinHandle<Result<T, String>> {
        let pool = Arc::clone(self);
        spawn_blocking(move || {
            let reservation = pool.reserve();
            let Some(thread) = reservation.thread.clone() else {
                // The system has denied a thread. Using more memory is better than not translating.
                return catch_panic(|| work(reservation));
            };
            let runtime = Handle::current();
            let (finished, result) = mpsc::channel();
            let task = Box::new(move || {
                let _context = runtime.enter();
                let _scope = reservation.pool.enter_scope.map(|enter| enter());
                let _ = finished.send(catch_panic(|| work(reservation)));
            });
            // If the thread has died, the task is dropped, and `recv` fails.
            let _ = thread.send(task);
            result
                .recv()
                .map_err(|_| "the translation thread has ended")?
        })
    }

    fn reserve(self: Arc<Self>) -> Reservation {
        let idle = lock(&self.idle).pop();
        let thread = idle.or_else(|| start_thread().ok());
        Reservation { pool: self, thread }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut idle = lock(&self.pool.idle);
        if idle.len() < self.pool.max_idle {
            idle.extend(self.thread.take());
        }
    }
}

fn start_thread() -> io::Result<Sender<Task>> {
    let (sender, tasks) = mpsc::channel::<Task>();
    // An explicit size overrides this variable, which a program with a deep recursion may rely on.
    let requested = std::env::var("RUST_MIN_STACK").unwrap_or_default();
    thread::Builder::new()
        .name("xds-translator".to_owned())
        .stack_size(MIN_STACK.max(requested.parse().unwrap_or(0)))
        .spawn(move || {
            for task in tasks {
                task();
            }
        })?;
    Ok(sender)
}
