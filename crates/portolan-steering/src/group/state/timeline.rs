//! The periods in which each configuration was the served one, for the targets of commands.
//!
//! The fleet went from `v1` to `v2` at 10:00, and to `v3` at 11:00. A replica that was stopped from 9:00 to 12:00 has noted `v1` and,
//! since 12:00, `v3`. The record has the true periods, so it comes first. The replica adds only the labels, and the periods before the
//! first one of the record.

use std::borrow::Cow;

use crate::archive::{Archive, Period};
use crate::decisions::history::Served;

/// Oldest first.
pub(crate) fn of(archive: &Archive) -> Cow<'_, [Period]> {
    let Some((first, later)) = archive.ledger.decisions().history.served().split_first() else {
        return Cow::Borrowed(&archive.timeline);
    };
    let mut periods = until(first, archive);
    periods.extend(later.iter().map(|served| period(served, archive)));
    Cow::Owned(periods)
}

/// The periods up to the first one of the record. A replica that has missed that period cannot know when its earlier ones ended.
fn until(first: &Served, archive: &Archive) -> Vec<Period> {
    let distance = |own: &Period| {
        let later = own.since.duration_since(first.since);
        later.unwrap_or_else(|earlier| earlier.duration())
    };
    let numbered = archive.timeline.iter().enumerate();
    let same = numbered.filter(|(_, own)| own.config == first.config);
    let Some((position, own)) = same.min_by_key(|(_, own)| distance(own)) else {
        return vec![period(first, archive)];
    };
    let mut periods = archive.timeline[..position].to_vec();
    periods.retain(|earlier| earlier.since < first.since);
    periods.push(Period {
        since: own.since.min(first.since),
        ..own.clone()
    });
    periods
}

fn period(served: &Served, archive: &Archive) -> Period {
    let mut period = Period {
        config: served.config,
        since: served.since,
        born: served.since,
        label: None,
        is_first: false,
    };
    // A configuration that returns has another label each time.
    let mut same = archive
        .timeline
        .iter()
        .filter(|own| own.config == served.config);
    let born_before = same.clone().rfind(|own| own.born <= served.since);
    if let Some(own) = born_before.or_else(|| same.next()) {
        period.born = own.born.min(served.since);
        period.label.clone_from(&own.label);
    } else if let Some(config) = archive.config(served.config) {
        period.born = config.since.min(served.since);
        period.label.clone_from(&config.label);
    }
    period
}
