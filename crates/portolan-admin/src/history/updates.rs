//! The changes of endpoints, secrets and other types that are no part of a configuration.

use portolan_cache::PastPublication;
use portolan_core::well_known::{ENDPOINT, SECRET};
use portolan_core::{LogLimit, Snapshot};
use portolan_steering::Steering;

use super::is_configuration;
use crate::api::UpdateJson;
use crate::groups::published_at;
use crate::type_names::type_name;

/// The number of named resources of each type.
const MAX_NAMES: usize = 3;

/// Takes the publications oldest first, and returns the updates newest first.
pub(super) fn updates(
    publications: &[PastPublication],
    steering: Option<&Steering>,
) -> Vec<UpdateJson> {
    let updates = publications.windows(2).rev().filter_map(|pair| {
        Some(UpdateJson {
            text: describe_updates(pair[0].snapshot(), pair[1].snapshot(), steering)?,
            publication: pair[1].generation().get(),
            at: published_at(&pair[1]),
        })
    });
    updates.collect()
}

/// Names the resources of such types that differ. A type that a store has left out of one snapshot does not count.
pub(super) fn describe_updates(
    old: &Snapshot,
    new: &Snapshot,
    steering: Option<&Steering>,
) -> Option<String> {
    let mut urls: Vec<_> = old.sets().chain(new.sets()).map(|(url, _)| url).collect();
    urls.retain(|url| !is_configuration(url, steering));
    urls.sort_unstable();
    urls.dedup();
    let texts = urls.into_iter().filter_map(|url| {
        let diff = new.set(url)?.diff_from(old.set(url)?);
        let mut names: Vec<_> = diff.names().map(|name| name.as_str()).collect();
        names.sort_unstable();
        let more = names.len().checked_sub(1)?.saturating_sub(MAX_NAMES - 1);
        let first = names.iter().take(MAX_NAMES).map(|name| format!("{name:?}"));
        let mut text = match url {
            url if *url == ENDPOINT => "the endpoints of ".to_owned(),
            url if *url == SECRET => "the secret ".to_owned(),
            url => format!("the {} ", type_name(url)),
        };
        text += &Vec::from_iter(first).join(", ");
        text.extend((more > 0).then(|| format!(" and {more} more")));
        Some(text)
    });
    let texts: Vec<_> = texts.collect();
    (!texts.is_empty()).then(|| LogLimit::cut(texts.join("; ")))
}
