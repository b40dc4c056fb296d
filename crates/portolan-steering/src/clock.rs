use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use portolan_core::internal::lock;
use serde::{Deserialize, Serialize};

/// A smaller difference between the wall clock and the monotonic one is no step.
pub(crate) const MIN_STEP: Duration = Duration::from_secs(1);
/// The number of remembered steps.
const MAX_STEPS: usize = 256;

/// Tokio's clock, which never goes back, and the time of day that follows from it.
///
/// The time of day is not read directly, so that it passes with the paused clock of a test. It takes the steps of the wall clock.
#[derive(Debug)]
pub(crate) struct Clock {
    started: tokio::time::Instant,
    /// The same moment on the clock of the machine, which no test pauses.
    really_started: std::time::Instant,
    wall: Mutex<WallClock>,
}

#[derive(Debug)]
struct WallClock {
    /// The time of day at the start, by the present setting of the wall clock.
    start: SystemTime,
    /// The steps forward that no step back has undone, oldest first.
    forward: VecDeque<StepForward>,
    /// The length of the last step back that undid no step forward, until a step forward follows.
    uncorrected_back: Option<Duration>,
    /// The last steps, oldest first.
    steps: VecDeque<ClockStep>,
    /// The number of all steps since the start.
    step_count: usize,
}

#[derive(Clone, Copy, Debug)]
struct StepForward {
    length: Duration,
    /// The time of day just before the step.
    from: SystemTime,
}

/// A step of the wall clock. A step back that undoes steps forward is split into one for each of them, and one for the rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClockStep {
    Back {
        length: Duration,
        /// Earlier times need no correction: they are from before the undone step forward, or else from before this process.
        right_until: SystemTime,
        /// Whether the step undoes a step forward. The clock is then right again, and expects no correction.
        is_correction: bool,
    },
    Forward {
        length: Duration,
    },
}

/// A step back that a step forward can still undo. The archive of a group stores it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastStepBack {
    pub(crate) length: Duration,
    /// The step has moved the times from this one on, or they were read after it.
    pub(crate) moved_from: SystemTime,
}

impl Clock {
    pub(crate) fn start() -> Self {
        Self {
            started: tokio::time::Instant::now(),
            really_started: std::time::Instant::now(),
            wall: Mutex::new(WallClock::new(SystemTime::now())),
        }
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    pub(crate) fn time(&self) -> SystemTime {
        self.time_at(self.elapsed())
    }

    pub(crate) fn time_at(&self, elapsed: Duration) -> SystemTime {
        self.wall().start + elapsed
    }

    /// The number of steps since the start.
    pub(crate) fn step_count(&self) -> usize {
        self.wall().step_count
    }

    /// The steps after the first `known` ones, oldest first. Adds them to `known`.
    pub(crate) fn steps_after(&self, known: &mut usize) -> Vec<ClockStep> {
        let wall = self.wall();
        let new = wall.step_count - *known;
        *known = wall.step_count;
        let first = wall.steps.len().saturating_sub(new);
        wall.steps.range(first..).copied().collect()
    }

    fn wall(&self) -> MutexGuard<'_, WallClock> {
        let mut wall = lock(&self.wall);
        let before = self.really_started.elapsed();
        let now = SystemTime::now();
        // A thread that is interrupted between the two clocks must not see a step.
        let was_interrupted = self.really_started.elapsed().saturating_sub(before) > MIN_STEP / 10;
        if !was_interrupted && let Some(start) = now.checked_sub(before) {
            wall.follow(start, self.elapsed());
        }
        wall
    }
}

impl WallClock {
    fn new(start: SystemTime) -> Self {
        Self {
            start,
            forward: VecDeque::new(),
            uncorrected_back: None,
            steps: VecDeque::new(),
            step_count: 0,
        }
    }

    fn follow(&mut self, start: SystemTime, elapsed: Duration) {
        match start.duration_since(self.start) {
            Ok(length) if length >= MIN_STEP => {
                self.set_forward(length, elapsed);
                self.start = start;
            }
            Err(back) if back.duration() >= MIN_STEP => {
                self.start = start;
                self.set_back(back.duration());
            }
            _ => {}
        }
    }

    fn set_forward(&mut self, length: Duration, elapsed: Duration) {
        let back = self.uncorrected_back.take();
        let is_correction = back.is_some_and(|back| back.abs_diff(length) < MIN_STEP);
        // After a correction the clock is right, so the next step back is a new mistake and does not undo this step.
        if !is_correction {
            let from = self.start + elapsed;
            remember(&mut self.forward, StepForward { length, from });
        }
        self.add_step(ClockStep::Forward { length });
    }

    /// A step back first undoes the steps forward, from the newest one. Only its rest concerns all times of this process.
    fn set_back(&mut self, mut rest: Duration) {
        // The measured lengths of a step and of its reversal differ a little, and this difference is no step.
        while rest >= MIN_STEP {
            let Some(mut undone) = self.forward.pop_back() else {
                self.add_step(ClockStep::Back {
                    length: rest,
                    right_until: self.start,
                    is_correction: false,
                });
                self.uncorrected_back = Some(rest);
                return;
            };
            let length = rest.min(undone.length);
            self.add_step(ClockStep::Back {
                length,
                right_until: undone.from,
                is_correction: true,
            });
            rest = rest.saturating_sub(length);
            undone.length = undone.length.saturating_sub(length);
            if undone.length >= MIN_STEP {
                self.forward.push_back(undone);
            }
        }
    }

    fn add_step(&mut self, step: ClockStep) {
        remember(&mut self.steps, step);
        self.step_count += 1;
    }
}

fn remember<Step>(steps: &mut VecDeque<Step>, step: Step) {
    if steps.len() >= MAX_STEPS {
        steps.pop_front();
    }
    steps.push_back(step);
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    /// A clock that started while the wall clock had another setting.
    fn started_at(start: impl FnOnce(SystemTime) -> SystemTime) -> Clock {
        let clock = Clock::start();
        let mut wall = lock(&clock.wall);
        wall.start = start(wall.start);
        drop(wall);
        clock
    }

    fn error_of(clock: &Clock) -> Duration {
        let error = clock.time().duration_since(SystemTime::now());
        error.unwrap_or_else(|early| early.duration())
    }

    #[test]
    fn the_time_follows_a_step_of_the_wall_clock_in_both_directions() {
        let slow = started_at(|start| start - HOUR);
        assert!(error_of(&slow) < HOUR / 60);
        assert!(matches!(
            slow.steps_after(&mut 0)[..],
            [ClockStep::Forward { length }] if length.abs_diff(HOUR) < HOUR / 60
        ));
        let fast = started_at(|start| start + HOUR);
        assert!(error_of(&fast) < HOUR / 60);
        assert!(matches!(
            fast.steps_after(&mut 0)[..],
            [ClockStep::Back { length, .. }] if length.abs_diff(HOUR) < HOUR / 60
        ));
    }

    #[test]
    fn a_step_back_leaves_the_times_from_before_the_step_forward_that_it_undoes() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let back = |seconds, right_until, is_correction| ClockStep::Back {
            length: Duration::from_secs(seconds),
            right_until: at(right_until),
            is_correction,
        };
        // The process begins at 1,000. At 1,050, the clock steps to 1,150. Then it returns wholly, partly, in two steps, or further.
        let cases: [(&[u64], &[ClockStep]); 4] = [
            (&[1_000], &[back(100, 1_050, true)]),
            (&[1_040], &[back(60, 1_050, true)]),
            (
                &[1_040, 1_000],
                &[back(60, 1_050, true), back(40, 1_050, true)],
            ),
            (&[990], &[back(100, 1_050, true), back(10, 990, false)]),
        ];
        for (starts, expected) in cases {
            let mut wall = WallClock::new(at(1_000));
            wall.follow(at(1_100), Duration::from_secs(50));
            for start in starts {
                wall.follow(at(*start), Duration::from_secs(60));
            }
            assert_eq!(Vec::from(wall.steps)[1..], *expected, "{starts:?}");
        }
    }

    #[test]
    fn a_step_back_after_a_corrected_one_is_no_correction() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let mut wall = WallClock::new(at(1_000));
        for start in [900, 1_000, 900] {
            wall.follow(at(start), Duration::from_secs(50));
        }
        let back = ClockStep::Back {
            length: Duration::from_secs(100),
            right_until: at(900),
            is_correction: false,
        };
        assert_eq!(wall.steps.back(), Some(&back));
    }

    #[tokio::test(start_paused = true)]
    async fn virtual_time_is_no_step() {
        let clock = Clock::start();
        let start = clock.time();
        tokio::time::sleep(HOUR).await;
        assert!(clock.time() >= start + HOUR);
        assert_eq!(clock.step_count(), 0);
    }
}
