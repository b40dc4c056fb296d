use std::collections::BTreeSet;
use std::fmt::Display;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use crate::internal::text::cut_chars;

/// Limits how often a log line is written, for events that can be arbitrarily frequent: ten lines per second.
///
/// ```
/// use std::time::Duration;
///
/// use portolan_core::internal::LogLimit;
///
/// let mut limit = LogLimit::default();
/// let now = Duration::from_secs(5);
/// let written = (0..100).filter(|_| limit.next_line(now).is_some());
/// assert_eq!(written.count(), 10);
/// // The next line reports how many lines are missing.
/// assert_eq!(limit.next_line(now + Duration::from_secs(1)), Some(90));
/// ```
#[derive(Clone, Debug, Default)]
pub struct LogLimit {
    /// The start of the current second.
    start: Option<Duration>,
    /// The lines that were written in the current second.
    lines: u32,
    suppressed: u64,
    /// The current minute, and the hashes of the causes that had a line in it.
    causes: (u64, BTreeSet<u64>),
}

impl LogLimit {
    const LINES_PER_SECOND: u32 = 10;

    /// Returns the first 1,024 characters of a text that a client or a model can influence. Log the result as a field,
    /// because subscribers escape line breaks only there.
    #[must_use]
    pub fn cut(text: impl Display) -> String {
        cut_chars(&text.to_string(), 1024).to_owned()
    }

    /// Returns whether to write a line now, and if so, the number of lines that were suppressed before it. `now` is the
    /// time since some fixed moment.
    pub fn next_line(&mut self, now: Duration) -> Option<u64> {
        let is_over = |start| now.saturating_sub(start) >= Duration::from_secs(1);
        if self.start.is_none_or(is_over) {
            self.start = Some(now);
            self.lines = 0;
        }
        if self.lines == Self::LINES_PER_SECOND {
            self.suppressed += 1;
            return None;
        }
        self.lines += 1;
        Some(core::mem::take(&mut self.suppressed))
    }

    /// Like [`next_line`](Self::next_line), but allows only one line per minute for each cause. A frequent cause then does
    /// not hide the others.
    pub fn next_line_for(&mut self, cause: impl Hash, now: Duration) -> Option<u64> {
        let minute = now.as_secs() / 60;
        if self.causes.0 < minute {
            self.causes = (minute, BTreeSet::new());
        }
        let mut hasher = DefaultHasher::new();
        cause.hash(&mut hasher);
        let cause = hasher.finish();
        if self.causes.1.contains(&cause) {
            self.suppressed += 1;
            return None;
        }
        let suppressed = self.next_line(now)?;
        self.causes.1.insert(cause);
        Some(suppressed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frequent_cause_has_one_line_per_minute_and_hides_no_other() {
        let mut limit = LogLimit::default();
        let mut line = |cause, second| limit.next_line_for(cause, Duration::from_secs(second));
        assert_eq!((0..100).filter_map(|_| line("a", 0)).count(), 1);
        assert_eq!(line("b", 0), Some(99));
        assert_eq!(line("a", 59), None);
        assert_eq!(line("a", 60), Some(1));
    }
}
