use std::sync::{LockResult, Mutex, MutexGuard, PoisonError};

/// Locks a mutex, even if a thread panicked while it held the mutex.
///
/// Poisoning would turn one panic into a panic of each stream that shares the mutex. The state behind a mutex must therefore be
/// valid wherever code can panic, for example in `Hash` or `Drop` of a user's type.
#[inline]
pub fn lock<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    unpoisoned(mutex.lock())
}

/// Applies the rule of [`lock`] to the result of a `Condvar`, of an `RwLock`, or of another method of a mutex.
#[inline]
#[expect(clippy::disallowed_methods, reason = "the replacement of the method")]
pub fn unpoisoned<T>(result: LockResult<T>) -> T {
    result.unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::internal::catch_panic;

    #[test]
    fn a_mutex_can_be_locked_after_a_panic() {
        let mutex = Mutex::new(1);
        let panicked = catch_panic(|| {
            let mut value = lock(&mutex);
            *value = 2;
            panic!("while the mutex is locked");
        });
        assert!(panicked.is_err() && mutex.is_poisoned());
        assert_eq!(*lock(&mutex), 2);
    }
}
