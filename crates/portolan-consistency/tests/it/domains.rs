//! The domains of virtual hosts from VHDS.

#![expect(clippy::unwrap_used, reason = "fixtures fail by panicking")]

use std::sync::Arc;

use portolan_consistency::schema::{RegexLimit, Rule, Validator};
use portolan_consistency::{Checker, Checks, FindingKind, Policy, Report};
use portolan_core::well_known::VIRTUAL_HOST;
use portolan_core::{Resource, ResourceBuilder, Snapshot};
use portolan_resources::{TypedResource, build};
use proptest::prelude::*;

const NONE: [&str; 0] = [];

fn checks() -> Checks {
    Checks::all(RegexLimit::RAISED).with_policy(FindingKind::Unreferenced, Policy::Ignore)
}

/// `name` includes the route configuration.
fn host(name: &str, domain: &str) -> ResourceBuilder {
    let (routes, name) = name.rsplit_once('/').unwrap();
    build::vhds_host(routes, build::virtual_host(name, [domain], []))
}

/// The route configuration `r` with VHDS and one inline host.
fn inline(domain: &str) -> ResourceBuilder {
    let mut routes = build::vhds_route_configuration("r");
    routes.virtual_hosts = vec![build::virtual_host("inline", [domain], [])];
    routes.to_resource()
}

fn without_vhds(domain: &str) -> ResourceBuilder {
    build::route_configuration("r", [build::virtual_host("inline", [domain], [])]).to_resource()
}

fn snapshot(resources: impl IntoIterator<Item = ResourceBuilder>) -> Snapshot {
    let mut out = Snapshot::builder();
    for resource in resources {
        out.upsert(resource).unwrap();
    }
    out.build()
}

fn lines(report: &Report) -> Vec<String> {
    let findings = report.findings().iter();
    findings
        .map(|found| format!("{:?} {} {}", found.policy(), found.name(), found.path()))
        .collect()
}

/// The findings if `next` replaces `served`.
fn change(served: &Snapshot, next: impl IntoIterator<Item = ResourceBuilder>) -> Vec<String> {
    let mut checker = Checker::new(Arc::new(checks()));
    checker.check_change(None, served);
    let next = snapshot(next);
    let report = checker.check_change(Some(served), &next);
    assert_eq!(
        report,
        checker.check_change(Some(served), &next),
        "a retry has the same result"
    );
    lines(&report)
}

#[test]
fn a_domain_of_two_hosts_is_an_error_in_any_case_of_letters() {
    let report = checks().check(&snapshot([host("r/a", "shop"), host("r/b", "SHOP")]));
    assert!(report.is_denied());
    assert_eq!(
        report.to_string(),
        r#"VirtualHost "r/b" › domains[0] "shop": also a domain of virtual host "r/a""#
    );
    let report = checks().check(&snapshot([inline("*"), host("r/a", "*"), host("r/b", "*")]));
    assert_eq!(
        lines(&report),
        ["Deny r/a domains[0]", "Deny r/b domains[0]"]
    );
}

#[test]
fn hosts_on_demand_and_those_of_other_route_configurations_may_share_a_domain() {
    for other in [
        host("r/b", "x").on_demand(true),
        host("s/a", "x"),
        host("r/nested/a", "x"),
        without_vhds("x"),
    ] {
        assert_eq!(
            lines(&checks().check(&snapshot([host("r/a", "x"), other]))),
            NONE
        );
    }
}

#[test]
fn a_duplicate_from_vhds_has_the_policy_of_an_inline_one() {
    let hosts = ["a", "b"].map(|name| build::virtual_host(name, ["x"], []));
    let inline = snapshot([build::route_configuration("r", hosts).to_resource()]);
    let discovered = snapshot([host("r/a", "x"), host("r/b", "x")]);
    let by_place =
        Validator::new().with_place("envoy.config.route.v3.RouteConfiguration", Policy::Warn);
    for checks in [
        checks(),
        Checks::strict(),
        checks().with_policy(FindingKind::Structure, Policy::Warn),
        checks().with_ignored_field(FindingKind::Structure, "domains"),
        checks().with_schema(Validator::new().with_rule(Rule::Structure, Policy::Ignore)),
        checks().with_schema(by_place.unwrap()),
    ] {
        let verdict = |snapshot| {
            let report = checks.check(snapshot);
            (report.is_denied(), report.count(FindingKind::Structure))
        };
        assert_eq!(verdict(&discovered), verdict(&inline));
    }
}

#[test]
fn a_change_is_denied_at_the_newcomer() {
    let owner = || host("r/m", "x");
    let served = snapshot([inline("y"), owner(), host("r/lazy", "x").on_demand(true)]);
    for name in ["r/a", "r/z", "r/lazy"] {
        assert_eq!(
            change(&served, [owner(), host(name, "x")]),
            [format!("Deny {name} domains[0]")]
        );
    }
    assert_eq!(
        change(&served, [owner(), inline("x")]),
        ["Deny r virtual_hosts[0].domains[0]"]
    );
    assert_eq!(
        change(&served, [inline("y"), host("r/m", "y")]),
        ["Deny r/m domains[0]"]
    );
    assert_eq!(
        change(&served, [host("r/a", "new"), host("r/b", "new")]),
        ["Deny r/a domains[0]", "Deny r/b domains[0]"]
    );
    let apart = snapshot([without_vhds("x"), owner()]);
    assert_eq!(change(&apart, [inline("x"), owner()]), ["Deny r vhds"]);
}

#[test]
fn a_domain_can_move_between_hosts_and_from_an_inline_host() {
    let served = snapshot([inline("x"), host("r/a", "y"), host("r/b", "z")]);
    assert_eq!(
        change(&served, [inline("x"), host("r/a", "z"), host("r/b", "y")]),
        NONE
    );
    assert_eq!(change(&served, [inline("w"), host("r/c", "x")]), NONE);
    assert_eq!(change(&served, []), NONE);
}

#[test]
fn a_duplicate_of_the_first_snapshot_stays_a_warning() {
    let both = || [host("r/a", "x"), host("r/b", "x")];
    let warning = "Warn r/b domains[0]";
    let served = snapshot(both());
    let denying = checks().with_policy(FindingKind::Structure, Policy::Deny);
    assert_eq!(
        lines(&Checker::new(Arc::new(denying)).check_change(None, &served)),
        [warning]
    );
    assert_eq!(change(&Snapshot::empty(), both()), [warning]);

    let with_third = |domain| both().into_iter().chain([host("r/c", domain)]);
    assert_eq!(change(&served, with_third("y")), [warning]);
    assert_eq!(
        change(&served, with_third("x")),
        ["Deny r/c domains[0]", warning]
    );

    let mut stored = snapshot([host("r/a", "x")]).edit();
    stored
        .insert_shared(Resource::pending(VIRTUAL_HOST, "r/b").unwrap())
        .unwrap();
    assert_eq!(change(&stored.build(), both()), [warning]);
}

fn any_resource() -> impl Strategy<Value = ResourceBuilder> {
    let names = prop::sample::select(vec!["r/a", "r/b", "r/c", "s/a"]);
    let domains = prop::sample::select(vec!["x", "X", "y", ""]);
    (0..7, names, domains).prop_map(|(kind, name, domain)| match kind {
        0 => without_vhds(domain),
        1 | 2 => inline(domain),
        3 => host(name, domain).on_demand(true),
        _ => host(name, domain),
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(portolan_cases::count(256)))]

    #[test]
    fn after_a_valid_snapshot_exactly_the_duplicates_are_denied(
        steps in prop::collection::vec(prop::collection::vec(any_resource(), 1..6), 1..20),
    ) {
        let checks = Arc::new(checks());
        let mut checker = Checker::new(Arc::clone(&checks));
        let mut served = snapshot([inline("x")]);
        for resources in steps {
            let next = snapshot(resources);
            let report = checker.check_change(Some(&served), &next);
            prop_assert_eq!(&report, &Checker::new(Arc::clone(&checks)).check_change(Some(&served), &next));
            prop_assert_eq!(report.is_denied(), checks.check(&next).is_denied());
            if !report.is_denied() {
                served = next;
            }
        }
    }
}

/// The allocations to check an edit that gives one host a route and this domain.
fn cost(hosts: usize, domain: &str) -> u64 {
    let all = (0..hosts).map(|number| host(&format!("r/{number}"), &number.to_string()));
    let served = snapshot(all.chain([inline("x")]));
    let mut checker = Checker::new(Arc::new(checks()));
    checker.check_change(None, &served);
    let edited = build::virtual_host("7", [domain], [build::https_redirect("/")]);
    let mut next = served.edit();
    next.upsert(build::vhds_host("r", edited)).unwrap();
    let next = next.build();
    let check = || assert!(checker.check_change(Some(&served), &next).is_clean());
    allocation_counter::measure(check).count_total
}

#[test]
fn the_check_of_one_edited_host_does_not_read_the_others() {
    for domain in ["7", "another"] {
        let few = cost(100, domain);
        let many = cost(2_000, domain);
        assert!(many * 2 <= few * 3, "{many} allocations instead of {few}");
    }
}
