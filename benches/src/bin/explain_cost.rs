//! Measures the time and the memory of `portolan-explain` for 1,000 and 10,000 routes.
//!
//! `cargo run --release -p portolan-benches --bin explain-cost`

use std::error::Error;
use std::time::Instant;

use portolan_core::Snapshot;
use portolan_core::well_known::ROUTE;
use portolan_explain::internal::ShadowSearch;
use portolan_explain::{Evaluator, HttpRequest};
use portolan_resources::{AddTyped, build};
use portolan_types::envoy::config::route::v3::route_match::PathSpecifier;
use portolan_types::envoy::r#type::matcher::v3::RegexMatcher;

#[derive(Clone, Copy, PartialEq)]
enum GatewayEdit {
    Nothing,
    OneRoute,
    AllRoutes,
}

fn main() -> Result<(), Box<dyn Error>> {
    println!(
        "| routes | hosts | explain | one edit | all edited | shadowed | peak memory |\n|---|---|---|---|---|---|---|"
    );
    for (routes, hosts) in [(1_000, 100), (1_000, 1), (10_000, 1_000), (10_000, 1)] {
        let [old, one, all] = [
            GatewayEdit::Nothing,
            GatewayEdit::OneRoute,
            GatewayEdit::AllRoutes,
        ]
        .map(|edit| gateway(routes, hosts, edit));
        let (old, one, all) = (old?, one?, all?);
        let request = HttpRequest::new(&format!("http://h0.example/s{}/x", routes / hosts - 1))?;
        let table = old.lookup(&ROUTE, "routes").present().ok_or("no routes")?;
        let compare = |new: &Snapshot| {
            let impact = Evaluator::new(&old).compare(&Evaluator::new(new));
            assert_eq!(impact.gaps(), [""; 0]);
            impact.changes().len() + impact.omitted()
        };
        let times = [
            time(|| assert_eq!(Evaluator::new(&old).explain(&request).clusters(), ["a"])),
            time(|| assert_eq!(compare(&one), 1)),
            time(|| assert_eq!(compare(&all), routes)),
            time(|| assert_eq!(ShadowSearch::default().search(table), [])),
        ];
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        println!(
            "| {routes} | {hosts} | {} | {} |",
            times.join(" | "),
            peak.unwrap_or("?").trim()
        );
    }
    Ok(())
}

fn time(work: impl FnOnce()) -> String {
    let started = Instant::now();
    work();
    format!("{:.1?}", started.elapsed())
}

/// Each tenth route has a regex. The single edit narrows one of them.
fn gateway(routes: usize, hosts: usize, edit: GatewayEdit) -> Result<Snapshot, Box<dyn Error>> {
    let route = |host: usize, at: usize| {
        let mut route = build::prefix_route(
            format!("/s{at}/"),
            if edit == GatewayEdit::AllRoutes {
                "b"
            } else {
                "a"
            },
        );
        if at.is_multiple_of(10) {
            let count = if edit == GatewayEdit::OneRoute && (host, at) == (0, 0) {
                "{1,8}"
            } else {
                "+"
            };
            let regex = RegexMatcher {
                regex: format!("/s{at}/[0-9]{count}"),
                ..RegexMatcher::default()
            };
            route.r#match.get_or_insert_default().path_specifier =
                Some(PathSpecifier::SafeRegex(regex));
        }
        route
    };
    let host = |host| {
        build::virtual_host(
            format!("h{host}"),
            [format!("h{host}.example")],
            (0..routes / hosts).map(|at| route(host, at)),
        )
    };
    let mut snapshot = Snapshot::builder();
    snapshot
        .add(&build::http_listener(
            "ingress",
            "0.0.0.0:80".parse()?,
            "routes",
        ))?
        .add(&build::route_configuration("routes", (0..hosts).map(host)))?
        .add(&build::eds_cluster("a"))?
        .add(&build::eds_cluster("b"))?;
    Ok(snapshot.build())
}
