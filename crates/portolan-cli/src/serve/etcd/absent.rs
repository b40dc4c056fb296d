//! Takes the place of `replicas.rs` in a build without the feature `etcd`.

use portolan::admin::Admin;
use portolan::steering::{DiskStore, SteeringBuilder};

use super::EtcdArgs;

/// No value of this type exists.
pub(crate) enum Replicas {}

impl Replicas {
    pub(super) fn new(_: EtcdArgs) -> Result<Self, String> {
        Err("--etcd: this build lacks the feature `etcd`; use an archive or the image of a release, \
             or install `protoc` and repeat `cargo install` with `--features etcd`"
            .to_owned())
    }

    pub(crate) async fn share_decisions(
        &self,
        _: SteeringBuilder,
        _: Option<&DiskStore>,
    ) -> Result<SteeringBuilder, String> {
        match *self {}
    }

    pub(crate) fn share_page(&self, _: Admin) -> Admin {
        match *self {}
    }

    pub(crate) async fn run(self, _: impl Future) {
        match self {}
    }
}
