//! Connects `serve` with the adapter for etcd.

use std::sync::Mutex;

use portolan::admin::Admin;
use portolan::core::internal::lock;
use portolan::steering::{DiskStore, SteeringBuilder};
use portolan_etcd::{Etcd, EtcdDecisions, SharedPage};

use super::EtcdArgs;
use super::credentials::Credentials;

/// The state that this replica shares with the others.
pub(crate) struct Replicas {
    decisions: EtcdDecisions,
    page: Option<SharedPage>,
}

impl Replicas {
    pub(super) fn new(args: EtcdArgs) -> Result<Self, String> {
        let credentials = Mutex::new(Credentials::load(&args)?);
        let etcd =
            Etcd::new(args.etcd.iter().map(ToString::to_string)).with_options_from(move || {
                let mut credentials = lock(&credentials);
                credentials.read_again();
                Ok(credentials.options())
            });
        // With the slash, the keys of `/edge` and `/edge-2` stay apart.
        let prefix = format!("{}/", args.etcd_prefix.trim_end_matches('/'));
        let mut page = None;
        if let Some(url) = &args.admin_url
            && let Some(name) = url.authority()
        {
            let prefix = format!("{prefix}pages/");
            page = Some(SharedPage::new(
                &etcd,
                prefix,
                name.to_string(),
                url.to_string(),
            ));
        }
        Ok(Self {
            decisions: EtcdDecisions::new(&etcd, format!("{prefix}steering/")),
            page,
        })
    }

    /// Makes etcd the store for decisions, after it has got those that the disk has from a start without `--etcd`.
    pub(crate) async fn share_decisions(
        &self,
        steering: SteeringBuilder,
        disk: Option<&DiskStore>,
    ) -> Result<SteeringBuilder, String> {
        if let Some(disk) = disk {
            let moved = disk.move_decisions_to(self.decisions.clone()).await;
            moved.map_err(|error| {
                format!(
                    "cannot move the decisions of --store to etcd: {error}. To keep them, start without --etcd, and add the flag \
                     when etcd works and these rollbacks and quarantines have ended. To discard them, delete the store"
                )
            })?;
        }
        Ok(steering.with_decisions(self.decisions.clone()))
    }

    pub(crate) fn share_page(&self, admin: Admin) -> Admin {
        match &self.page {
            Some(page) => page.share(admin),
            None => admin,
        }
    }

    /// Keeps the page registered until `signal` completes.
    pub(crate) async fn run(self, signal: impl Future) {
        match self.page {
            Some(page) => Box::pin(page.run(signal)).await,
            None => drop(signal.await),
        }
    }
}
