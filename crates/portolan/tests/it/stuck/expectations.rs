//! Expectations as a gate.

use portolan::explain::{Expectation, Expectations, HttpRequest};
use portolan::prelude::build;
use portolan::translator::Outcome;

use super::bed::{Builder, ByName, Model, builder, denied, host, on_port, start};

fn expecting() -> Builder {
    let request = HttpRequest::new("http://s0/").unwrap();
    builder().with_expectations(Expectations::new([
        Expectation::forward(request, ["s0"]).with_group("edge")
    ]))
}

/// The host `s0` goes to another cluster, and all endpoints move.
fn broken() -> Model {
    Model::services(3, 2000).with_hosts([host("s0", "s1"), host("s1", "s1"), host("s2", "s2")])
}

#[tokio::test(start_paused = true)]
async fn a_model_that_breaks_an_expectation_is_denied_while_its_endpoints_pass() {
    let plane = start(expecting().with_gate(ByName), Model::services(3, 1000)).await;
    let report = denied(&plane, broken()).await;
    let Outcome::Denied(error) = &report.outcome else {
        panic!("{report:?}");
    };
    assert!(
        error
            .to_string()
            .ends_with("curl http://s0/: expected forward to s0; got forward to s1"),
        "{error}"
    );
    assert!(on_port(&plane, 2000).contains(&"s2".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn another_gate_still_stops_the_endpoints_behind_a_broken_expectation() {
    let plane = start(expecting().with_gate(ByName), Model::services(3, 1000)).await;
    denied(&plane, broken().with(&build::eds_cluster("forbidden"))).await;
    assert_eq!(on_port(&plane, 2000), [""; 0]);
}

#[cfg(feature = "testing")]
#[test]
fn a_test_of_a_translator_gets_no_unknown_outcome() {
    use portolan::prelude::*;

    let translate =
        |cluster: &&str, _: &String, out: &mut SnapshotBuilder| -> Result<(), BoxError> {
            out.add(&build::http_listener(
                "ingress",
                super::bed::address(80),
                "routes",
            ))?
            .add(&build::route_configuration(
                "routes",
                [host("shop", cluster)],
            ))?
            .add(&build::eds_cluster("cart"))?;
            Ok(())
        };
    let result = |cluster| {
        portolan::testing::Translation::new(&translate, &cluster, &String::new()).unwrap()
    };
    assert_eq!(
        result("cart").explain("http://shop/").unwrap().clusters(),
        ["cart"]
    );
    assert!(result("missing").explain("http://shop/").is_err());
}
