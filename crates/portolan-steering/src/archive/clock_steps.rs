//! Moves the times of an archive after a step of the wall clock, so that `rollback --at` still finds the right configuration.
//!
//! A group gets a configuration at 12:00. At 12:10, the clock steps back by three hours, so this time becomes 09:00. The next
//! configuration arrives at 09:20, and the process restarts. Then the clock steps forward by three hours. The archive has stored the
//! step back, so it recognises the correction, and the times become 12:00 and 12:20.

use std::time::{Duration, SystemTime};

use super::state::Archive;
use crate::clock::{ClockStep, LastStepBack, MIN_STEP};

impl Archive {
    /// The times keep their order.
    pub(crate) fn follow_step(&mut self, step: ClockStep) {
        match step {
            ClockStep::Back {
                length,
                right_until,
                is_correction,
            } => {
                let moved_from = self.move_back(length, right_until);
                // The next step forward after a correction is a new mistake. It must not move the times that are right by now.
                if !is_correction {
                    self.last_step_back = Some(LastStepBack { length, moved_from });
                }
            }
            ClockStep::Forward { length } => self.undo_step_back(length),
        }
    }

    /// Returns the time from which on the times have moved, by the new setting of the clock.
    fn move_back(&mut self, length: Duration, right_until: SystemTime) -> SystemTime {
        let mut times = self.times_mut();
        times.sort_unstable();
        let mut moved_from = right_until;
        for time in times.into_iter().rev() {
            // Each moved time lowers the limit. An earlier time that it would overtake comes from the same clock, and moves too.
            if *time < moved_from {
                break;
            }
            *time = time.checked_sub(length).unwrap_or(*time);
            moved_from = moved_from.min(*time);
        }
        moved_from
    }

    fn undo_step_back(&mut self, length: Duration) {
        let Some(back) = self.last_step_back else {
            return;
        };
        // After a step of another length, the machine may have been suspended, and then the times are right.
        let is_correction = back.length.abs_diff(length) < MIN_STEP;
        if !is_correction {
            return;
        }
        self.last_step_back = None;
        for time in self.times_mut() {
            if *time >= back.moved_from {
                *time = time.checked_add(length).unwrap_or(*time);
            }
        }
    }

    fn times_mut(&mut self) -> Vec<&mut SystemTime> {
        let mut times = Vec::new();
        for config in self.history.iter_mut().chain(&mut self.copies) {
            times.push(&mut config.since);
        }
        for period in &mut self.timeline {
            times.extend([&mut period.since, &mut period.born]);
        }
        for update in &mut self.updates.0 {
            times.extend([&mut update.first, &mut update.last]);
        }
        times
    }
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use portolan_core::Snapshot;

    use super::*;
    use crate::archive::{Encoder, Period, Secrets, decode};
    use crate::config::Config;

    fn at(seconds: u64) -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(seconds)
    }

    fn back(seconds: u64, right_until: u64) -> ClockStep {
        ClockStep::Back {
            length: Duration::from_secs(seconds),
            right_until: at(right_until),
            is_correction: false,
        }
    }

    fn forward(seconds: u64) -> ClockStep {
        ClockStep::Forward {
            length: Duration::from_secs(seconds),
        }
    }

    fn publish(archive: &mut Archive, times: &[u64]) {
        for time in times {
            let config = Config::new(Snapshot::empty(), at(*time));
            let period = Period::of(&config, config.since, false);
            archive.timeline.push(period);
            archive.history.push(config);
        }
    }

    fn restart(archive: &Archive) -> Archive {
        decode(&Encoder::new(Secrets::Store).encode_alone(archive)).unwrap()
    }

    #[track_caller]
    fn assert_times(archive: &Archive, expected: &[u64]) {
        let expected = Vec::from_iter(expected.iter().copied().map(at));
        let history = archive.history.iter().map(|config| config.since);
        let timeline = archive.timeline.iter().map(|period| period.since);
        assert_eq!(Vec::from_iter(history), expected);
        assert_eq!(Vec::from_iter(timeline), expected);
    }

    #[test]
    fn a_step_back_moves_only_the_times_of_the_wrong_clock() {
        // The clock was 1,000 s fast for the last two configurations, one of them in the previous process.
        let mut archive = Archive::default();
        publish(&mut archive, &[4_900, 5_950, 6_020]);
        archive.follow_step(back(1_000, 5_000));
        assert_times(&archive, &[4_900, 4_950, 5_020]);
    }

    #[test]
    fn a_step_back_keeps_the_order_of_the_times() {
        let mut archive = Archive::default();
        publish(&mut archive, &[1_000, 3_900, 4_500, 5_020]);
        archive.follow_step(back(1_000, 4_000));
        assert_times(&archive, &[1_000, 2_900, 3_500, 4_020]);
    }

    #[test]
    fn the_correction_of_a_step_back_restores_the_times_after_a_restart() {
        let mut archive = Archive::default();
        publish(&mut archive, &[1_000, 3_900, 4_500, 5_020]);
        archive.follow_step(back(1_000, 4_000));
        publish(&mut archive, &[4_100]);
        let mut archive = restart(&archive);
        archive.follow_step(forward(1_000));
        assert_times(&archive, &[1_000, 3_900, 4_500, 5_020, 5_100]);
    }

    #[test]
    fn a_clock_that_jumps_ahead_twice_leaves_the_times_between_the_jumps() {
        let correction = |right_until| ClockStep::Back {
            length: Duration::from_secs(1_000),
            right_until: at(right_until),
            is_correction: true,
        };
        let mut archive = Archive::default();
        archive.follow_step(forward(1_000));
        archive.follow_step(correction(2_000));
        publish(&mut archive, &[3_000]);
        archive.follow_step(forward(1_000));
        archive.follow_step(correction(9_000));
        assert_times(&archive, &[3_000]);
    }

    #[test]
    fn a_step_forward_that_corrects_no_step_back_moves_no_time() {
        let mut archive = Archive::default();
        publish(&mut archive, &[5_020]);
        archive.follow_step(forward(1_000));
        assert_times(&archive, &[5_020]);
        archive.follow_step(back(1_000, 4_000));
        archive.follow_step(forward(300));
        assert_times(&archive, &[4_020]);
        archive.follow_step(forward(1_000));
        archive.follow_step(forward(1_000));
        assert_times(&archive, &[5_020]);
    }
}
