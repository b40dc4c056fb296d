//! Publishes a deletion that the guard denied.

use std::sync::Arc;

use portolan_core::GroupKey;

use crate::{Closed, DeletionId, PublishReport, Publisher};

/// The reason why [`Publisher::confirm_deletion`] published nothing.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfirmError {
    /// The loop has ended.
    #[error(transparent)]
    Closed(#[from] Closed),
    /// The caller named a group that the loop has not translated.
    #[error(
        "the group has no translation: it has no nodes and is not registered, or there is no model yet"
    )]
    UnknownGroup,
    /// The guard did not deny the last translation of the group, which has this report.
    #[error("no deletion waits for a confirmation; the last result of the group is: {}", _0.outcome)]
    NothingDenied(Arc<PublishReport>),
    /// The newest model deletes other resources than the caller confirmed. The report describes them.
    #[error("the newest model has another deletion than the confirmed one: {}", _0.outcome)]
    OtherDeletion(Arc<PublishReport>),
    /// The translator failed, or another gate denied the snapshot. The confirmation has expired.
    #[error("not published in spite of the confirmation: {}", _0.outcome)]
    NotPublished(Arc<PublishReport>),
}

impl<M, G: GroupKey> Publisher<M, G> {
    /// Publishes the model that the [guard](crate::MassDeletionGuard) denied for a group, and waits for that group's result.
    ///
    /// The call needs no model, so it also works with [`follow`](Self::follow) and after a restart with a store. It
    /// confirms only the deletion in the group's [last report](Self::last_report), and only once. The other gates still
    /// apply. Each replica has its own guard, so confirm the deletion on each of them.
    ///
    /// ```no_run
    /// # use portolan_translator::Publisher;
    /// # async fn confirm(publisher: &Publisher<Vec<String>, String>) {
    /// if let Err(reason) = publisher.confirm_deletion(&"edge".to_owned()).await {
    ///     eprintln!("{reason}");
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns the reason if the call published nothing.
    pub async fn confirm_deletion(&self, group: &G) -> Result<(), ConfirmError> {
        let (denied, _) = self.denied_deletion(group)?;
        self.confirm_deletion_with_id(group, denied).await
    }

    /// Like [`confirm_deletion`](Self::confirm_deletion), but only for the deletion with this
    /// [id](PublishReport::deletion). Use it if a person decides, because the model can change while they read the
    /// report.
    ///
    /// # Errors
    /// Returns the reason if the call published nothing.
    pub async fn confirm_deletion_with_id(
        &self,
        group: &G,
        id: DeletionId,
    ) -> Result<(), ConfirmError> {
        let (denied, report) = self.denied_deletion(group)?;
        if denied != id {
            return Err(ConfirmError::OtherDeletion(report));
        }
        let report = self.repeat_confirmed(group, id).await?;
        let report = report.ok_or(ConfirmError::UnknownGroup)?;
        if report.is_current() {
            return Ok(());
        }
        Err(match report.deletion {
            Some(denied) if denied != id => ConfirmError::OtherDeletion(report),
            _ => ConfirmError::NotPublished(report),
        })
    }

    fn denied_deletion(&self, group: &G) -> Result<(DeletionId, Arc<PublishReport>), ConfirmError> {
        let report = self.last_report(group).ok_or(ConfirmError::UnknownGroup)?;
        match report.deletion {
            Some(id) => Ok((id, report)),
            None => Err(ConfirmError::NothingDenied(report)),
        }
    }
}
