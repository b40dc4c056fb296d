use std::collections::BTreeSet;
use std::sync::Arc;

use portolan_core::GroupKey;

use crate::debounce::Lane;
use crate::translator::AnyDetail;

/// Describes an update of the model: how urgent it is, which groups it affects, and its details for an
/// [`IncrementalTranslator`](crate::IncrementalTranslator).
///
/// A narrower change costs less to translate:
///
/// | change | the loop translates |
/// |---|---|
/// | [`config()`](Self::config) | all resources of every group |
/// | [`endpoints()`](Self::endpoints) | only endpoints, if there is a translator for them |
/// | [`with_detail(..)`](Self::with_detail) | only the detail, if the translator is incremental |
/// | [`in_groups(..)`](Self::in_groups) | the same, but only for these groups |
///
/// The loop does not verify the description: groups and resources that it omits keep their published state.
///
/// ```
/// use portolan_translator::Change;
///
/// let scaled = Change::<String>::endpoints().in_groups(["edge".to_owned()]);
/// let decommissioned = Change::<String>::config().allow_mass_deletion();
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct Change<G> {
    pub(crate) lane: Lane,
    pub(crate) groups: Option<BTreeSet<G>>,
    pub(crate) detail: Option<Arc<AnyDetail>>,
    pub(crate) mass_deletion: bool,
    pub(crate) urgent: bool,
    /// Whether the caller is blocked until the change is published.
    pub(crate) awaited: bool,
}

impl<G: GroupKey> Change<G> {
    /// Any resource of any group may have changed.
    pub const fn config() -> Self {
        Self::in_lane(Lane::Config)
    }

    /// Only endpoints changed since the previous model. The change has [a shorter debounce](crate::DebounceConfig), and
    /// the loop translates all waiting changes together with it.
    ///
    /// If the loop has [a translator for endpoints](crate::PublishLoopBuilder::with_endpoint_translator) and no other
    /// change is waiting for a group, it translates only the group's endpoints. Otherwise it translates all resources.
    pub const fn endpoints() -> Self {
        Self::in_lane(Lane::Endpoints)
    }

    const fn in_lane(lane: Lane) -> Self {
        Self {
            lane,
            groups: None,
            detail: None,
            mass_deletion: false,
            urgent: false,
            awaited: false,
        }
    }

    pub(crate) const fn awaited(mut self) -> Self {
        self.awaited = true;
        self
    }

    /// Limits the change to these groups. Default: all groups.
    ///
    /// The loop ignores groups that it does not know. They get the newest model when their first node connects.
    /// [`publish_with`](crate::Publisher::publish_with) then neither waits for unaffected groups nor returns their errors.
    pub fn in_groups(mut self, groups: impl IntoIterator<Item = G>) -> Self {
        self.groups.get_or_insert_default().extend(groups);
        self
    }

    /// Sets the detail for an [`IncrementalTranslator`](crate::IncrementalTranslator). Default: no detail, so the loop
    /// translates all resources.
    ///
    /// The detail must have the translator's [`Detail`](crate::IncrementalTranslator::Detail) type. After a detail of
    /// another type, such as a `&str` instead of a `String`, the loop logs a warning and translates all resources.
    pub fn with_detail(mut self, detail: impl Send + Sync + 'static) -> Self {
        self.detail = Some(Arc::new(detail));
        self
    }

    /// Allows the change to delete most of a group's resources. The loop skips the
    /// [mass deletion guard](crate::MassDeletionGuard), but not the other gates.
    ///
    /// For each affected group the permission lasts until the loop has published the change, even if a newer model
    /// replaces this one or if a translation fails.
    pub const fn allow_mass_deletion(mut self) -> Self {
        self.mass_deletion = true;
        self
    }

    /// Marks the change as [urgent](portolan_core::Snapshot::urgent), for example because it blocks an attack. The loop
    /// skips the debounce, and the server ends the delays of safe transitions, although requests can then fail. The
    /// gates still apply.
    ///
    /// For each affected group the mark lasts until the loop has published the change, even if a newer model replaces
    /// this one or if a translation fails. The loop publishes the snapshot even if its content is unchanged.
    pub const fn urgent(mut self) -> Self {
        self.urgent = true;
        self
    }
}

impl<G: GroupKey> Default for Change<G> {
    fn default() -> Self {
        Self::config()
    }
}
