//! Whole transitions of a gateway, with all their responses, ACKs and timers.
//!
//! The number of services is also the size of the largest resource, and of a change of all services. The first stream may read a
//! changed resource. A further stream must find the results.

use std::time::Duration;

use portolan_benches::{Gateway, Layout, Service};
use portolan_core::well_known::CLUSTER;

use crate::{Growth, count};

pub(crate) const LAYOUTS: [(&str, Layout); 5] = [
    ("hosts", Layout::Hosts),
    ("cluster_header", Layout::HostsAndHeader),
    ("VHDS", Layout::DiscoveredHosts),
    ("chains", Layout::Chains),
    ("one port", Layout::Listeners),
];

pub(crate) fn run(name: &'static str, layout: Layout, size: usize) {
    let mut steps = Steps {
        name,
        size,
        gateway: Gateway::new(layout, size),
    };
    // The first transition builds the index of referrers.
    steps.gateway.publish(|services| services[0].backend += 1);
    steps.gateway.run_first(Gateway::WHOLE_TRANSITION);
    steps.gateway.run_further();

    steps.single_changes(layout);
    // Each large change takes callgrind seconds, so a layout only has those that its shape can make quadratic.
    match layout {
        Layout::Hosts => {
            steps.all_move_before_their_pods();
            steps.all_move_with_a_nack();
        }
        Layout::HostsAndHeader => {}
        Layout::DiscoveredHosts => steps.a_third_is_added(),
        Layout::Chains => steps.a_third_is_deleted(),
        Layout::Listeners => steps.all_move_before_their_pods(),
    }
}

struct Steps {
    name: &'static str,
    size: usize,
    gateway: Gateway,
}

/// The state of the proxy after a step.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    UpToDate,
    Behind,
}

impl Steps {
    fn single_changes(&mut self, layout: Layout) {
        let other_services = match layout {
            // A stream that sends the listener searches each of its references among the subscribed names.
            Layout::Chains => Growth::Linear,
            _ => Growth::References,
        };
        self.gateway.publish(|services| services[1].backend += 1);
        self.count("move", Growth::References, Outcome::UpToDate);
        self.gateway
            .publish(|services| services.push(Service::new(self.size)));
        self.count("new service", other_services, Outcome::UpToDate);
        self.gateway.publish(|services| _ = services.remove(2));
        self.count("deletion", other_services, Outcome::UpToDate);

        self.gateway
            .publish(|services| move_to_empty(&mut services[3]));
        self.count("a move starts to wait", Growth::Flat, Outcome::Behind);
        self.gateway.publish(|services| services[4].port += 1);
        self.count("new pods beside a wait", Growth::Flat, Outcome::Behind);

        self.gateway.nack_next(self.gateway.routing_type());
        self.gateway.publish(|services| services[3].port += 1);
        self.count("NACK", Growth::References, Outcome::Behind);
        self.gateway.publish(|services| services[3].backend += 1);
        self.count("repair", Growth::References, Outcome::UpToDate);
    }

    fn all_move_before_their_pods(&mut self) {
        self.change_all(move_to_empty);
        self.count("all moves start to wait", Growth::Linear, Outcome::Behind);
        self.change_all(|service| service.port += 1);
        self.count("all moves end", Growth::Linear, Outcome::UpToDate);
    }

    fn all_move_with_a_nack(&mut self) {
        self.gateway.nack_next(CLUSTER);
        self.change_all(|service| service.backend += 1);
        self.count("all move, NACK", Growth::Linear, Outcome::Behind);
    }

    fn a_third_is_added(&mut self) {
        let added = (1..=self.size / 3).map(|number| Service::new(self.size + number));
        self.gateway.publish(|services| services.extend(added));
        self.count("a third is added", Growth::Linear, Outcome::UpToDate);
    }

    fn a_third_is_deleted(&mut self) {
        self.gateway
            .publish(|services| services.truncate(self.size * 2 / 3));
        self.count("a third is deleted", Growth::Linear, Outcome::UpToDate);
    }

    fn change_all(&mut self, change: fn(&mut Service)) {
        self.gateway
            .publish(|services| services.iter_mut().for_each(change));
    }

    /// Delivers the newest publication to both streams.
    fn count(&mut self, step: &str, further: Growth, outcome: Outcome) {
        let duration = match outcome {
            Outcome::UpToDate => Gateway::WHOLE_TRANSITION,
            Outcome::Behind => Duration::ZERO,
        };
        let what = format!("{}: {step}", self.name);
        let gateway = &mut self.gateway;
        count(&format!("{what}, first stream"), Growth::Linear, || {
            gateway.run_first(duration)
        });
        count(&format!("{what}, further stream"), further, || {
            gateway.run_further()
        });
        assert_eq!(
            gateway.is_up_to_date(),
            outcome == Outcome::UpToDate,
            "{what}"
        );
    }
}

fn move_to_empty(service: &mut Service) {
    service.backend += 1;
    service.port = 0;
}
