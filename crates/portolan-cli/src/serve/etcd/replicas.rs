//! Connects `serve` with the adapter for etcd.

use std::fs;
use std::path::Path;

use etcd_client::{ConnectOptions, Identity, TlsOptions};
use portolan::admin::Admin;
use portolan::steering::{DiskStore, SteeringBuilder};
use portolan_etcd::{Etcd, EtcdDecisions, SharedPage};

use super::EtcdArgs;
use crate::remote::tls::{certified_key, roots};

/// The state that this replica shares with the others.
pub(crate) struct Replicas {
    decisions: EtcdDecisions,
    page: Option<SharedPage>,
}

impl Replicas {
    pub(super) fn new(args: EtcdArgs) -> Result<Self, String> {
        let mut options = ConnectOptions::new();
        if let Some(tls) = tls(&args)? {
            options = options.with_tls(tls);
        }
        if let (Some(user), Some(file)) = (&args.etcd_user, &args.etcd_password_file) {
            let password = read("--etcd-password-file", file)?;
            options = options.with_user(user, password.trim_end_matches(['\r', '\n']));
        }
        let etcd = Etcd::new(args.etcd.iter().map(ToString::to_string)).with_options(options);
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

/// `None` for endpoints with `http`.
fn tls(args: &EtcdArgs) -> Result<Option<TlsOptions>, String> {
    let with_https = args
        .etcd
        .iter()
        .filter(|url| url.scheme_str() == Some("https"))
        .count();
    if with_https == 0 && args.etcd_ca.is_none() && args.etcd_cert.is_none() {
        return Ok(None);
    }
    if with_https < args.etcd.len() {
        return Err("--etcd: with TLS, each URL must start with https://".to_owned());
    }
    let roots = roots("--etcd-ca", args.etcd_ca.as_deref())?;
    let mut tls = TlsOptions::new().trust_anchors(roots.roots);
    if let (Some(cert), Some(key)) = (&args.etcd_cert, &args.etcd_key) {
        // The client would only notice a wrong file when it connects, and report "transport error".
        certified_key(["--etcd-cert", "--etcd-key"], cert, key)?;
        tls = tls.identity(Identity::from_pem(
            read("--etcd-cert", cert)?,
            read("--etcd-key", key)?,
        ));
    }
    Ok(Some(tls))
}

fn read(flag: &str, file: &Path) -> Result<String, String> {
    fs::read_to_string(file).map_err(|error| format!("{flag} {}: {error}", file.display()))
}
