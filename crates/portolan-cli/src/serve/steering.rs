//! The flags for the store, rollouts and the quarantine.

use std::path::PathBuf;
use std::time::Duration;

use portolan::ErrorRateCheck;
use portolan::core::MetadataValue;
use portolan::server::XdsServer;
use portolan::server::transport::Serve;
use portolan::steering::{DiskStore, RolloutPlan, Sharing, Steering, SteeringBuilder, Step};

use super::etcd::Replicas;

/// A call of the check takes two intervals.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Store, rollouts and quarantine")]
pub(super) struct SteeringArgs {
    /// Keep snapshots, their history and rollbacks in this file, so that they survive a restart. If the directory is invalid or
    /// missing at the start, nodes get the stored snapshots.
    #[arg(long, value_name = "FILE")]
    store: Option<PathBuf>,
    /// Also write secrets to the store and to --etcd, unencrypted.
    #[arg(long, requires = "store")]
    store_secrets: bool,
    /// Send each new configuration in steps, and roll it back if its canaries NACK it or crash. A step is a percentage or KEY=VALUE of
    /// the nodes' metadata: canary=true,25%. A last step reaches all nodes.
    #[arg(long, value_name = "STEPS", value_delimiter = ',', value_parser = step)]
    rollout: Vec<Step>,
    /// How long the canaries use a configuration before the next step.
    #[arg(long, value_name = "DURATION", default_value = "30s", requires = "rollout", value_parser = duration)]
    soak: Duration,
    /// Also roll back if the canaries have more failed requests than the other nodes, or far fewer upstream requests. The nodes
    /// must report their load, see `portolan bootstrap --load-reports`.
    #[arg(long, requires = "rollout")]
    check_error_rates: bool,
    /// Let canaries pass that send no load reports, or fewer requests than the other nodes.
    #[arg(long, requires = "check_error_rates")]
    allow_idle_canaries: bool,
    /// Let all groups share one rollout and one verdict. Default: only groups with fewer nodes than the quorum share one.
    #[arg(long, requires = "rollout")]
    one_rollout: bool,
    /// Withhold the resources that a quorum NACKs, so that the other changes reach the nodes.
    #[arg(long)]
    quarantine: bool,
    /// How many nodes must NACK to stop a rollout or to quarantine a resource.
    #[arg(long, value_name = "NODES", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    quorum: u16,
    #[arg(skip)]
    errors: ErrorRateCheck,
}

impl SteeringArgs {
    pub(super) fn open_store(&self) -> Result<Option<DiskStore>, String> {
        let open = |file: &PathBuf| {
            DiskStore::open(file).map_err(|error| format!("--store {}: {error}", file.display()))
        };
        self.store.as_ref().map(open).transpose()
    }

    /// `None` if nothing needs steering. Commands need it for rollbacks.
    pub(super) async fn builder(
        &self,
        has_commands: bool,
        disk: Option<&DiskStore>,
        replicas: Option<&Replicas>,
    ) -> Result<Option<SteeringBuilder>, String> {
        let has_store = disk.is_some() || replicas.is_some();
        if !(has_commands || has_store || self.quarantine || !self.rollout.is_empty()) {
            return Ok(None);
        }
        let mut steering = Steering::builder().with_quorum(self.quorum.into());
        if let Some(disk) = disk {
            steering = steering.with_disk(disk.clone());
        }
        if let Some(replicas) = replicas {
            steering = replicas.share_decisions(steering, disk).await?;
        }
        if self.store_secrets {
            steering = steering.with_stored_secrets();
        }
        if !self.rollout.is_empty() {
            steering = steering.with_rollout(self.plan());
        }
        if self.one_rollout {
            steering = steering.with_sharing(Sharing::AllGroups);
        }
        if self.quarantine {
            steering = steering.with_quarantine();
        }
        Ok(Some(steering))
    }

    /// Adds the load reporting service if the rollouts need it.
    pub(super) fn add_load_reports(&self, serve: Serve, xds: &XdsServer) -> Serve {
        if !self.check_error_rates {
            return serve;
        }
        let loads = xds.load_reports(REPORT_INTERVAL);
        self.errors.follow(&loads);
        serve.with_service(loads.service())
    }

    fn plan(&self) -> RolloutPlan {
        let steps = self.rollout.iter().cloned();
        let plan = RolloutPlan::new(steps.map(|step| step.with_soak_time(self.soak)));
        let errors = if self.allow_idle_canaries {
            self.errors.clone().allow_idle_canaries()
        } else {
            self.errors.clone()
        };
        if self.check_error_rates {
            plan.with_health_check(errors.health_check())
        } else {
            plan
        }
    }
}

fn step(text: &str) -> Result<Step, &'static str> {
    match (text.split_once('='), text.strip_suffix('%').map(str::parse)) {
        (Some((key, value)), _) if !key.is_empty() => {
            Ok(by_metadata(key.to_owned(), value.to_owned()))
        }
        (None, Some(Ok(percent @ 1..=100))) => Ok(Step::percent(percent)),
        _ => Err("expected 1% to 100%, or KEY=VALUE"),
    }
}

/// A flag has only text, but YAML reads `canary: true` as a boolean.
fn by_metadata(key: String, wanted: String) -> Step {
    Step::nodes(move |node| match node.metadata().get(&key) {
        Some(MetadataValue::String(text)) => *text == wanted,
        Some(MetadataValue::Bool(value)) => wanted.parse() == Ok(*value),
        Some(MetadataValue::Number(number)) => wanted.parse() == Ok(*number),
        _ => false,
    })
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    let duration = humantime::parse_duration(text).ok();
    let duration = duration.filter(|duration| duration.as_secs() <= 7 * 24 * 3600);
    duration.ok_or("expected a duration of at most 7 days, such as 30s or 5m")
}
