//! The server names and application protocols with which the search connects to a destination.
//!
//! Say 1,000 listeners on one port each have an address and a server name of their own. The chains at one address treat the other 999
//! names alike, so the search tries only the first of these there.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::chain_index::ChainsByName;
use crate::model::listener::ListenerModel;
use crate::request::{is_host, server_name_of};

/// A name that no configuration has.
pub(super) const OTHER_NAME: &str = "other.invalid";

/// The application protocol of a client without TLS that does not use HTTP.
pub(super) const NOT_HTTP: &str = "";

/// The position of the client without TLS.
const WITHOUT_TLS: usize = 0;

/// The clients that the chains of some listeners can distinguish. Those that make the best examples are first.
pub(super) struct Clients<'a> {
    /// The hosts of their URLs. `None` is the client without TLS.
    pub(super) hosts: Vec<Option<String>>,
    /// `None` is the protocol of curl.
    pub(super) protocols: Vec<Option<&'a str>>,
    /// The positions of the hosts that are IP addresses. Such a host can replace the address of the destination.
    pub(super) without_server_name: BTreeSet<usize>,
    /// The positions of the other hosts. The key is the reversed server name, so that the names of a wildcard are neighbours.
    by_reversed_name: BTreeMap<String, Vec<usize>>,
}

impl<'a> Clients<'a> {
    pub(super) fn new(listeners: &[&'a ListenerModel]) -> Self {
        let mut hosts = BTreeSet::new();
        let mut protocols = BTreeSet::from([None]);
        for chain in listeners.iter().flat_map(|listener| &listener.chains) {
            for name in &chain.matcher.server_names {
                hosts.insert(name.replace('*', "other"));
            }
            for protocol in &chain.matcher.application_protocols {
                protocols.extend([Some(NOT_HTTP), Some(protocol.as_str())]);
            }
        }
        hosts.retain(|host| is_host(host));
        let mut clients = Self {
            hosts: vec![None],
            protocols: Vec::from_iter(protocols),
            without_server_name: BTreeSet::new(),
            by_reversed_name: BTreeMap::new(),
        };
        for host in hosts.into_iter().chain([OTHER_NAME.to_owned()]) {
            let at = clients.hosts.len();
            let name = server_name_of(&host);
            if name.is_empty() {
                clients.without_server_name.insert(at);
            } else {
                clients
                    .by_reversed_name
                    .entry(reversed(&name))
                    .or_default()
                    .push(at);
            }
            clients.hosts.push(Some(host));
        }
        clients
    }

    /// The positions of the hosts that one side's chains name, of the first other one, and of the client without TLS.
    pub(super) fn hosts_for(&self, sides: [Option<&ChainsByName>; 2]) -> BTreeSet<usize> {
        let mut found = self.without_server_name.clone();
        found.insert(WITHOUT_TLS);
        for chains in sides.into_iter().flatten() {
            for name in chains.exact.keys() {
                found.extend(
                    self.by_reversed_name
                        .get(&reversed(name))
                        .into_iter()
                        .flatten(),
                );
            }
            for suffix in chains.suffixes.keys().filter(|suffix| !suffix.is_empty()) {
                let start = reversed(suffix);
                let following = self.by_reversed_name.range(start.clone()..);
                for (_, positions) in following.take_while(|(name, _)| name.starts_with(&start)) {
                    found.extend(positions);
                }
            }
        }
        let first_other = (0..self.hosts.len()).find(|at| !found.contains(at));
        found.extend(first_other);
        found
    }
}

/// Whether the search tries this protocol with this host.
pub(super) fn can_use(host: Option<&str>, protocol: Option<&str>) -> bool {
    match (host, protocol) {
        (_, None) => true,
        // An ordinary request with TLS already stands for a client without a known protocol.
        (Some(_), Some(protocol)) => protocol != NOT_HTTP,
        (None, Some(protocol)) => [NOT_HTTP, "http/1.0", "h2c"].contains(&protocol),
    }
}

fn reversed(name: &str) -> String {
    name.chars().rev().collect()
}
