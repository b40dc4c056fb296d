//! An edit of routes that no hold involves leaves the holds as they are.

use portolan::tracked::Tables;
use proptest::collection::vec;
use proptest::option::weighted;
use proptest::prelude::*;
use proptest::sample::select;

use super::gateway::{
    BACKEND, BACKENDS, CHAIN, DENIED, FAILS, Gateway, HOST, NOISE, RULE, RULES, add_tenant,
    set_host, set_rule,
};
use super::random::config;

const HOSTS: [&str; 4] = ["a", "tls-b", "tls-c", "tls-d"];

async fn start() -> Gateway {
    let gateway = Gateway::new(false);
    gateway
        .edit(|model| _ = HOSTS.map(|name| add_tenant(model, name, Some(0))))
        .await;
    gateway
}

#[tokio::test]
async fn a_route_edit_beside_a_denied_host_is_checked_once() {
    for denied in ["a", "tls-b"] {
        let gateway = start().await;
        let deny = |model: &mut Tables| set_rule(model, &format!("{denied}/x"), "/x", denied, 0);
        gateway.edit(deny).await;
        let failed = gateway.failed("edge");
        assert!(failed.contains(&format!("host {denied}")));
        for prefix in [Some("/added"), Some("/changed"), None] {
            let rounds = gateway.rounds(|model| match prefix {
                Some(prefix) => set_rule(model, "tls-c/x", prefix, "tls-d", 1),
                None => model.remove(RULES, "tls-c/x"),
            });
            assert_eq!(rounds.await, 1);
            assert_eq!(gateway.failed("edge"), failed);
        }
        let related = gateway.rounds(|model| {
            set_rule(model, "tls-c/x", "/x", "tls-c", 1);
            set_rule(model, &format!("{denied}/y"), "/y", denied, 1);
        });
        assert_eq!(related.await, 2);
    }
}

#[derive(Clone, Debug)]
enum Step {
    Rule(&'static str, u8, Option<(&'static str, &'static str, u32)>),
    Backend(&'static str, u16),
    Domain(&'static str, &'static str),
}

fn step() -> impl Strategy<Value = Step> {
    let host = || select(&HOSTS[..]);
    let backend = || select(&["a", "tls-b", "tls-c", "tls-d", "new"][..]);
    let prefix = select(&["/", "/p", "/q", "/r", "/s", "/t", "invalid"][..]);
    let rule = weighted(0.8, (prefix, backend(), 0..6_u32));
    let port = select(&[9000, 9001, FAILS, DENIED][..]);
    let domain = select(&["a.test", "tls-b.test", "tls-c.test", "*.test"][..]);
    prop_oneof![
        8 => (host(), 0..2_u8, rule).prop_map(|(a, b, c)| Step::Rule(a, b, c)),
        1 => (backend(), port).prop_map(|(a, b)| Step::Backend(a, b)),
        1 => (host(), domain).prop_map(|(a, b)| Step::Domain(a, b)),
    ]
}

fn apply(step: &Step, model: &mut Tables) {
    match *step {
        Step::Rule(host, number, Some((prefix, backend, weight))) => {
            set_rule(model, &format!("{host}/{number}"), prefix, backend, weight);
        }
        Step::Rule(host, number, None) => model.remove(RULES, format!("{host}/{number}")),
        Step::Backend(key, port) => model.insert(BACKENDS, key, port),
        Step::Domain(key, domain) => set_host(model, key, domain, Some(key)),
    }
}

/// For each part, whether it has an error and whether it is withheld. Of several causes, a status can show any.
fn states(gateway: &Gateway) -> Vec<(String, bool, bool)> {
    let mut states = Vec::new();
    for key in HOSTS {
        let rule = |rule| gateway.0.part_status(RULE, &format!("{key}/{rule}"));
        for (part, status) in [
            ("host", gateway.0.part_status(HOST, key)),
            ("chain", gateway.0.part_status(CHAIN, key)),
            ("backend", gateway.0.part_status(BACKEND, key)),
            ("rule 0", rule(0)),
            ("rule 1", rule(1)),
        ] {
            let name = format!("{part} of {key}");
            states.push((name, status.error.is_some(), status.withheld.is_some()));
        }
    }
    states
}

async fn run(steps: Vec<Step>) {
    let (gateway, thorough) = (start().await, start().await);
    for (number, step) in steps.iter().enumerate() {
        gateway.edit(|model| apply(step, model)).await;
        thorough
            .edit(|model| {
                apply(step, model);
                model.insert(NOISE, "", number.to_string());
            })
            .await;
        let [ours, theirs] = [&gateway, &thorough].map(|it| it.snapshot("edge"));
        assert!(ours.same_content(&theirs), "{ours:?} instead of {theirs:?}");
        for (ours, theirs) in states(&gateway).into_iter().zip(states(&thorough)) {
            assert_eq!(ours, theirs);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..config() })]

    #[test]
    fn the_result_equals_that_of_finding_all_holds_after_each_edit(steps in vec(step(), 1..25)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        runtime.unwrap().block_on(run(steps));
    }
}
