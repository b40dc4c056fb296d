//! Stores have the versions and fingerprints of their quarantines. If a release computed others, these quarantines would end.
//!
//! The numbers were recorded with commit 4790b30b. The generator must therefore not change.

use portolan_analysis::EnvoyReferences;
use portolan_core::well_known::{
    CLUSTER, EXTENSION_CONFIG, LISTENER, ROUTE, SCOPED_ROUTE, VIRTUAL_HOST,
};
use portolan_core::{Resource, Snapshot, SnapshotBuilder, TypeUrl};
use prost::encoding::{WireType, encode_key, encode_varint};

use super::{StoredPiece, Units, withhold};
use crate::configuration::{ConfigId, STEERED, digest, set_of};

const MANAGER: &str = "type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";
const DOMAINS: [&str; 6] = ["*", "*.x", "a.*", "a.x", "B.x", "c.x"];
const IPS: [&str; 3] = ["0.0.0.0", "10.0.0.1", "10.0.0.2"];

/// A field with a message or a string. Builders could encode another message in a later release.
fn field(number: u32, value: impl AsRef<[u8]>) -> Vec<u8> {
    let mut out = Vec::new();
    encode_key(number, WireType::LengthDelimited, &mut out);
    encode_varint(value.as_ref().len() as u64, &mut out);
    [&out, value.as_ref()].concat()
}

fn ads() -> Vec<u8> {
    field(3, "")
}

/// The configurations of one seed differ in one of eight choices.
struct Generator {
    seed: u32,
    is_new: bool,
    out: SnapshotBuilder,
}

impl Generator {
    fn snapshot(seed: u32, is_new: bool) -> Snapshot {
        let out = Snapshot::builder();
        let mut generator = Self { seed, is_new, out };
        if is_new || seed % 10 != 9 {
            (0..3).for_each(|at| generator.listener(at));
        }
        generator.out.build()
    }

    fn pick(&self, purpose: &str, count: u64) -> u64 {
        let random = |salt: &str| digest([&self.seed.to_string(), purpose, salt]);
        let changes = self.is_new && random("changes") % 8 == 0;
        random(if changes { "new" } else { "old" }) % count
    }

    fn add(&mut self, url: TypeUrl, name: &str, rest: &[Vec<u8>]) -> String {
        let body = [field(1, name), rest.concat()].concat();
        self.out.upsert(Resource::builder(url, name, body)).unwrap();
        name.to_owned()
    }

    fn revision(&self, number: u32, name: &str) -> Vec<u8> {
        field(
            number,
            self.pick(&format!("revision {name}"), 9).to_string(),
        )
    }

    fn listener(&mut self, at: u32) {
        let name = format!("l{at}");
        if self.pick(&name, 4) == 0 {
            return;
        }
        let ip = field(2, IPS[self.pick(&format!("ip {name}"), 3) as usize]);
        let port = [0x18, 80 + self.pick(&format!("port {name}"), 2) as u8];
        let address = field(2, field(1, [&ip[..], &port].concat()));
        let chains = ["a", "b"].map(|sni| {
            let manager = self.manager(&format!("{name} {sni}"));
            let filter = field(4, [field(1, MANAGER), field(2, manager)].concat());
            field(3, [field(1, field(11, sni)), field(3, filter)].concat())
        });
        self.add(
            LISTENER,
            &name,
            &[address, chains.concat(), self.revision(28, &name)],
        );
    }

    fn manager(&mut self, chain: &str) -> Vec<u8> {
        let mut manager = match self.pick(&format!("routes {chain}"), 5) {
            4 => {
                let routes = self.pick("scope", 4);
                let routes = self.routes(routes);
                self.add(SCOPED_ROUTE, "scope", &[field(2, routes)]);
                field(31, field(5, field(1, ads())))
            }
            at => field(3, [field(1, ads()), field(2, self.routes(at))].concat()),
        };
        if let at @ ..2 = self.pick(&format!("filter {chain}"), 5) {
            let name = format!("e{at}");
            self.add(EXTENSION_CONFIG, &name, &[self.revision(9, &name)]);
            manager.extend(field(
                5,
                [field(1, name), field(5, field(1, ads()))].concat(),
            ));
        }
        manager
    }

    /// The last route configuration also has a discovered virtual host.
    fn routes(&mut self, at: u64) -> String {
        let name = format!("r{at}");
        let mut fields = vec![self.revision(3, &name)];
        if at == 3 {
            fields.push(field(9, field(1, ads())));
        }
        for host in 0..3 {
            let own = DOMAINS.iter();
            let own = own.filter(|domain| self.pick(&format!("{name} {domain}"), 4) == host);
            let mut body: Vec<_> = own.flat_map(|domain| field(2, domain)).collect();
            if body.is_empty() {
                continue;
            }
            let cluster = format!("c{}", self.pick(&format!("cluster {name} {host}"), 9));
            self.add(CLUSTER, &cluster, &[self.revision(28, &cluster)]);
            body.extend(field(3, field(2, field(1, cluster))));
            match (at, host) {
                (3, 0) => drop(self.add(VIRTUAL_HOST, "r3/host", &[body])),
                _ => fields.push(field(2, [field(1, format!("h{host}")), body].concat())),
            }
        }
        self.add(ROUTE, &name, &fields)
    }
}

/// For each changed piece: its version, its fingerprint, and the configuration without it.
fn record(seed: u32) -> Vec<String> {
    let [old, new] = [false, true].map(|is_new| Generator::snapshot(seed, is_new));
    let references = EnvoyReferences::default();
    let changed = |url| StoredPiece::changed(&set_of(&new, url), &set_of(&old, url));
    let mut parts: Vec<_> = STEERED.iter().flat_map(changed).collect();
    parts.sort();
    let line = |part: StoredPiece| {
        let fingerprint = Units::new(&new, &old, &references).fingerprint(&part);
        let mixed = ConfigId::of(&withhold(&new, &old, vec![part.clone()], &references));
        format!(
            "{seed} {part}: {:x?} {fingerprint:x?} {mixed}",
            part.version(&new)
        )
    };
    parts.into_iter().map(line).collect()
}

#[test]
fn stored_fingerprints_keep_their_values() {
    let recorded = include_str!("golden.txt").lines();
    let lines: Vec<_> = (0..40).flat_map(record).collect();
    for (line, recorded) in lines.iter().zip(recorded.clone()) {
        assert_eq!(line, recorded);
    }
    assert_eq!(lines.len(), recorded.count());
}
