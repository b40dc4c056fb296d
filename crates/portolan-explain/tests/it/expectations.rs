use portolan_explain::{Evaluator, Expectation, Expectations, RequestOutcome};
use serde_json::{Value, json};

use crate::fixtures::*;

fn row(mut fields: Value) -> Result<Expectation, String> {
    fields["url"] = fields
        .get("url")
        .cloned()
        .unwrap_or_else(|| "http://shop/cart".into());
    serde_json::from_value(fields).map_err(|error| error.to_string())
}

#[test]
fn each_field_of_a_row_can_break_it() {
    let redirect = json!({"match": {"prefix": "/old"}, "redirect": {"path_redirect": "/cart"}});
    let evaluator = Evaluator::new(&shop(&[rbac("auth")], &[redirect, to("a", "/cart")]));
    let forward = json!({"clusters": ["a", "b"], "filters": ["auth"], "path": "/cart"});
    let redirect = json!({"url": "http://shop/old", "location": "http://shop/cart", "status": 301});
    let changes = [
        (&forward, "clusters", json!(["b"])),
        (&forward, "filters", json!(["auth", "jwt"])),
        (&forward, "path", json!("/")),
        (&forward, "headers", json!({"host": "other"})),
        (&forward, "connect_to", json!(":::81")),
        (&redirect, "location", json!("/cart")),
        (&redirect, "status", json!(302)),
    ];
    for (met, field, value) in changes {
        row(met.clone()).unwrap().check(&evaluator).unwrap();
        let mut broken = met.clone();
        broken[field] = value;
        assert!(row(broken).unwrap().check(&evaluator).is_err(), "{field}");
    }
}

#[test]
fn an_unknown_outcome_meets_no_expectation() {
    let evaluator = Evaluator::new(&shop(&[script("lua")], &[to("a", "/")]));
    assert!(
        Expectation::forward(get("/"), ["a"])
            .check(&evaluator)
            .is_err()
    );
    assert!(
        Expectation::new(get("/"), RequestOutcome::Unknown)
            .check(&evaluator)
            .is_err()
    );
}

#[test]
fn an_expectation_of_a_group_applies_only_to_it() {
    let expectations =
        Expectations::new([Expectation::forward(get("/"), ["b"]).with_group("edge")]);
    let snapshot = shop(&[], &[to("a", "/")]);
    expectations.check("mesh", &snapshot).unwrap();
    assert_eq!(
        expectations
            .check("edge", &snapshot)
            .unwrap_err()
            .to_string(),
        "an expectation is broken: curl http://shop/: expected forward to b; got forward to a"
    );
}

#[test]
fn a_row_that_nothing_can_meet_is_an_error() {
    let cases = [
        (json!({}), "needs clusters"),
        (json!({"clusters": []}), "must not be empty"),
        (
            json!({"outcome": "forward", "clusters": null}),
            "clusters has no value",
        ),
        (
            json!({"clusters": "a", "filters": null}),
            "filters has no value",
        ),
        (
            json!({"clusters": "a", "headers": null}),
            "headers must have",
        ),
        (
            json!({"clusters": "a", "headers": {"x-a": [1]}}),
            r#"the header "x-a""#,
        ),
        (
            json!({"outcome": "no_route", "status": "gone"}),
            "status must be a number",
        ),
        (json!({"cluster": "a"}), "unknown field `cluster`"),
        (json!({"outcome": "unknown"}), "outcome must be"),
        (
            json!({"clusters": ["a"], "status": 200}),
            "the outcome forward has no status",
        ),
        (
            json!({"url": "shop", "clusters": ["a"]}),
            "must start with http://",
        ),
    ];
    for (fields, cause) in cases {
        assert!(row(fields).unwrap_err().contains(cause), "{cause}");
    }
}
