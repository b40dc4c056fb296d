//! The commands of an operator, who reaches a random replica.

use std::time::Duration;

use portolan_steering::{ConfigId, Revision, Steering, SteeringError, Until};

use super::world::World;
use crate::bed::GROUP;

impl World {
    pub(super) async fn command(&mut self, site: usize) {
        if self.sites[site].replica.status().rollback.is_some() {
            self.release(site).await;
            return;
        }
        match self.below(4) {
            0 => self.roll_back_to_time(site).await,
            1 => self.roll_back_everywhere_and_release(site).await,
            _ => self.roll_back(site).await,
        }
    }

    pub(super) async fn release(&mut self, site: usize) {
        self.judge.permit(self.sites[site].model.unwrap());
        let result = self.steering(site).release(GROUP).await;
        self.judge
            .note(format!("release on replica {site}: {result:?}"));
        self.is_rolled_back = result.is_ok().then_some(false);
    }

    /// The procedure for an outage of the store.
    async fn roll_back_everywhere_and_release(&mut self, site: usize) {
        for each in 0..self.sites.len() {
            self.roll_back(each).await;
        }
        self.release(site).await;
    }

    async fn roll_back(&mut self, site: usize) {
        let Some(to) = self.default_target(site) else {
            return;
        };
        let steering = self.steering(site);
        let result = steering.rollback(GROUP, to, Until::Released).await;
        let version = self.judge.versions[&to];
        self.judge.note(format!(
            "rollback to {version} on replica {site}: {result:?}"
        ));
        if matches!(result, Err(SteeringError::UnknownConfig(_))) {
            return;
        }
        self.judge.permit(version);
        self.is_rolled_back = result.is_ok().then_some(true);
        self.pass(2).await;
        if result.is_ok() {
            self.expect_everywhere(version, "a rollback did not reach all nodes");
        }
    }

    /// The last configuration that all nodes had before the change, according to one replica.
    fn default_target(&mut self, site: usize) -> Option<ConfigId> {
        let status = self.sites[site].replica.status();
        if status.rollback.is_some() || status.rollout.is_some() {
            return Some(status.served).filter(|id| self.judge.versions.contains_key(id));
        }
        let ack_statuses = self.steering(site).ack_statuses(GROUP);
        let previous = ack_statuses.iter().find(|past| past.periods_ago == Some(1));
        let previous = previous.map(|past| past.id);
        if let [.., (expected, _), (served, _)] = self.judge.served[..]
            && served == status.served
            && self.sites[site].reaches_store()
        {
            let has_content = status.history.iter().any(|past| past.id == expected);
            if previous != Some(expected) || !has_content {
                let details = format!("replica {site} chooses {previous:?}; {status:?}");
                self.judge
                    .fault("a rollback has the wrong target", &details);
            }
        }
        previous
    }

    async fn roll_back_to_time(&mut self, site: usize) {
        let [.., (expected, start), (_, end)] = self.judge.served[..] else {
            return;
        };
        let length = end.duration_since(start).unwrap();
        if length < Duration::from_secs(3) || !self.sites[site].reaches_store() {
            return;
        }
        let steering = self.steering(site);
        let time = Revision::Time(start + length / 2);
        let result = steering.rollback_fleet(time).await;
        let version = self.judge.versions[&expected];
        self.judge.note(format!(
            "rollback to the time of {version} on replica {site}: {result:?}"
        ));
        if result.is_err() {
            return;
        }
        self.judge.permit(version);
        self.pass(2).await;
        self.expect_everywhere(version, "a rollback to a time has the wrong target");
        steering.release_fleet().await.unwrap();
        self.is_rolled_back = Some(false);
    }

    fn steering(&self, site: usize) -> Steering {
        self.sites[site].replica.0.steering().clone()
    }
}
