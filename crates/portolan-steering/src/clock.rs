use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use portolan_core::internal::lock;

/// A smaller difference between the wall clock and the monotonic one is no step.
const MIN_STEP: Duration = Duration::from_secs(1);
/// The number of remembered steps in each direction.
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
    forward: VecDeque<ClockStep>,
    /// The length of the last step back that undid no step forward, until a step forward follows.
    last_dip: Option<Duration>,
    /// The last steps that move earlier times, oldest first: each step back, and each step forward that undoes one.
    corrections: VecDeque<ClockStep>,
    /// The number of all corrections since the start.
    correction_count: usize,
}

/// A step of the wall clock, or a part of one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClockStep {
    pub(crate) direction: Direction,
    pub(crate) length: Duration,
    /// The times up to this one were not read from the wrong clock: they are those of an earlier process, or from before the step
    /// forward.
    pub(crate) right_until: SystemTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Back,
    Forward,
}

impl ClockStep {
    /// A time from before this step, by the new setting. Times keep their order.
    pub(crate) fn correct(&self, time: SystemTime) -> SystemTime {
        if self.direction == Direction::Forward {
            // The step back has moved no time below `right_until`.
            let was_moved = time >= self.right_until;
            return if was_moved { time + self.length } else { time };
        }
        let earliest = self.right_until.min(time);
        let moved = time.checked_sub(self.length).unwrap_or(earliest);
        earliest.max(moved)
    }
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

    /// The number of corrections since the start.
    pub(crate) fn step_count(&self) -> usize {
        self.wall().correction_count
    }

    /// The corrections after the first `known` ones, oldest first. Adds them to `known`.
    pub(crate) fn corrections_after(&self, known: &mut usize) -> Vec<ClockStep> {
        let wall = self.wall();
        let new = wall.correction_count - std::mem::replace(known, wall.correction_count);
        let first = wall.corrections.len().saturating_sub(new);
        wall.corrections.range(first..).copied().collect()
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
            last_dip: None,
            corrections: VecDeque::new(),
            correction_count: 0,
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

    /// A step forward moves no earlier time, because the machine may have been suspended. A step of the same length as the last step
    /// back is its correction, though, and restores the times that it has moved.
    fn set_forward(&mut self, length: Duration, elapsed: Duration) {
        let last_dip = self.last_dip.take();
        let undoes_dip = last_dip.is_some_and(|dip| dip.abs_diff(length) < MIN_STEP);
        let mut step = ClockStep {
            direction: Direction::Forward,
            length,
            right_until: self.start,
        };
        if undoes_dip {
            self.add_correction(step);
        } else {
            step.right_until += elapsed;
            remember(&mut self.forward, step);
        }
    }

    fn add_correction(&mut self, step: ClockStep) {
        remember(&mut self.corrections, step);
        self.correction_count += 1;
    }

    /// A step back first undoes the steps forward, from the newest one. Only its rest concerns all times of this process.
    fn set_back(&mut self, mut rest: Duration) {
        while !rest.is_zero() {
            if self.forward.is_empty() {
                self.last_dip = Some(rest);
            }
            let mut step = self.forward.pop_back().unwrap_or(ClockStep {
                direction: Direction::Back,
                length: rest,
                right_until: self.start,
            });
            if step.length > rest {
                let length = step.length.saturating_sub(rest);
                self.forward.push_back(ClockStep { length, ..step });
                step.length = rest;
            }
            rest = rest.saturating_sub(step.length);
            step.direction = Direction::Back;
            self.add_correction(step);
        }
    }
}

fn remember(steps: &mut VecDeque<ClockStep>, step: ClockStep) {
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
        assert_eq!(slow.step_count(), 0);
        let fast = started_at(|start| start + HOUR);
        assert!(error_of(&fast) < HOUR / 60);
        let steps = fast.corrections_after(&mut 0);
        assert!(steps[0].length.abs_diff(HOUR) < HOUR / 60);
    }

    #[test]
    fn a_step_back_spares_the_times_from_before_the_step_forward_that_it_undoes() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        // The process begins at 1,000. At 1,050, the clock steps to 1,150. Then it returns wholly, partly, in two steps, or further.
        let cases: [(&[u64], _); 4] = [
            (&[1_000], [500, 1_020, 1_055]),
            (&[1_040], [500, 1_020, 1_095]),
            (&[1_040, 1_000], [500, 1_020, 1_055]),
            (&[990], [500, 1_010, 1_045]),
        ];
        for (starts, expected) in cases {
            let mut wall = WallClock::new(at(1_000));
            wall.follow(at(1_100), Duration::from_secs(50));
            for start in starts {
                wall.follow(at(*start), Duration::from_secs(60));
            }
            let mut times = [500, 1_020, 1_155].map(at);
            for step in &wall.corrections {
                times = times.map(|time| step.correct(time));
            }
            assert_eq!(times, expected.map(at), "{starts:?}");
        }
    }

    #[test]
    fn a_step_forward_restores_the_times_only_if_it_undoes_a_step_back() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        // The process begins at 1,000, and its clock steps back by 100. Then the clock is corrected, or the machine is suspended.
        for (start, expected) in [(1_000, [500, 1_020]), (1_500, [500, 920])] {
            let mut wall = WallClock::new(at(1_000));
            wall.follow(at(900), Duration::from_secs(50));
            wall.follow(at(start), Duration::from_secs(60));
            let mut times = [500, 1_020].map(at);
            for step in &wall.corrections {
                times = times.map(|time| step.correct(time));
            }
            assert_eq!(times, expected.map(at), "{start}");
        }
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
