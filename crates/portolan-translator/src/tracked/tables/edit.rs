use std::collections::BTreeSet;

use portolan_core::GroupKey;

use crate::tracked::Tables;
use crate::{BoxError, Change, Closed, PublishError, Publisher, Reports, Revision};

impl<G: GroupKey> Publisher<Tables, G> {
    /// Changes the newest model, and waits like [`publish`](Self::publish). The reports contain the groups that the edit affects.
    ///
    /// The first edit starts with empty tables and ends the wait of connected nodes, so it must add the complete model. Edits are
    /// atomic and run one at a time; `edit` must not block or call the publisher, and if it panics, the model stays as it was. A
    /// model from `publish` or [`follow`](Self::follow) replaces all tables, and with them earlier edits. Keep constant tables in the
    /// [settings](crate::tracked::Tracked::with_settings).
    ///
    /// # Errors
    /// Like [`publish`](Self::publish). A failed part is no error if its group has published everything else, because the edit
    /// may concern another object. See [`PublishReport::failed_parts`](crate::PublishReport::failed_parts) and
    /// [`part_status`](Self::part_status). The call does fail if a stale host without a name holds its shared change.
    /// Until that hold ends, so does each edit that changes nothing, because it may be a retry.
    pub async fn edit(
        &self,
        edit: impl FnOnce(&mut Tables),
    ) -> Result<Reports<G>, PublishError<G>> {
        let mut versions = None;
        let revision = self.queue_edit(Change::config().awaited(), |tables| {
            let before = tables.clone();
            edit(tables);
            versions = Some([before, tables.clone()]);
        })?;
        self.reports_of_edit(revision, versions).await
    }

    /// Like [`edit`](Self::edit), without waiting. Pass `Change::config()`, or a change that is [urgent](Change::urgent) or
    /// [allows a mass deletion](Change::allow_mass_deletion). The loop itself finds the affected groups and the debounce.
    ///
    /// # Errors
    /// Returns [`Closed`] if the loop has ended.
    pub fn queue_edit(
        &self,
        change: Change<G>,
        edit: impl FnOnce(&mut Tables),
    ) -> Result<Revision, Closed> {
        let _writing = self.lock_model();
        let mut tables = self.tables().unwrap_or_default();
        edit(&mut tables);
        self.replace_model(tables.into(), change, None)
    }

    /// Like [`edit`](Self::edit), for a function that can fail, for example while it parses its second object.
    ///
    /// # Errors
    /// Returns [`PublishError::EditFailed`] with the error of the function. The model then has none of its writes, and a first edit
    /// has not ended the wait of the nodes. Otherwise like [`edit`](Self::edit).
    pub async fn try_edit(
        &self,
        edit: impl FnOnce(&mut Tables) -> Result<(), BoxError>,
    ) -> Result<Reports<G>, PublishError<G>> {
        let mut versions = None;
        let revision = self.try_queue_edit(Change::config().awaited(), |tables| {
            let before = tables.clone();
            edit(tables)?;
            versions = Some([before, tables.clone()]);
            Ok(())
        })?;
        self.reports_of_edit(revision, versions).await
    }

    /// `versions` has the model before and after the edit.
    async fn reports_of_edit(
        &self,
        revision: Revision,
        versions: Option<[Tables; 2]>,
    ) -> Result<Reports<G>, PublishError<G>> {
        let reports = self.flush().await?;
        // An edit without effect may be the retry of one whose change is held. It must not report that change as published.
        let may_be_retry = reports.iter().any(|(_, report)| report.held_edit.is_some())
            && versions.is_some_and(|[before, after]| after.edits_since(&before).is_empty());
        let since = if may_be_retry {
            Revision::NONE
        } else {
            revision
        };
        reports.for_call(since, &BTreeSet::new()).into_result()
    }

    /// Like [`queue_edit`](Self::queue_edit), for a function that can fail.
    ///
    /// # Errors
    /// Returns [`PublishError::EditFailed`] like [`try_edit`](Self::try_edit), and [`PublishError::Closed`] if the loop has ended.
    pub fn try_queue_edit(
        &self,
        change: Change<G>,
        edit: impl FnOnce(&mut Tables) -> Result<(), BoxError>,
    ) -> Result<Revision, PublishError<G>> {
        let _writing = self.lock_model();
        let mut tables = self.tables().unwrap_or_default();
        edit(&mut tables).map_err(|error| PublishError::EditFailed(error.into()))?;
        Ok(self.replace_model(tables.into(), change, None)?)
    }

    /// The newest model, which the loop may not have translated yet. `None` before the first one.
    #[must_use]
    pub fn tables(&self) -> Option<Tables> {
        self.inbox.borrow().model.as_deref().cloned()
    }
}
