//! Random histories of edits, failures and groups, compared with a translator that has no parts and no memory.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use portolan::consistency::Checks;
use portolan::prelude::*;
use portolan::tracked::Tables;
use portolan::translator::{Gate, GateError, Proposal};
use portolan::types::envoy::config::route::v3::RouteConfiguration;
use portolan::types::prost::Message;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::bed::{
    ATTACHED, Bed, FAILS, GROUPS, MALFORMED, PANICS, ROUTES, SITES, SLICES, address, differences,
};

const NAMES: [&str; 3] = ["x", "y", "z"];

#[derive(Clone, Copy, Debug)]
enum Step {
    Slice(usize, usize, Option<u16>),
    Route(usize, Option<usize>),
    Site(usize, Option<u16>),
    Attach(usize, usize, Option<bool>),
    /// The sites of a group, as bits.
    Group(usize, Option<u8>),
    Serve(usize, bool),
}

fn step(has_faults: bool) -> impl Strategy<Value = Step> {
    use proptest::option::weighted;
    let (name, faults) = (|| 0..NAMES.len(), u32::from(has_faults));
    let slice = prop_oneof![8 => 9000..9004_u16, faults => prop::sample::select(&[FAILS, PANICS, MALFORMED][..])];
    let site = prop_oneof![8 => 8000..8100_u16, faults => Just(FAILS)];
    let exists = if has_faults { 0.9 } else { 1.0 - f64::EPSILON };
    prop_oneof![
        3 => (name(), 0..2_usize, weighted(0.7, slice)).prop_map(|(a, b, c)| Step::Slice(a, b, c)),
        2 => (name(), weighted(exists, name())).prop_map(|(a, b)| Step::Route(a, b)),
        1 => (name(), weighted(0.8, site)).prop_map(|(a, b)| Step::Site(a, b)),
        2 => (name(), name(), weighted(0.7, any::<bool>())).prop_map(|(a, b, c)| Step::Attach(a, b, c)),
        1 => (name(), weighted(exists, 0..8_u8)).prop_map(|(a, b)| Step::Group(a, b)),
        1 => (name(), proptest::bool::weighted(0.7)).prop_map(|(a, b)| Step::Serve(a, b)),
    ]
}

fn apply(step: Step, model: &mut Tables) {
    fn set<V: PartialEq + Send + Sync + 'static>(
        model: &mut Tables,
        table: portolan::tracked::Table<V>,
        key: &str,
        value: Option<V>,
    ) {
        match value {
            Some(value) => model.insert(table, key, value),
            None => model.remove(table, key),
        }
    }
    let sites = |bits: u8| {
        (0..NAMES.len())
            .filter(|at| bits >> at & 1 == 1)
            .map(|at| NAMES[at].into())
            .collect()
    };
    match step {
        Step::Slice(service, slice, port) => {
            set(model, SLICES, &format!("{}/{slice}", NAMES[service]), port)
        }
        Step::Route(route, service) => set(
            model,
            ROUTES,
            NAMES[route],
            service.map(|at| NAMES[at].into()),
        ),
        // Each site has its own ports, so that the checks deny no address.
        Step::Site(site, port) => {
            let own = |port| {
                if port == FAILS {
                    port
                } else {
                    port + 100 * site as u16
                }
            };
            set(model, SITES, NAMES[site], port.map(own));
        }
        Step::Attach(site, route, is_optional) => set(
            model,
            ATTACHED,
            &format!("{}/{}", NAMES[site], NAMES[route]),
            is_optional,
        ),
        Step::Group(group, bits) => set(model, GROUPS, NAMES[group], bits.map(sites)),
        Step::Serve(..) => {}
    }
}

fn first_model() -> Tables {
    let mut model = Tables::new();
    for at in 0..NAMES.len() {
        let steps = [
            Step::Route(at, Some(at)),
            Step::Site(at, Some(8000)),
            Step::Attach(at, at, Some(false)),
            Step::Group(at, Some(7)),
        ];
        steps.into_iter().for_each(|step| apply(step, &mut model));
    }
    model
}

fn ports(model: &Tables, service: &str) -> Vec<u16> {
    let slices = model.entries(SLICES, &format!("{service}/"));
    slices.map(|(_, port)| *port).collect()
}

/// `None` if the group has a failure that no function handles.
fn full_translation(model: &Tables, group: &str) -> Option<Snapshot> {
    let (mut out, mut services) = (Snapshot::builder(), BTreeSet::new());
    for site in model.get(GROUPS, group)? {
        let Some(&port) = model.get(SITES, site) else {
            continue;
        };
        let mut hosts = Vec::new();
        for (key, is_optional) in model.entries(ATTACHED, &format!("{site}/")) {
            let route = &key[2..];
            if *is_optional && model.get(ROUTES, route).is_none() {
                continue;
            }
            let service = model.get(ROUTES, route)?;
            services.insert(service);
            hosts.push(build::virtual_host(
                route,
                [route],
                [build::prefix_route("/", service)],
            ));
        }
        (port != FAILS).then_some(())?;
        out.add(&build::http_listener(site, address(port), site))
            .unwrap();
        out.add(&build::route_configuration(site, hosts)).unwrap();
    }
    for service in services {
        let ports = ports(model, service);
        ports.iter().all(|port| *port > MALFORMED).then_some(())?;
        out.add(&build::eds_cluster(service)).unwrap();
        out.add(&build::assignment(service, ports.into_iter().map(address)))
            .unwrap();
    }
    Some(out.build())
}

/// Collects each snapshot that is about to be published.
#[derive(Clone, Debug, Default)]
struct Witness(Arc<Mutex<Vec<(String, Snapshot)>>>);

impl Gate<String> for Witness {
    fn check(&self, proposal: &Proposal<'_, String>) -> Result<(), GateError> {
        let seen = (proposal.group().clone(), proposal.next().clone());
        self.0.lock().unwrap().push(seen);
        Ok(())
    }
}

/// Sends each burst without waiting, so that models arrive during translations. Returns all models and all snapshots.
async fn run(bursts: Vec<Vec<Step>>) -> (Vec<Tables>, Vec<(String, Snapshot)>) {
    let witness = Witness::default();
    let gate = witness.clone();
    let bed = Bed::new(|builder| {
        builder
            .with_checks(Checks::strict())
            .with_mass_deletion_guard(None)
            .with_gate(gate)
    });
    let (publisher, mut served) = (bed.plane.publisher(), BTreeSet::from(["x", "y"]));
    served
        .iter()
        .for_each(|group| publisher.serve_group(&(*group).to_owned()));
    let mut models = vec![first_model()];
    publisher.update(first_model()).unwrap();
    for burst in bursts {
        for step in burst {
            match step {
                Step::Serve(group, true) => {
                    served.insert(NAMES[group]);
                    publisher.serve_group(&NAMES[group].to_owned());
                }
                Step::Serve(group, false) => {
                    served.remove(NAMES[group]);
                    publisher.release_group(&NAMES[group].to_owned());
                }
                step => {
                    _ = publisher
                        .queue_edit(Change::config(), |model| apply(step, model))
                        .unwrap()
                }
            }
            models.push(publisher.tables().unwrap());
            tokio::task::yield_now().await;
        }
        publisher.flush().await.unwrap();
        let model = publisher.tables().unwrap();
        for group in &served {
            let report = publisher.last_report(&(*group).to_owned()).unwrap();
            let is_clean = report.is_current() && report.failed_parts.is_empty();
            let expected = full_translation(&model, group);
            assert_eq!(is_clean, expected.is_some(), "{group}: {report:?}");
            if let Some(expected) = expected {
                let differences = differences(&expected, &bed.snapshot(group).unwrap());
                assert!(differences.is_empty(), "{group}: {differences:?}");
            }
        }
    }
    (models, std::mem::take(&mut *witness.0.lock().unwrap()))
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    runtime.unwrap().block_on(future)
}

fn config() -> ProptestConfig {
    let default = ProptestConfig::default();
    match std::env::var_os("PROPTEST_CASES") {
        Some(_) => default,
        None => ProptestConfig {
            cases: portolan_cases::count(48),
            rng_seed: RngSeed::Fixed(7),
            ..default
        },
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..config() })]

    #[test]
    fn each_snapshot_equals_the_full_translation_of_one_model(bursts in vec(vec(step(false), 1..8), 1..10)) {
        let (models, snapshots) = block_on(run(bursts));
        for (group, snapshot) in snapshots {
            let mut expected = models.iter().filter_map(|model| full_translation(model, &group));
            prop_assert!(expected.any(|expected| expected.same_content(&snapshot)), "{group}: {snapshot:?}");
        }
    }

    /// `run` compares the groups without a failure with the full translation. This also checks the others.
    #[test]
    fn failures_leave_no_trace_and_each_host_has_the_listener_of_its_model(bursts in vec(vec(step(true), 1..6), 1..14)) {
        let (models, snapshots) = block_on(run(bursts));
        for (group, snapshot) in snapshots {
            for site in NAMES {
                let unit = |of: &Snapshot| {
                    let [listener, routes] = [well_known::LISTENER, well_known::ROUTE].map(|url| of.lookup(&url, site).present());
                    let hosts = routes.map(|it| RouteConfiguration::decode(it.body()).unwrap().virtual_hosts);
                    (listener.map(Resource::identity), hosts)
                };
                let of_model = |model: &Tables| {
                    let mut alone = model.clone();
                    alone.replace(SLICES, [("", 0); 0]);
                    alone.insert(GROUPS, "", vec![site.to_owned()]);
                    full_translation(&alone, "").map(|snapshot| unit(&snapshot))
                };
                // A listener whose part has never succeeded is missing, and then no request reaches its routes.
                let (listener @ Some(_), hosts) = unit(&snapshot) else { continue };
                let versions = Vec::from_iter(models.iter().filter_map(of_model).filter(|it| it.0 == listener));
                prop_assert!(!versions.is_empty() && hosts.is_some(), "{group} {site}: {snapshot:?}");
                for host in hosts.iter().flatten() {
                    let is_known = versions.iter().any(|(_, hosts)| hosts.iter().flatten().any(|it| it == host));
                    prop_assert!(is_known, "{group} {site}: {host:?}");
                }
            }
        }
    }
}
