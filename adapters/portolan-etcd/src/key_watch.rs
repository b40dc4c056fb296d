//! Follows the keys with a prefix, and proves up to which time it has seen each change.
//!
//! A watch alone proves nothing, because it can be silent or behind. So a regular *check* reads the latest revision, and is
//! complete when the watch has reached this revision.
//!
//! `grpc-proxy` sends no progress notifications, so after 2 s a transaction compares the keys instead.

use std::time::Duration;

use etcd_client::{EventType, GetOptions, KeyValue, WatchResponse, WatchStream};
use futures_util::FutureExt;
use portolan_translator::BoxError;
use tokio::time::{Instant, timeout_at};

use crate::member::{Count, Member, PROBE_AFTER, next, revision_of};

/// The silence after which a check requests the progress of the watch. Older versions of etcd send the progress ahead of
/// waiting events, so it counts only on a silent watch.
const SILENCE: Duration = Duration::from_millis(250);
/// The number of silences after which a check compares the keys instead. `etcd grpc-proxy` never sends the progress.
const COMPARE_AFTER: usize = 8;
/// The number of silences in a row after which a watch that is behind counts as broken.
const MAX_SILENCES: usize = 40;
/// The maximum number of waiting responses that become one step.
const MAX_BATCH: usize = 1000;
/// A check costs etcd time for each key, so this number of keys delays the next one by a second.
const KEYS_PER_SECOND: u32 = 25_000;
const MAX_PAUSE: Duration = Duration::from_secs(4);

/// A key without the prefix, and its value. `None` is a deletion.
pub(crate) type Write = (String, Option<Vec<u8>>);

pub(crate) enum Step {
    /// Whole transactions, in their order.
    Changed(Vec<Write>),
    /// [`KeyWatch::confirmed`] has advanced.
    Confirmed,
}

pub(crate) struct KeyWatch<'a> {
    member: Member,
    prefix: &'a str,
    stream: WatchStream,
    listed: i64,
    /// The revision and the number of keys that the watch has reached.
    seen: Count,
    check: Option<Check>,
    next_check: Instant,
    confirmed: Instant,
}

struct Check {
    started: Instant,
    latest: Count,
    /// The number of keys that the watch had at the revision of the check, if it has passed that revision.
    seen_keys: Option<i64>,
    silences: usize,
}

impl<'a> KeyWatch<'a> {
    /// Returns the present keys, without the prefix, and a watch for their changes.
    pub(crate) async fn start(
        mut member: Member,
        prefix: &'a str,
    ) -> Result<(Vec<(String, Vec<u8>)>, Self), BoxError> {
        let confirmed = Instant::now();
        let (revision, pairs) = member.list(prefix, GetOptions::new()).await?;
        let keys = pairs.len().try_into()?;
        let watch = Self {
            stream: member.watch(prefix, revision).await?,
            member,
            prefix,
            listed: revision,
            seen: Count { revision, keys },
            check: None,
            next_check: confirmed + PROBE_AFTER,
            confirmed,
        };
        let entry = |pair: KeyValue| (watch.key(&pair), pair.into_key_value().1);
        Ok((pairs.into_iter().map(entry).collect(), watch))
    }

    /// The list and the steps so far contain each change before this time.
    pub(crate) fn confirmed(&self) -> Instant {
        self.confirmed
    }

    pub(crate) async fn next(&mut self) -> Result<Step, BoxError> {
        loop {
            if self.check.is_none() && self.next_check <= Instant::now() {
                self.start_check().await?;
            }
            let reached = self.seen.revision;
            if let Some(check) = self.check.take_if(|check| check.latest.revision <= reached) {
                return self.finish(&check);
            }
            let wake = match self.check {
                Some(_) => Instant::now() + SILENCE,
                None => self.next_check,
            };
            let Ok(first) = timeout_at(wake, next(&mut self.stream)).await else {
                self.request_progress().await?;
                continue;
            };
            let mut writes = Vec::new();
            self.read(&first?, &mut writes)?;
            for _ in 1..MAX_BATCH {
                let Some(response) = next(&mut self.stream).now_or_never() else {
                    break;
                };
                self.read(&response?, &mut writes)?;
            }
            if !writes.is_empty() {
                return Ok(Step::Changed(writes));
            }
        }
    }

    async fn start_check(&mut self) -> Result<(), BoxError> {
        let started = Instant::now();
        let latest = self.member.count(self.prefix).await?;
        if latest.revision < self.seen.revision {
            let (from, to) = (self.seen.revision, latest.revision);
            return Err(format!("the revision went back from {from} to {to}").into());
        }
        self.check = Some(Check {
            started,
            latest,
            seen_keys: None,
            silences: 0,
        });
        Ok(())
    }

    fn finish(&mut self, check: &Check) -> Result<Step, BoxError> {
        let Count { revision, keys } = check.latest;
        let seen = check.seen_keys.unwrap_or(self.seen.keys);
        // Older versions of etcd can compact a deletion that a slow watch has not received yet.
        if seen != keys {
            return Err(format!("revision {revision} has {keys} keys, the watch {seen}").into());
        }
        let delay = Duration::from_secs(keys.unsigned_abs()) / KEYS_PER_SECOND;
        self.next_check = Instant::now() + MAX_PAUSE.min(PROBE_AFTER + delay);
        self.confirmed = check.started;
        Ok(Step::Confirmed)
    }

    /// Finds out whether the revisions that a silent watch lacks concern only other keys.
    async fn request_progress(&mut self) -> Result<(), BoxError> {
        let Some(check) = &mut self.check else {
            return Ok(());
        };
        check.silences += 1;
        let (member, seen) = (&mut self.member, &mut self.seen);
        if check.silences > MAX_SILENCES {
            return Err(format!("the watch remains at revision {}", seen.revision).into());
        } else if check.silences % COMPARE_AFTER == 1 {
            member.link.queue(self.stream.request_progress()).await?;
        } else if check.silences.is_multiple_of(COMPARE_AFTER)
            && let Some(latest) = (member.count_unless_written(self.prefix, seen.revision)).await?
            && latest.keys == seen.keys
        {
            (check.latest, *seen) = (latest, latest);
        }
        Ok(())
    }

    fn read(&mut self, response: &WatchResponse, writes: &mut Vec<Write>) -> Result<(), BoxError> {
        // The header of a response with events has the latest revision of the member, even if more events follow.
        if response.events().is_empty() && !response.created() {
            self.seen.revision = self.seen.revision.max(revision_of(response.header())?);
        }
        for event in response.events() {
            let pair = event.kv().ok_or("an event has no key")?;
            if pair.mod_revision() <= self.listed {
                continue;
            }
            if let Some(check) = &mut self.check {
                check.silences = 0;
                if pair.mod_revision() > check.latest.revision {
                    check.seen_keys.get_or_insert(self.seen.keys);
                }
            }
            let (added, value) = match event.event_type() {
                EventType::Put => (i64::from(pair.version() == 1), Some(pair.value().to_vec())),
                EventType::Delete => (-1, None),
            };
            self.seen.keys += added;
            self.seen.revision = self.seen.revision.max(pair.mod_revision());
            writes.push((self.key(pair), value));
        }
        Ok(())
    }

    fn key(&self, pair: &KeyValue) -> String {
        let key = pair.key().get(self.prefix.len()..).unwrap_or_default();
        String::from_utf8_lossy(key).into_owned()
    }
}
