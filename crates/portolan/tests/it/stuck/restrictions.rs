//! No request that a denied model rejects may reach an endpoint that passed the denial.
//!
//! The oracle is the request evaluator, which shares no code with the rule. It follows each request through the served snapshot
//! and through the denied one. The denied model *rejects* a request if it does not forward it, or runs a filter that the served
//! snapshot does not. A request that it only forwards to another cluster is not rejected.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use portolan::consistency::Checks;
use portolan::core::Snapshot;
use portolan::explain::{Evaluator, Explanation, HttpRequest, RequestOutcome};
use portolan::prelude::*;
use portolan::types::envoy::config::route::v3::{Route, VirtualHost};

use super::bed::{Model, address, builder, denied, on_port, served, start};

const OLD: u16 = 1000;
const NEW: u16 = 2000;
const SERVICES: usize = 12;

const DOMAINS: [&str; 5] = ["*", "a.test", "*.test", "b.test", "a.*"];
const PATHS: [&str; 7] = ["/", "/a", "/a/", "/a/b", "/ab", "/A", "/b"];

/// A seeded source of choices.
struct Dice(DefaultHasher);

impl Dice {
    fn new(seed: u32) -> Self {
        let mut state = DefaultHasher::new();
        seed.hash(&mut state);
        Self(state)
    }

    fn below(&mut self, limit: usize) -> usize {
        limit.hash(&mut self.0);
        usize::try_from(self.0.finish() >> 48).unwrap() % limit
    }

    fn cluster(&mut self) -> String {
        format!("s{}", self.below(SERVICES))
    }

    /// Turns the `admins` filter on, or the `login` filter off.
    fn override_filter<T: build::RouteScopeExt>(&mut self, place: T) -> T {
        if self.below(2) == 0 {
            return place.with_filter_config("admins", &build::rbac_per_route::<&str>([]));
        }
        place.without_filter("login")
    }

    fn route(&mut self) -> Route {
        let path = PATHS[self.below(PATHS.len())];
        let forward = build::prefix_route(path, self.cluster());
        let mut route = match self.below(10) {
            0 => build::direct_response(path, 403, ""),
            1 => build::host_redirect(path, "login.example"),
            2 | 3 => self.override_filter(forward),
            4 => {
                let backend = build::weighted_backend(self.cluster(), 1);
                build::split_route(path, [self.override_filter(backend)])
            }
            _ => forward,
        };
        route = match self.below(12) {
            0 => route.with_exact_path(path),
            1 => route.with_path_segments(path),
            2 => route.with_path_regex(format!("{path}?b?")),
            3 => route.with_path_regex(format!("{path}/b|/b")),
            4 => route.with_header("x-beta", "1"),
            _ => route,
        };
        if self.below(6) == 0 {
            route.r#match.as_mut().unwrap().case_sensitive = Some(false);
        }
        route
    }

    fn host(&mut self, name: String, domain: &str) -> VirtualHost {
        let mut routes = Vec::from_iter((0..self.below(5)).map(|_| self.route()));
        if self.below(4) > 0 {
            routes.push(build::prefix_route("/", self.cluster()));
        }
        let host = build::virtual_host(name, [domain], routes);
        if self.below(6) == 0 {
            return self.override_filter(host);
        }
        host
    }
}

#[derive(Clone, Debug)]
struct Gateway {
    hosts: Vec<VirtualHost>,
    has_login: bool,
}

impl Gateway {
    fn random(dice: &mut Dice) -> Self {
        let domains = &DOMAINS[..=dice.below(3)];
        let hosts = domains.iter().map(|it| dice.host(format!("for {it}"), it));
        Self {
            hosts: hosts.collect(),
            has_login: dice.below(4) > 0,
        }
    }

    fn edit(&mut self, dice: &mut Dice) {
        let domain = DOMAINS[dice.below(DOMAINS.len())];
        let is_free = !self.hosts.iter().any(|host| host.domains == [domain]);
        let index = dice.below(self.hosts.len());
        let host = &mut self.hosts[index];
        let position = dice.below(host.routes.len() + 1);
        let has_route = position < host.routes.len();
        match dice.below(20) {
            0 => self.has_login = true,
            1 => *host = dice.override_filter(host.clone()),
            2 if is_free => host.domains = vec![domain.to_owned()],
            3..=5 if is_free => self.hosts.push(dice.host(format!("new {domain}"), domain)),
            6 if index > 0 => drop(self.hosts.remove(index)),
            7 if has_route => drop(host.routes.remove(position)),
            8 if has_route => host.routes[position] = dice.route(),
            9 if has_route => {
                host.routes[position] = dice.override_filter(host.routes[position].clone());
            }
            10 if has_route => {
                let route = host.routes[position].clone();
                host.routes[position] = route.with_timeout(Duration::from_secs(7));
            }
            11..=13 if has_route => {
                let route = host.routes.remove(position);
                host.routes.insert(dice.below(host.routes.len() + 1), route);
            }
            _ => host.routes.insert(position, dice.route()),
        }
    }

    fn model(&self, port: u16) -> Model {
        let mut without_rules = build::rbac::<&str>([]);
        without_rules.rules = None;
        let mut manager =
            build::http_connection_manager("routes").with_filter("admins", &without_rules);
        if self.has_login {
            manager = manager.with_filter("login", &build::rbac::<&str>([]));
        }
        let chain = build::http_filter_chain(&manager);
        Model::services(SERVICES, port)
            .with(&build::listener("ingress", address(80), [chain]))
            .with_hosts(self.hosts.clone())
    }
}

fn requests() -> Vec<HttpRequest> {
    let mut requests = Vec::new();
    for host in ["a.test", "b.test", "c.test", "a.other", "other"] {
        for path in PATHS.iter().chain(&["/a?q", "/a/b/c", "/Ab", "/c"]) {
            let request = HttpRequest::new(&format!("http://{host}{path}")).unwrap();
            requests.push(request.clone().with_header("x-beta", "1").unwrap());
            requests.push(request);
        }
    }
    requests
}

fn is_rejected(served: &Explanation, denied: &Explanation) -> bool {
    let passed = served.filters().unwrap();
    denied.outcome() != RequestOutcome::Forward
        || !denied
            .filters()
            .unwrap()
            .iter()
            .all(|it| passed.contains(it))
}

#[tokio::test(start_paused = true)]
async fn no_request_that_the_denied_model_rejects_reaches_a_new_endpoint() {
    let requests = requests();
    let seeds = portolan_cases::count(400);
    // The histories in which a freeze was needed, and those in which other requests reached new endpoints meanwhile.
    let (mut needed, mut selective) = (0, 0);
    for seed in 0..seeds {
        let mut dice = Dice::new(seed);
        let published = Gateway::random(&mut dice);
        let mut edited = published.clone();
        for _ in 0..=dice.below(3) {
            edited.edit(&mut dice);
        }
        let strict = builder().with_checks(Checks::strict());
        let plane = start(strict, published.model(OLD)).await;
        let model = edited.model(NEW).with_missing_routes();
        let mut unpublished = Snapshot::builder();
        super::bed::translate(&model, &String::new(), &mut unpublished).unwrap();
        denied(&plane, model).await;

        let moved = on_port(&plane, NEW);
        let evaluators = [served(&plane), unpublished.build()].map(|it| Evaluator::new(&it));
        let (mut has_rejected, mut has_moved) = (false, false);
        for request in &requests {
            let actual = evaluators[0].explain(request);
            assert_ne!(actual.outcome(), RequestOutcome::Unknown, "{actual}");
            if actual.outcome() != RequestOutcome::Forward {
                continue;
            }
            let intended = evaluators[1].explain(request);
            let is_rejected = is_rejected(&actual, &intended);
            let reaches_new_endpoint = actual.clusters().iter().any(|it| moved.contains(it));
            assert!(
                !(is_rejected && reaches_new_endpoint),
                "seed {seed}, {request}: {actual} instead of {intended}\n{published:?}\n{edited:?}"
            );
            has_rejected |= is_rejected;
            has_moved |= reaches_new_endpoint;
        }
        needed += u32::from(has_rejected);
        selective += u32::from(has_rejected && has_moved);
    }
    println!("{seeds} histories: {needed} needed a freeze, {selective} of them a partial one");
    assert!(needed > seeds / 5 && selective > seeds / 10);
}
