//! Keeps the secrets in the files from clients that could claim any group.
//!
//! The server itself refuses secrets to such clients. The CLI knows its flags and files, so it reports the mistake before a proxy is
//! affected. It also knows which secrets all groups share, and lets each certificate read those.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use portolan::core::internal::lock;
use portolan::server::XdsServerBuilder;
use portolan::translator::internal::Withheld;

use super::TlsArgs;
use super::binding::GroupBy;
use super::folder_groups::FolderGroups;
use super::resources::Resources;
use crate::folders::{Folders, GroupVerdict, Scope};

/// The files whose secrets the wrong client could read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Exposure {
    Nothing,
    /// Each client has a certificate, so it may read the shared files. But no certificate is bound to a group.
    Folders,
    AllFiles,
}

impl Exposure {
    pub(super) fn of(listen: SocketAddr, tls: &TlsArgs) -> Self {
        let is_local = listen.ip().to_canonical().is_loopback();
        if is_local || tls.trust_clients || !tls.client_identity.is_empty() {
            Self::Nothing
        } else if tls.client_ca.is_some() {
            Self::Folders
        } else {
            Self::AllFiles
        }
    }

    /// Fails if one of these scopes, which have secrets, is exposed.
    pub(super) fn check_all(self, with_secrets: &BTreeSet<Scope>) -> Result<(), String> {
        with_secrets.iter().try_for_each(|scope| self.check(scope))
    }

    /// Fails if the files that a group receives have exposed secrets.
    pub(super) fn check_group(
        self,
        group: &str,
        with_secrets: &BTreeSet<Scope>,
    ) -> Result<(), Withheld> {
        for scope in [None, Some(group.to_owned())] {
            if with_secrets.contains(&scope) {
                self.check(&scope).map_err(Withheld)?;
            }
        }
        Ok(())
    }

    fn check(self, scope: &Scope) -> Result<(), String> {
        let files = match scope {
            Some(folder) => format!("the files in the folder {folder:?}"),
            None => "the shared files".to_owned(),
        };
        let (readers, flags) = match (self, scope) {
            (Self::Nothing, _) | (Self::Folders, None) => return Ok(()),
            (Self::Folders, Some(_)) => ("any client with a certificate", "--client-identity"),
            (Self::AllFiles, _) => (
                "any client that reaches --listen",
                "--client-ca and --client-identity",
            ),
        };
        Err(format!(
            "{files} contain secrets that {readers} could read; bind groups to client certificates with {flags}, or pass --trust-clients"
        ))
    }
}

/// The groups whose own folder has had a secret since the start. On a loopback address, only local clients may read their secrets.
///
/// A group stays in the set, because a denial or a rollback can keep its old resources in service.
#[derive(Debug, Default)]
pub(super) struct PrivateGroups(Mutex<BTreeSet<String>>);

impl PrivateGroups {
    /// Call it before the group's resources are published.
    pub(super) fn note(&self, group: &str, with_secrets: &BTreeSet<Scope>) {
        if with_secrets.contains(&Some(group.to_owned())) {
            self.add(group);
        }
    }

    pub(super) fn note_all(&self, with_secrets: &BTreeSet<Scope>) {
        for group in with_secrets.iter().flatten() {
            self.add(group);
        }
    }

    /// Lets each certificate read the secrets of the other groups, which are all from the shared files.
    pub(super) fn sharing_others(
        self: &Arc<Self>,
        field: GroupBy,
    ) -> impl FnOnce(XdsServerBuilder) -> XdsServerBuilder + use<> {
        let groups = Arc::clone(self);
        move |server| server.with_shared_secrets(move |node| !groups.has(field.of(node).1))
    }

    fn add(&self, group: &str) {
        lock(&self.0).insert(group.to_owned());
    }

    fn has(&self, group: &str) -> bool {
        lock(&self.0).contains(group)
    }
}

/// The scopes whose resources have secrets. `previous` is the last published model.
pub(super) fn scopes_with_secrets(
    folders: &Folders,
    groups: &FolderGroups,
    previous: Option<&Resources>,
) -> BTreeSet<Scope> {
    let mut scopes = BTreeSet::new();
    for (name, group) in folders.groups() {
        if group.has_secrets() {
            scopes.insert(name.map(str::to_owned));
        }
    }
    // An invalid or vanished folder offers its last valid resources, although its files may no longer have their secrets.
    for scope in previous.into_iter().flat_map(Resources::with_secrets) {
        let Some(name) = scope else {
            continue;
        };
        let offers_old_resources = match folders.group(scope) {
            Some(group) => group.verdict() == GroupVerdict::Invalid,
            None => groups.is_in_reserve(name),
        };
        if offers_old_resources {
            scopes.insert(scope.clone());
        }
    }
    scopes
}
