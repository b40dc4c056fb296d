use std::fmt::Debug;
use std::sync::Arc;

use super::FinalNack;
use crate::delivery::IdleProgress;
use crate::{
    Publication, ReportedVersions, ResourceSet, SubscriptionChange, TurnEnd, TypeUrl, View,
};

/// A view that wraps other views. It has the methods of [`View`], which documents them, but no defaults.
///
/// The defaults suit a view that owns its data. In a wrapper, a default would silently drop the call, so that a wait might never
/// see an ACK. Wrappers therefore implement this trait instead, and must decide about each method.
///
/// ```compile_fail,E0046
/// use portolan_core::{Publication, View};
///
/// #[derive(Debug)]
/// struct Forgetful(Box<dyn View>);
///
/// impl portolan_core::internal::ViewWrapper for Forgetful {
///     fn load(&self) -> Option<Publication> {
///         self.0.load()
///     }
/// }
/// ```
pub trait ViewWrapper: Debug + Send {
    // Questions to the source.
    fn load(&self) -> Option<Publication>;
    fn history(&self, type_url: &TypeUrl) -> Vec<ResourceSet>;
    fn group(&self) -> Option<Arc<str>>;
    fn looks_up(&self, type_url: &TypeUrl) -> bool;
    fn awaits_first_publication(&self) -> bool;
    fn recognizes_snapshots(&self) -> bool;

    // Events of the stream, in the order in which a request causes them.
    fn request_received(&mut self, type_url: &str, versions: ReportedVersions<'_>);
    fn subscription_changed(&mut self, change: &SubscriptionChange<'_>);
    fn turn_ended(&self, turn: &TurnEnd<'_>);
    fn nacked_before_close(&self, nacks: &[FinalNack]);

    // Selective waking.
    fn wake_selectively(&mut self) -> Option<Arc<dyn IdleProgress>>;
    fn take_skipped(&self) -> Option<Publication>;

    // Restarts.
    fn take_handover(&mut self) -> bool;
    fn hand_over(&mut self, is_settled: bool);
}

#[doc(hidden)]
#[diagnostic::do_not_recommend]
#[deny(
    clippy::missing_trait_methods,
    reason = "each method of `View` must be in `ViewWrapper` too"
)]
impl<W: ViewWrapper> View for W {
    fn load(&self) -> Option<Publication> {
        ViewWrapper::load(self)
    }

    fn history(&self, type_url: &TypeUrl) -> Vec<ResourceSet> {
        ViewWrapper::history(self, type_url)
    }

    fn group(&self) -> Option<Arc<str>> {
        ViewWrapper::group(self)
    }

    fn looks_up(&self, type_url: &TypeUrl) -> bool {
        ViewWrapper::looks_up(self, type_url)
    }

    fn awaits_first_publication(&self) -> bool {
        ViewWrapper::awaits_first_publication(self)
    }

    fn recognizes_snapshots(&self) -> bool {
        ViewWrapper::recognizes_snapshots(self)
    }

    fn request_received(&mut self, type_url: &str, versions: ReportedVersions<'_>) {
        ViewWrapper::request_received(self, type_url, versions);
    }

    fn subscription_changed(&mut self, change: &SubscriptionChange<'_>) {
        ViewWrapper::subscription_changed(self, change);
    }

    fn turn_ended(&self, turn: &TurnEnd<'_>) {
        ViewWrapper::turn_ended(self, turn);
    }

    fn nacked_before_close(&self, nacks: &[FinalNack]) {
        ViewWrapper::nacked_before_close(self, nacks);
    }

    fn wake_selectively(&mut self) -> Option<Arc<dyn IdleProgress>> {
        ViewWrapper::wake_selectively(self)
    }

    fn take_skipped(&self) -> Option<Publication> {
        ViewWrapper::take_skipped(self)
    }

    fn take_handover(&mut self) -> bool {
        ViewWrapper::take_handover(self)
    }

    fn hand_over(&mut self, is_settled: bool) {
        ViewWrapper::hand_over(self, is_settled);
    }
}
