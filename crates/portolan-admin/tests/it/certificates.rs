//! Expired certificates are problems, and those in the last tenth of their life are warnings.

use std::time::{Duration, SystemTime};

use portolan_resources::{TypedResource as _, build};
use rcgen::{CertificateParams, KeyPair};
use serde_json::{Value, json};

use crate::bed::Bed;

/// A certificate with a life of 100 days, of which these have passed.
fn certificate(days: u64) -> String {
    let day = Duration::from_hours(24);
    let start = SystemTime::now() - day * days as u32;
    let mut params = CertificateParams::new(vec!["a.example".to_owned()]).unwrap();
    (params.not_before, params.not_after) = (start.into(), (start + day * 100).into());
    params
        .self_signed(&KeyPair::generate().unwrap())
        .unwrap()
        .pem()
}

async fn problems(bed: &Bed) -> Value {
    // The paused clock makes the last reading look fresh.
    tokio::time::sleep(Duration::from_secs(2)).await;
    let fleet = bed.json("/api/v1/fleet?fresh").await;
    let problems = fleet["problems"].as_array().unwrap().iter();
    problems
        .map(|it| json!([it["cause"], it["warning"], it["groups"]]))
        .collect()
}

#[tokio::test(start_paused = true)]
async fn a_chain_is_a_warning_and_then_a_problem_until_it_is_renewed() {
    let bed = Bed::new();
    for (chain, expected) in [
        (certificate(89), json!([])),
        (
            certificate(91),
            json!([["certificate_expiring", true, ["edge"]]]),
        ),
        (
            certificate(1) + &certificate(101),
            json!([["certificate_expired", false, ["edge"]]]),
        ),
        (certificate(1), json!([])),
    ] {
        bed.publish(
            "edge",
            [build::tls_certificate("web", chain, "key").to_resource()],
        );
        assert_eq!(problems(&bed).await, expected);
    }
}
