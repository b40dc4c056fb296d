//! The downstream connections that Envoy drains for a change.
//!
//! Envoy updates a listener in place if only its filter chains or their matcher differ, and then drains the chains that the new
//! version does not have in the same form. After any other change, it drains the whole listener.

use std::collections::HashSet;
use std::mem::take;

use portolan_core::well_known::{FILTER_CHAIN, LISTENER};
use portolan_core::{Resource, Snapshot, TypeUrl};
use portolan_server::NodeStatus;
use portolan_types::envoy::config::listener::v3::{FilterChain, Listener};
use prost::Message as _;
use serde_json::{Value, json};

use super::difference::ChangedResource;
use crate::api::DrainJson;

/// The drains between two snapshots, in the form of the JSON API.
#[must_use]
pub fn drains_between(old: &Snapshot, new: &Snapshot) -> Vec<Value> {
    let mut drains = Vec::new();
    for type_url in [FILTER_CHAIN, LISTENER] {
        for before in old.set(&type_url).into_iter().flat_map(|set| set.iter()) {
            drains.extend(DrainJson::all(&ChangedResource {
                type_url: type_url.clone(),
                name: before.name().to_string(),
                before: Some(before.clone()),
                after: new.lookup(&type_url, before.name()).present().cloned(),
            }));
        }
    }
    drains.iter().map(|drain| json!(drain)).collect()
}

/// The types whose changes drain connections, each with its noun.
const DRAINING_TYPES: [(TypeUrl, &str); 2] =
    [(LISTENER, "listener"), (FILTER_CHAIN, "filter chain")];

fn phrase(noun: &str, name: &str) -> String {
    format!("the {noun} {name:?}")
}

/// The listeners and filter chains whose change a node has not been sent yet, as phrases like those of [`drained_listeners`].
pub(crate) fn delayed_listeners(node: &NodeStatus) -> Vec<String> {
    let mut delayed = Vec::new();
    for (type_url, noun) in DRAINING_TYPES {
        for ty in node
            .streams()
            .iter()
            .filter_map(|stream| stream.of_type(&type_url))
        {
            for update in ty.transition().delayed_updates() {
                delayed.push(phrase(noun, update.name()));
            }
        }
    }
    delayed
}

/// A change of a listener or filter chain that drains connections.
#[derive(Clone, Debug)]
pub(crate) struct DrainedListener {
    /// For example `the listener "in"`.
    pub(crate) phrase: String,
    pub(crate) before: Resource,
    pub(crate) after: Option<Resource>,
}

/// The first listeners and filter chains that drain between two snapshots.
pub(crate) fn drained_listeners(
    old: &Snapshot,
    new: &Snapshot,
    max: usize,
) -> Vec<DrainedListener> {
    let mut drained = Vec::new();
    for (type_url, noun) in DRAINING_TYPES {
        let Some(set) = old.set(&type_url) else {
            continue;
        };
        for before in set.iter() {
            let after = new.lookup(&type_url, before.name()).present();
            if after.is_some_and(|after| after.same_content(before)) {
                continue;
            }
            let change = ChangedResource {
                type_url: type_url.clone(),
                name: before.name().to_string(),
                before: Some(before.clone()),
                after: after.cloned(),
            };
            if !DrainJson::all(&change).is_empty() {
                drained.push(DrainedListener {
                    phrase: phrase(noun, &change.name),
                    before: before.clone(),
                    after: change.after,
                });
            }
            if drained.len() == max {
                return drained;
            }
        }
    }
    drained
}

impl DrainJson {
    pub(super) fn all(change: &ChangedResource) -> Vec<Self> {
        let Some(before) = &change.before else {
            return Vec::new();
        };
        if change.type_url != LISTENER && change.type_url != FILTER_CHAIN {
            return Vec::new();
        }
        let after = change.after.as_ref().map(Resource::body);
        if after == Some(before.body()) {
            return Vec::new();
        }
        let name = || Some(change.name.clone());
        if change.type_url == FILTER_CHAIN {
            return vec![Self {
                listener: None,
                filter_chain: name(),
            }];
        }
        let old = Listener::decode(before.body()).unwrap_or_default();
        // The listener of a gRPC client has no connections.
        if old.api_listener.is_some() {
            return Vec::new();
        }
        let new = after.and_then(|body| Listener::decode(body).ok());
        let drain = |filter_chain| Self {
            listener: name(),
            filter_chain,
        };
        match new.and_then(|new| replaced_chains(old, new)) {
            Some(chains) => chains.into_iter().map(Some).map(drain).collect(),
            None => vec![drain(None)],
        }
    }
}

/// `None` if Envoy cannot update the listener in place.
fn replaced_chains(mut old: Listener, mut new: Listener) -> Option<Vec<String>> {
    let split = |listener: &mut Listener| {
        listener.filter_chain_matcher = None;
        (
            take(&mut listener.filter_chains),
            listener.default_filter_chain.take(),
        )
    };
    let (old_chains, old_default) = split(&mut old);
    let (new_chains, new_default) = split(&mut new);
    let keeps_framing = uses_proxy_protocol(&old_chains) == uses_proxy_protocol(&new_chains);
    if new_chains.is_empty()
        || old.fcds_config.is_some()
        || !keeps_framing
        || !is_equivalent(&old, &new)
    {
        return None;
    }
    let kept: HashSet<_> = new_chains.iter().map(FilterChain::encode_to_vec).collect();
    let title = |chain: &FilterChain, place: String| {
        if chain.name.is_empty() {
            place
        } else {
            chain.name.clone()
        }
    };
    let replaced = old_chains.iter().enumerate();
    let replaced = replaced.filter(|(_, chain)| !kept.contains(&chain.encode_to_vec()));
    let replaced = replaced.map(|(at, chain)| title(chain, format!("filter_chains[{at}]")));
    let default = old_default.filter(|old| Some(old) != new_default.as_ref());
    let default = default.map(|chain| title(&chain, "default_filter_chain".to_owned()));
    Some(replaced.chain(default).collect())
}

/// The first chain decides for the whole listener.
#[expect(deprecated, reason = "Envoy still reads this field")]
fn uses_proxy_protocol(chains: &[FilterChain]) -> bool {
    chains.first().and_then(|chain| chain.use_proxy_proto) == Some(true)
}

/// Envoy's comparison ignores the order of lists, and takes a missing message for an empty one.
fn is_equivalent(old: &Listener, new: &Listener) -> bool {
    let normal = |listener: &Listener| {
        let mut value = serde_json::from_str(&portolan_files::to_json(listener).ok()?).ok()?;
        normalize(&mut value);
        Some(value)
    };
    // The default of this wrapper is true, so Envoy compares it by itself.
    let reuses_port = |listener: &Listener| listener.enable_reuse_port != Some(false);
    old == new
        || (reuses_port(old) == reuses_port(new)
            && normal(old).is_some_and(|old| Some(old) == normal(new)))
}

fn normalize(value: &mut Value) {
    match value {
        Value::Array(elements) => {
            elements.iter_mut().for_each(normalize);
            elements.sort_by_cached_key(Value::to_string);
        }
        Value::Object(fields) => {
            fields.sort_keys();
            // In a `Struct`, an empty value differs from a missing one.
            fields.retain(|name, value| {
                name == "filter_metadata" || {
                    normalize(value);
                    ![json!({}), json!(false), json!(0), json!("0s")].contains(value)
                }
            });
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use portolan_resources::{TypedResource as _, build};
    use portolan_types::envoy::config::listener::v3::ListenerFilter;

    use super::*;

    fn listener() -> Listener {
        let mut listener = build::http_listener("l", ([127, 0, 0, 1], 80).into(), "routes");
        let mut named = listener.filter_chains[0].clone();
        listener.filter_chains[0].name.clear();
        named.name = "tls".to_owned();
        listener.filter_chains.push(named);
        for name in ["first", "second"] {
            listener.listener_filters.push(ListenerFilter {
                name: name.to_owned(),
                ..ListenerFilter::default()
            });
        }
        listener
    }

    fn drains(edit: impl FnOnce(&mut Listener)) -> Vec<Option<String>> {
        let mut after = listener();
        edit(&mut after);
        let change = ChangedResource {
            type_url: LISTENER,
            name: "l".to_owned(),
            before: listener().to_resource().build().ok(),
            after: after.to_resource().build().ok(),
        };
        let drains = DrainJson::all(&change).into_iter();
        drains.map(|drain| drain.filter_chain).collect()
    }

    #[test]
    fn a_change_of_chains_drains_only_the_replaced_ones() {
        let chain = |name: &str| vec![Some(name.to_owned())];
        assert_eq!(drains(|l| l.filter_chains[1].filters.clear()), chain("tls"));
        assert_eq!(
            drains(|l| drop(l.filter_chains.remove(0))),
            chain("filter_chains[0]")
        );
        assert_eq!(drains(|l| l.filter_chains.reverse()), []);
        assert_eq!(drains(|l| l.filter_chains.push(FilterChain::default())), []);
    }

    #[test]
    fn any_other_change_drains_the_whole_listener() {
        assert_eq!(drains(|l| l.stat_prefix = "other".to_owned()), [None]);
        assert_eq!(drains(|l| l.filter_chains.clear()), [None]);
        assert_eq!(drains(|l| l.enable_reuse_port = Some(false)), [None]);
    }

    #[test]
    #[expect(deprecated, reason = "Envoy still reads this field")]
    fn the_proxy_protocol_of_the_first_chain_drains_the_whole_listener() {
        assert_eq!(
            drains(|l| l.filter_chains[0].use_proxy_proto = Some(true)),
            [None]
        );
        assert_eq!(
            drains(|l| l.filter_chains[1].use_proxy_proto = Some(true)),
            [Some("tls".to_owned())]
        );
    }

    #[test]
    fn reordered_lists_and_empty_messages_drain_nothing() {
        assert_eq!(drains(|l| l.listener_filters.reverse()), []);
        assert_eq!(drains(|l| l.metadata = Some(Default::default())), []);
        assert_eq!(drains(|l| l.freebind = Some(false)), []);
        assert_eq!(drains(|l| drop(l.listener_filters.pop())), [None]);
    }
}
