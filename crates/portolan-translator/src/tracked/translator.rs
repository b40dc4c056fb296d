use std::fmt;
use std::sync::Arc;

use portolan_analysis::pieces::ReadMode;
use portolan_core::node_hash::group_name;
use portolan_core::{GroupKey, SnapshotBuilder};

use super::groups::Root;
use super::{Assembly, Groups, PartError, Reader, Tables};
use crate::debounce::Lane;
use crate::{BoxError, NoSuchGroup, Revision, Translator};

/// A [`Translator`] for [`Tables`] that runs only the functions whose inputs changed.
///
/// Pass it to the builder of a control plane or publish loop directly, or in an `Arc`. A call of
/// [`translate`](Translator::translate), as in a test, a [validation](crate::Publisher::validate) or a translator of your own,
/// runs all functions of the group, and returns the error of a part whose failure no function handles.
#[derive(Clone)]
pub struct Tracked<G> {
    root: Root<G>,
    settings: Tables,
}

impl<G: GroupKey> Tracked<G> {
    /// Creates a translator from the function of a group. Unlike a part, this function can capture values, which must never
    /// change, and it can set the labels and the coverage of the snapshot.
    ///
    /// If the model has no such group, return [`NoSuchGroup`]. After any other error the group keeps its parts and gets their changes,
    /// but no new private key.
    pub fn new(
        group: impl Fn(&G, &Reader, &mut SnapshotBuilder) -> Result<(), BoxError>
        + Send
        + Sync
        + 'static,
    ) -> Self {
        Self {
            root: Arc::new(group),
            settings: Tables::new(),
        }
    }

    /// Sets tables that never change, for example with the arguments of the program. They hide the same tables of each model, and
    /// are no model by themselves. Default: none.
    #[must_use]
    pub fn with_settings(mut self, settings: Tables) -> Self {
        self.settings = settings;
        self
    }
}

impl<G: GroupKey> Translator<Tables, G> for Tracked<G> {
    type Error = BoxError;

    fn translate(
        &self,
        model: &Tables,
        group: &G,
        out: &mut SnapshotBuilder,
    ) -> Result<(), BoxError> {
        let groups = Groups::new(&self.root, &self.settings);
        let revision = Revision::NONE.next();
        groups.advance(model, revision);
        let mut assembly = groups.update(model, revision, group, || group_name(group))?;
        if assembly.function_error().is_some_and(PartError::ends_group) {
            return Err(NoSuchGroup.into());
        }
        // The caller can have another reader of references, and the resources must not store the result of this one.
        let snapshot = assembly.snapshot(None, &|_| None, ReadMode::Unstored)?;
        if let Some(failure) = assembly.failures().into_iter().next() {
            return Err(failure.into());
        }
        if let Some(settings) = assembly.settings() {
            out.copy_settings(settings);
        }
        for entry in snapshot.edit().into_entries().0 {
            out.insert_shared(entry)?;
        }
        Ok(())
    }

    fn tracking(&self) -> Option<Tracking<Tables, G>> {
        Some(Tracking {
            tables: |tables| tables,
            groups: Arc::new(Groups::new(&self.root, &self.settings)),
        })
    }
}

impl<G> fmt::Debug for Tracked<G> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tracked").finish_non_exhaustive()
    }
}

/// The state of a tracked translator in a loop, which does not know that its model is [`Tables`].
pub struct Tracking<M, G> {
    tables: fn(&M) -> &Tables,
    pub(crate) groups: Arc<Groups<G>>,
}

impl<M, G: GroupKey> Tracking<M, G> {
    /// See [`Groups::advance`].
    pub(crate) fn advance(&self, model: &M, revision: Revision) -> (Vec<G>, Lane) {
        self.groups.advance((self.tables)(model), revision)
    }

    /// See [`Groups::readers_of_difference`].
    pub(crate) fn readers_of_difference(&self, old: &M, new: &M) -> Vec<G> {
        self.groups
            .readers_of_difference((self.tables)(old), (self.tables)(new))
    }

    /// See [`Groups::update`].
    pub(crate) fn update(
        &self,
        model: &M,
        revision: Revision,
        group: &G,
        name: impl FnOnce() -> String,
    ) -> Result<Box<Assembly>, PartError> {
        self.groups
            .update((self.tables)(model), revision, group, name)
    }
}

impl<M, G> fmt::Debug for Tracking<M, G> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tracking").finish_non_exhaustive()
    }
}
