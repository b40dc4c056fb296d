//! Random edits with failures and repairs, compared with a control plane that has no history.

use portolan::prelude::*;
use portolan::tracked::Tables;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::gateway::{
    BACKEND, BACKENDS, CERT, CERTS, CHAIN, DENIED, ENDPOINTS, FAILS, Gateway, HOST, HOSTS, INVALID,
    RULE, RULES, add_tenant, set_host, set_rule,
};

/// The tenant `ok` makes no mistake, and shares nothing but the listeners.
const TENANTS: [&str; 3] = ["a", "b", "c"];

#[derive(Clone, Debug)]
enum Step {
    Host(&'static str, Option<(&'static str, bool)>),
    Rule(&'static str, u8, Option<(&'static str, &'static str, u32)>),
    Backend(&'static str, Option<u16>),
    Cert(&'static str, Option<usize>),
    RepairAll,
    NewGroup,
}

fn step() -> impl Strategy<Value = Step> {
    use proptest::option::weighted;
    use proptest::sample::select;
    let tenant = || select(&TENANTS[..]);
    let domain = select(&["a.test", "b.test", "c.test", "d.test", "ok.test", "*.test"][..]);
    let rule = (
        select(&["/", "/p", "/q", "invalid"][..]),
        tenant(),
        0..4_u32,
    );
    let port = select(&[9000, 9001, 9002, FAILS, DENIED][..]);
    prop_oneof![
        2 => (tenant(), weighted(0.8, (domain, any::<bool>()))).prop_map(|(a, b)| Step::Host(a, b)),
        3 => (tenant(), 0..2_u8, weighted(0.8, rule)).prop_map(|(a, b, c)| Step::Rule(a, b, c)),
        3 => (tenant(), weighted(0.9, port)).prop_map(|(a, b)| Step::Backend(a, b)),
        1 => (tenant(), weighted(0.8, select(&[0, 1, INVALID][..]))).prop_map(|(a, b)| Step::Cert(a, b)),
        2 => Just(Step::RepairAll),
        1 => Just(Step::NewGroup),
    ]
}

fn apply(step: &Step, model: &mut Tables) {
    match *step {
        Step::Host(key, Some((domain, has_tls))) => {
            set_host(model, key, domain, has_tls.then_some(key))
        }
        Step::Host(key, None) => model.remove(HOSTS, key),
        Step::Rule(host, number, Some((prefix, backend, weight))) => {
            set_rule(model, &format!("{host}/{number}"), prefix, backend, weight);
        }
        Step::Rule(host, number, None) => model.remove(RULES, format!("{host}/{number}")),
        Step::Backend(key, Some(port)) => model.insert(BACKENDS, key, port),
        Step::Backend(key, None) => model.remove(BACKENDS, key),
        Step::Cert(key, Some(index)) => model.insert(CERTS, key, index),
        Step::Cert(key, None) => model.remove(CERTS, key),
        Step::RepairAll => repair(model),
        Step::NewGroup => {}
    }
}

/// Changes only the invalid objects, so that a repair can be an edit of a single assignment.
fn repair(model: &mut Tables) {
    let before = model.clone();
    for tenant in TENANTS {
        if let Some(host) = before.get(HOSTS, tenant) {
            set_host(
                model,
                tenant,
                &format!("{tenant}.test"),
                host.cert.as_deref(),
            );
        }
        if before
            .get(BACKENDS, tenant)
            .is_none_or(|port| *port <= DENIED)
        {
            model.insert(BACKENDS, tenant, 9003);
        }
        if before
            .get(CERTS, tenant)
            .is_none_or(|index| *index == INVALID)
        {
            model.insert(CERTS, tenant, 0);
        }
    }
    for (key, rule) in before.entries(RULES, "") {
        if rule.weight == 0 || !rule.prefix.starts_with('/') {
            set_rule(model, key, "/repaired", &rule.backend, 1);
        }
    }
}

fn statuses(gateway: &Gateway) -> Vec<String> {
    let of = |key: &str| {
        let rules = ["all", "0", "1"].map(|rule| gateway.status(RULE, &format!("{key}/{rule}")));
        let resources = [BACKEND, ENDPOINTS, CERT].map(|part| gateway.status(part, key));
        format!(
            "{key}: {:?}",
            (
                gateway.status(HOST, key),
                gateway.status(CHAIN, key),
                rules,
                resources
            )
        )
    };
    TENANTS.map(of).into()
}

async fn run(edits: Vec<Vec<Step>>) {
    let (gateway, mut groups) = (Gateway::new(false), vec!["edge".to_owned()]);
    gateway
        .edit(|model| {
            add_tenant(model, "ok", Some(0));
            TENANTS
                .iter()
                .for_each(|name| add_tenant(model, name, Some(0)));
        })
        .await;
    for (number, steps) in edits.iter().enumerate() {
        // An edit of endpoints alone takes its own way, so the healthy tenant leaves some edits alone.
        let prefix = format!("/{}", number / 3);
        gateway
            .edit(|model| {
                steps.iter().for_each(|step| apply(step, model));
                set_rule(model, "ok/all", &prefix, "ok", 1);
            })
            .await;
        assert!(
            gateway.hosts("edge").contains(&format!("ok.test {prefix}")),
            "{:?}",
            gateway.hosts("edge")
        );
        assert!(gateway.chains().contains(&"ok.test ok".to_owned()));
        if steps.iter().any(|step| matches!(step, Step::NewGroup)) {
            groups.push(format!("group{number}"));
            gateway.serve(&format!("group{number}")).await;
        }
        let model = gateway.0.publisher().tables().unwrap();
        if model
            .entries(HOSTS, "")
            .filter(|(_, host)| host.domain == "ok.test")
            .count()
            == 1
        {
            let status = gateway.0.part_status_with_includes(CHAIN, "ok");
            assert_eq!(status.to_string(), "ACKed by 0 of 0 nodes");
        }
        let fresh = gateway.restarted().await;
        if groups.iter().any(|group| !gateway.failed(group).is_empty()) {
            assert!(
                !steps
                    .last()
                    .is_some_and(|step| matches!(step, Step::RepairAll))
            );
            continue;
        }
        for group in &groups {
            let (ours, theirs): (Snapshot, _) = (gateway.snapshot(group), fresh.snapshot("edge"));
            assert!(
                ours.same_content(&theirs),
                "{group}: {ours:?} instead of {theirs:?}"
            );
        }
        assert_eq!(statuses(&gateway), statuses(&fresh));
    }
}

pub(super) fn config() -> ProptestConfig {
    let default = ProptestConfig::default();
    match std::env::var_os("PROPTEST_CASES") {
        Some(_) => default,
        None => ProptestConfig {
            cases: portolan_cases::count(32),
            rng_seed: RngSeed::Fixed(7),
            ..default
        },
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..config() })]

    #[test]
    fn a_healthy_tenant_is_never_held_and_without_holds_the_result_is_that_of_a_fresh_start(edits in vec(vec(step(), 1..3), 1..20)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        runtime.unwrap().block_on(run(edits));
    }
}
