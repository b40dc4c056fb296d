//! A planner that keeps its plan during a wait.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::well_known::{CLUSTER, ENDPOINT, ROUTE};
use portolan_core::{Resource, Snapshot};

use super::bed::Bed;
use crate::{Event, SessionConfig};

/// The encoded `health_status` of an `LbEndpoint`.
const HEALTHY: &str = "\x10\x01";
const UNHEALTHY: &str = "\x10\x02";

/// Publishes a route to a new cluster, whose endpoints the client has yet to request.
fn waiting_for_new_service() -> Bed {
    let mut bed = Bed::serving("c1>e1 e1 r1>c1");
    bed.planner.searches = 0;
    let permitted = bed.publish("c1>e1 c2>e4 e1 e4 r1>c1>c2 r3>c2");
    assert_eq!(permitted, "c1>e1 c2>e4 e1 e4 r1>c1");
    bed
}

#[test]
fn the_wait_for_a_new_service_is_planned_once() {
    let mut bed = waiting_for_new_service();
    assert_eq!(bed.resubscribe("e4", ""), "c1>e1 c2>e4 e1 e4 r1>c1");
    assert_eq!(bed.ack("c"), "c1>e1 c2>e4 e1 e4 r1>c1");
    assert_eq!(bed.ack("e"), "c1>e1 c2>e4 e1 e4 r1>c1>c2 r3>c2");
    bed.ack("r");
    assert_eq!(bed.planner.searches, 1);
    assert!(!bed.planner.is_delaying());
}

#[test]
fn a_kept_plan_ends_at_its_deadline() {
    let mut bed = waiting_for_new_service();
    assert_eq!(bed.wait(2.0), "c1>e1 c2>e4 e1 e4 r1>c1>c2 r3>c2");
}

/// A length-delimited protobuf field. A short one is valid text, which the bed needs.
fn field(number: u8, content: &str) -> String {
    let length = u8::try_from(content.len()).unwrap();
    assert!(length.is_ascii());
    let tag = char::from((number << 3) | 2);
    format!("{tag}{}{content}", char::from(length))
}

/// Envoy's resources for the host `web`, which uses the last of the `services`. Each has a cluster, its endpoints and their health.
fn host_with_services(services: &[(&str, &str, &str)]) -> Snapshot {
    let mut builder = Snapshot::builder();
    let mut add = |url, name: &str, fields: String| {
        let resource = Resource::builder(url, name, field(1, name) + &fields);
        builder.insert(resource).unwrap();
    };
    for (cluster, endpoints, health) in services {
        let type_eds = "\x10\x03";
        let eds_config = field(1, &field(3, "")) + &field(2, endpoints);
        add(
            CLUSTER,
            cluster,
            format!("{type_eds}{}", field(3, &eds_config)),
        );
        add(ENDPOINT, endpoints, field(2, &field(2, health)));
    }
    let (cluster, ..) = services.last().unwrap();
    let route = field(1, &field(1, "/")) + &field(2, &field(1, cluster));
    let host = field(1, "web") + &field(2, "web") + &field(3, &route);
    add(ROUTE, "r1", field(2, &host));
    builder.build()
}

#[test]
fn a_turn_notices_the_end_of_the_clock_of_a_host_that_waits_with_its_unit() {
    let old = ("c1", "e1", HEALTHY);
    let new = ("c2", "e4", HEALTHY);
    let mut bed = Bed::with_config(SessionConfig::default(), host_with_services(&[old]));
    bed.start();
    bed.publish_snapshot(host_with_services(&[old, new]));
    assert_eq!(bed.planner.waiting_hosts().count(), 1);

    bed.pass(19);
    bed.publish_snapshot(host_with_services(&[("c1", "e1", UNHEALTHY), new]));
    bed.ack("e");
    assert_eq!(bed.planner.waiting_hosts().count(), 0);
    assert_eq!(bed.planner.deadline(), Some(Duration::from_secs(21)));
    assert!(bed.planner.is_delaying());

    bed.advance(Duration::from_millis(1_500));
    assert!(!bed.planner.is_delaying());
}

#[test]
fn swapping_a_subscribed_route_for_a_delayed_one_reports_the_delay() {
    let mut bed = waiting_for_new_service();
    bed.events.clear();
    bed.resubscribe("r3", "r2");
    let Some(Event::UpdateDelayed { name, .. }) = bed.events.first() else {
        panic!("{:?}", bed.events);
    };
    assert_eq!(name.as_str(), "r3");
}

#[test]
fn a_kept_plan_equals_a_new_one_in_random_histories() {
    let mut saved_searches = 0;
    for seed in 0..60 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut model = Model::default();
        let mut beds = [(); 2].map(|()| Bed::serving(&model.words()));
        beds[1].keeps_plans = false;
        for number in 0..40 {
            let step = Step::random(&mut rng, &mut model);
            let [kept, fresh] = beds.each_mut().map(|bed| {
                let permitted = step.apply(bed);
                let delayed = Vec::from_iter(bed.planner.delayed_updates().cloned());
                let events = core::mem::take(&mut bed.events);
                let resends = core::mem::take(&mut bed.resends);
                (permitted, delayed, events, resends, bed.planner.deadline())
            });
            assert_eq!(kept, fresh, "seed {seed}, step {number}: {step:?}");
        }
        saved_searches += beds[1].planner.searches - beds[0].planner.searches;
    }
    assert!(saved_searches > 30, "only {saved_searches} plans were kept");
}

#[derive(Debug)]
enum Step {
    Publish(String),
    Ack(&'static str),
    Nack(&'static str),
    Resubscribe(String, String),
    Pass(Duration),
}

impl Step {
    fn random(rng: &mut fastrand::Rng, model: &mut Model) -> Self {
        let letter = ["c", "e", "l", "r"][rng.usize(..4)];
        match rng.u8(..20) {
            0..5 => {
                model.edit(rng);
                Self::Publish(model.words())
            }
            5..9 => Self::Ack(letter),
            9..12 => Self::Ack("l r"),
            12 => Self::Nack(letter),
            13..16 => {
                let recent =
                    rng.usize(model.clusters.len().saturating_sub(2)..=model.clusters.len());
                Self::Resubscribe(format!("e{recent}"), String::new())
            }
            16 => Self::Resubscribe(format!("r{}", rng.u8(1..4)), format!("r{}", rng.u8(1..4))),
            _ => Self::Pass(Duration::from_millis(
                [100, 600, 2_000, 30_000][rng.usize(..4)],
            )),
        }
    }

    fn apply(&self, bed: &mut Bed) -> String {
        match self {
            Self::Publish(words) => bed.publish(words),
            Self::Ack(types) => bed.ack(types),
            Self::Nack(letter) if bed.has_in_flight(letter) => bed.nack(letter),
            Self::Nack(_) => bed.turn(),
            Self::Resubscribe(added, removed) => bed.resubscribe(added, removed),
            Self::Pass(time) => bed.advance(*time),
        }
    }
}

struct Model {
    /// The resources of each service, from `c1` on. Those of a removed service are empty.
    clusters: Vec<String>,
    /// The names that `l1`, `r1`, `r2` and `r3` refer to.
    referrers: [String; 4],
}

impl Default for Model {
    fn default() -> Self {
        Self {
            clusters: Vec::from(["c1>e1 e1".into()]),
            referrers: [">r1", ">c1", ">c1", ""].map(String::from),
        }
    }
}

impl Model {
    fn edit(&mut self, rng: &mut fastrand::Rng) {
        let added = self.clusters.len() + 1;
        self.clusters.push(match rng.u8(..6) {
            0 => format!("c{added}"),
            1 => format!("c{added}>e{added}"),
            _ => format!("c{added}>e{added} e{added}"),
        });
        for _ in 0..rng.u8(1..3) {
            let cluster = if rng.u8(..4) == 0 {
                rng.usize(1..=added)
            } else {
                added
            };
            let references = &mut self.referrers[rng.usize(..4)];
            if rng.bool() {
                references.clear();
            }
            references.push_str(&format!(">c{cluster}"));
        }
        let other = rng.usize(1..added);
        match rng.u8(..10) {
            0 => self.clusters[other - 1].clear(),
            1 => self.clusters[other - 1] = format!("c{other}>e{added} e{other}"),
            2 => self.referrers[0].push_str(&format!(">r{}", rng.u8(1..4))),
            _ => {}
        }
    }

    fn words(&self) -> String {
        let [l1, r1, r2, r3] = &self.referrers;
        format!("{} l1{l1} r1{r1} r2{r2} r3{r3}", self.clusters.join(" "))
    }
}
