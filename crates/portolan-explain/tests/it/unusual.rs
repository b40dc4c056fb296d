//! Routes that only a request with a query, a repeated header or another rare part meets.

use portolan_explain::{Evaluator, Impact, RequestChangeKind as Kind};
use serde_json::{Value, json};

use crate::fixtures::*;

fn header(name: &str, how: &str, text: &str) -> Value {
    match how {
        "regex" => json!({"name": name, "string_match": {"safe_regex": {"regex": text}}}),
        _ => json!({"name": name, "string_match": {how: text}}),
    }
}

fn on(headers: &[Value]) -> Value {
    json!({"prefix": "/", "headers": headers})
}

fn denial(matcher: &Value) -> Value {
    json!({"match": matcher, "direct_response": {"status": 403}})
}

fn compare(old: &[Value], new: &[Value]) -> Impact {
    Evaluator::new(&shop(&[], old)).compare(&Evaluator::new(&shop(&[], new)))
}

fn without_denial(matcher: &Value) -> Impact {
    compare(&[denial(matcher), to("a", "/")], &[to("a", "/")])
}

fn assert_opens(impact: &Impact) {
    assert_eq!(impact.gaps(), [""; 0]);
    let worst = impact.changes().first().map(|change| change.kind());
    assert_eq!(worst, Some(Kind::Opened));
}

#[test]
fn the_search_finds_a_query_for_the_header_path() {
    let exact = header(":path", "exact", "/a?debug=1");
    for matcher in [
        json!({"prefix": "/", "headers": [exact]}),
        json!({"path": "/a", "headers": [exact], "query_parameters": [{"name": "debug"}]}),
        on(&[header(":path", "prefix", "/a?debug=1")]),
        on(&[header(":path", "contains", "?debug=1")]),
        on(&[header(":path", "regex", r".*\?.*debug.*")]),
        json!({"path": "/admin", "headers": [header(":path", "contains", "debug")]}),
    ] {
        assert_opens(&without_denial(&matcher));
    }
}

#[test]
fn a_query_escapes_a_denial_that_moves_to_the_header_path() {
    let old = denial(&json!({"safe_regex": {"regex": ".*[.]php"}}));
    let new = denial(&on(&[header(":path", "suffix", ".php")]));
    let impact = compare(&[old, to("a", "/")], &[new, to("a", "/")]);
    assert!(
        impact
            .changes()
            .iter()
            .any(|change| change.kind() == Kind::Opened)
    );
    assert_eq!(impact.gaps(), [""; 0]);
}

#[test]
fn a_route_that_no_request_meets_can_go() {
    for matcher in [
        json!({"prefix": "/a?debug=1"}),
        json!({"path": "/b", "headers": [header(":path", "prefix", "/a?")]}),
    ] {
        let impact = without_denial(&matcher);
        assert!(
            impact.changes().is_empty() && impact.gaps().is_empty(),
            "{impact:?}"
        );
    }
}

#[test]
fn a_route_without_an_example_and_without_a_proof_is_a_gap() {
    for matcher in [
        on(&[header("x-env", "exact", "a"), header("x-env", "exact", "b")]),
        on(&[header("x-env", "contains", "\t")]),
        on(&[header(":authority", "suffix", ":8080")]),
        on(&[header(":protocol", "exact", "websocket")]),
        json!({"safe_regex": {"regex": "/[^ -~]+"}}),
    ] {
        assert_eq!(without_denial(&matcher).gaps().len(), 1, "{matcher}");
    }
}

#[test]
fn a_repeated_header_is_no_gap_beside_a_listed_change_of_the_backend() {
    let [first, second] = ["a", "b"].map(|name| {
        json!({"match": on(&[header("end-user", "exact", name)]), "route": {"cluster": name}})
    });
    let both = [second.clone(), first.clone()];
    assert_eq!(compare(std::slice::from_ref(&first), &both).gaps(), [""; 0]);
    assert_eq!(compare(&[first, second], &both).gaps().len(), 1);
}

#[test]
fn a_request_names_a_cluster_for_cluster_header() {
    let any = json!({"match": {"prefix": "/"}, "route": {"cluster_header": "x-cluster"}});
    let old = [denial(&json!({"prefix": "/admin"})), any];
    assert_opens(&compare(&old, &old[1..]));
}

#[test]
fn an_escape_in_the_name_of_a_credential_does_not_show_it() {
    let impact = without_denial(&on(&[header(":path", "contains", "?api%5Fkey=hunter2")]));
    assert_opens(&impact);
    assert!(!serde_json::to_string(&impact).unwrap().contains("hunter2"));
}
