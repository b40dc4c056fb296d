//! Listeners with discovered certificates, which rotate in turn, also while one of them is rejected or deleted.

use std::collections::BTreeMap;

use portolan::core::SnapshotBuilder;
use portolan::resources::{AddTyped, build};
use portolan_tests::{Envoy, Identity, TestError};

use super::{LOOPBACK, Stage, soon};
use crate::tls;

const SECRETS: [&str; 4] = ["one", "two", "bad", "deleted"];

/// The expected certificate of each listener, and the published secrets.
struct Certificates {
    presented: BTreeMap<&'static str, Identity>,
    broken: bool,
    deleted: bool,
}

pub(super) async fn check(stage: &Stage) -> Result<(), TestError> {
    let mut all = Certificates {
        presented: BTreeMap::new(),
        broken: false,
        deleted: false,
    };
    for name in SECRETS {
        all.presented.insert(name, Identity::localhost());
    }
    all.publish(stage)?;
    let envoy = stage.envoy().await?;
    all.are_presented("at first", &envoy).await?;
    all.rotate("with good neighbours", stage, &envoy).await?;
    stage.accepted().await?;

    all.broken = true;
    let mark = stage.plane.recorder().mark();
    all.publish(stage)?;
    soon("the bad secret is rejected", || async {
        match stage.nacks(mark) {
            0 => Err("not yet".into()),
            _ => Ok(()),
        }
    })
    .await?;
    all.rotate("beside a rejected one", stage, &envoy).await?;
    all.broken = false;
    all.presented.insert("bad", Identity::localhost());
    all.publish(stage)?;
    all.are_presented("after the bad one was mended", &envoy)
        .await?;

    let mark = stage.plane.recorder().mark();
    all.deleted = true;
    all.publish(stage)?;
    all.rotate("beside a deleted one", stage, &envoy).await?;
    match stage.nacks(mark) {
        0 => Ok(()),
        nacks => Err(format!("{nacks} responses were rejected without a bad secret").into()),
    }
}

impl Certificates {
    /// Two secrets change twice each, but never both in one publication.
    async fn rotate(&mut self, when: &str, stage: &Stage, envoy: &Envoy) -> Result<(), TestError> {
        for name in ["one", "two", "one", "two"] {
            self.presented.insert(name, Identity::localhost());
            self.publish(stage)?;
            self.are_presented(&format!("{name} rotated {when}"), envoy)
                .await?;
        }
        Ok(())
    }

    fn publish(&self, stage: &Stage) -> Result<(), TestError> {
        let backend = stage.backend.address();
        stage.publish(|out: &mut SnapshotBuilder| {
            out.add(&build::static_cluster("backend", [backend]))?;
            for (name, identity) in &self.presented {
                let listener = build::tcp_listener(*name, LOOPBACK, "backend");
                out.add(&tls::terminating(listener, name, build::ads()))?;
                let (chain, key) = (identity.chain().to_owned(), identity.key().to_owned());
                match *name {
                    "bad" if self.broken => {
                        out.add(&build::tls_certificate(*name, "bad", "bad"))?
                    }
                    "deleted" if self.deleted => continue,
                    _ => out.add(&build::tls_certificate(*name, chain, key))?,
                };
            }
            Ok(())
        })
    }

    /// Waits until each listener presents its last valid certificate.
    async fn are_presented(&self, when: &str, envoy: &Envoy) -> Result<(), TestError> {
        for (name, identity) in &self.presented {
            soon(&format!("{when}: the certificate {name}"), || async {
                identity.is_presented_by(envoy.listener(name).await?).await
            })
            .await?;
        }
        Ok(())
    }
}
