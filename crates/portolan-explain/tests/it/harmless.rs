//! Filters that the user declares harmless, and the health check filter.

use portolan_core::Snapshot;
use portolan_explain::{Evaluator, Expectation, Expectations, RequestOutcome};
use serde_json::{Value, json};

use crate::fixtures::*;

const NAMES: [&str; 3] = ["of-listener", "of-network", "lua"];

/// A shop behind an unknown filter of each kind. `version` is in the configuration of the one at `edited`.
fn unknown_filters(edited: usize, version: u32) -> Snapshot {
    let private = |at: usize| {
        let version = if at == edited { version } else { 0 };
        json!({"name": NAMES[at], "typed_config": {"@type": "type.googleapis.com/acme.Filter", "version": version}})
    };
    let mut chain = chain("routes", &[private(2)]);
    chain["filters"]
        .as_array_mut()
        .unwrap()
        .insert(0, private(1));
    let mut listener = listener(&[chain]);
    listener["listener_filters"] = json!([private(0)]);
    snapshot(&[listener, table("routes", &[host("shop", &[to("a", "/")])])])
}

fn trusting(snapshot: &Snapshot) -> Evaluator {
    NAMES
        .into_iter()
        .fold(Evaluator::new(snapshot), Evaluator::with_harmless_filter)
}

#[test]
fn an_unknown_outcome_names_all_its_filters_and_the_remedy() {
    let explanation = explain(&unknown_filters(0, 0), "/");
    assert_eq!(
        explanation.reason().unwrap(),
        "the evaluator does not model the listener filter of-listener; if you know that the way stays the same, add \
         --harmless-filter of-listener --harmless-filter of-network --harmless-filter lua"
    );
}

#[test]
fn an_answer_names_the_declarations_that_it_relies_on() {
    let evaluator = trusting(&unknown_filters(0, 0)).with_harmless_filter("unused");
    let explanation = evaluator.explain(&get("/"));
    assert_eq!(explanation.clusters(), ["a"]);
    assert_eq!(explanation.filters().unwrap(), ["lua"]);
    assert_eq!(explanation.harmless_filters(), NAMES);
}

#[test]
fn a_change_or_the_loss_of_a_harmless_filter_counts() {
    let old = trusting(&unknown_filters(0, 0));
    for (at, name) in NAMES.iter().enumerate() {
        let impact = old.compare(&trusting(&unknown_filters(at, 1)));
        assert_eq!(
            impact.changes()[0].to_string(),
            format!("forward to a, with another configuration of {name}")
        );
        assert_eq!(impact.gaps(), [""; 0]);
        assert_eq!(impact.harmless_filters().len(), 3);
    }
    let impact = old.compare(&trusting(&shop(&[], &[to("a", "/")])));
    assert_eq!(
        impact.changes()[0].to_string(),
        "forward to a, now without of-listener, of-network, lua"
    );
}

#[test]
fn an_expectation_holds_behind_a_harmless_script() {
    let snapshot = shop(&[script("lua")], &[to("a", "/")]);
    let expected = Expectations::new([Expectation::forward(get("/"), ["a"]).with_filter("lua")]);
    assert!(expected.check("", &snapshot).is_err());
    expected
        .with_harmless_filter("lua")
        .check("", &snapshot)
        .unwrap();
}

fn with_health_check(fields: &Value) -> Snapshot {
    let mut config =
        json!({"headers": [{"name": ":path", "string_match": {"exact": "/api/ready"}}]});
    config
        .as_object_mut()
        .unwrap()
        .extend(fields.as_object().unwrap().clone());
    let filters = [
        filter("health", "health_check.v3.HealthCheck", config),
        rbac("auth"),
    ];
    shop(&filters, &[to("a", "/api")])
}

#[test]
fn the_health_check_filter_answers_its_requests() {
    let on = |name: &str| json!({"headers": [{"name": name}]});
    for (fields, path, outcome, status) in [
        (
            json!({}),
            "/api/ready",
            RequestOutcome::DirectResponse,
            Some(200),
        ),
        (json!({}), "/api/ready?a", RequestOutcome::Forward, None),
        (
            json!({"headers": []}),
            "/no-route",
            RequestOutcome::DirectResponse,
            Some(200),
        ),
        (
            json!({"pass_through_mode": true}),
            "/api/ready",
            RequestOutcome::Forward,
            None,
        ),
        (
            json!({"cluster_min_healthy_percentages": {"a": {}}}),
            "/api/ready",
            RequestOutcome::DirectResponse,
            None,
        ),
        (on("x-forwarded-for"), "/api", RequestOutcome::Unknown, None),
    ] {
        let explanation = explain(&with_health_check(&fields), path);
        assert_eq!(
            (explanation.outcome(), explanation.status()),
            (outcome, status),
            "{fields}"
        );
    }
    let answered = explain(&with_health_check(&json!({})), "/api/ready");
    assert_eq!(answered.filters().unwrap(), ["health"]);
}

#[test]
fn plan_finds_the_path_that_a_health_check_filter_takes() {
    let [old, new] = [true, false]
        .map(|passes| Evaluator::new(&with_health_check(&json!({"pass_through_mode": passes}))));
    let impact = old.compare(&new);
    let requests = impact
        .changes()
        .iter()
        .map(|change| change.request().to_string());
    assert!(
        Vec::from_iter(requests).contains(&"curl http://shop/api/ready".to_owned()),
        "{impact:?}"
    );
}
