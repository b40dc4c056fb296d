//! The warnings of a group that do not follow from its decisions.

use std::time::{Duration, SystemTime};

use crate::configuration::ConfigId;
use crate::group::state::streams::Streams;
use crate::settings::Settings;

/// The time in which the first nodes of a group connect.
const GATHERING: Duration = Duration::from_secs(2);

/// A text for operators, and the time since when such a text applies.
pub(crate) type Notice = Option<(String, SystemTime)>;

#[derive(Debug, Default)]
pub(crate) struct Notices {
    /// The served configuration needs a secret that this replica lacks.
    pub(crate) missing_secret: Notice,
    /// The served configuration does not receive the new authorities of the model.
    pub(crate) waiting_trust: Notice,
    /// The text of `waiting_trust`, until the driver has logged its start.
    pub(crate) unlogged_trust: Option<String>,
    /// Another group key has the same name.
    pub(crate) name_clash: Notice,
    pub(crate) too_small: TooSmall,
    /// The last model that was compared with the record after its proposal, so that each late model causes only one warning.
    pub(crate) compared_model: Option<ConfigId>,
}

/// The warning that the group has too few nodes for its settings. Each group is small while its nodes connect, so the warning only
/// counts after [`GATHERING`].
#[derive(Debug, Default)]
pub(crate) struct TooSmall {
    notice: Notice,
    is_confirmed: bool,
}

impl TooSmall {
    /// Returns the text once, when the warning is confirmed.
    pub(crate) fn update(
        &mut self,
        streams: &Streams,
        settings: &Settings,
        now: Duration,
    ) -> Option<&str> {
        let time = settings.clock.time_at(now);
        let text = describe_too_small(streams, settings);
        update_notice(&mut self.notice, text, time);
        let Some((text, since)) = &self.notice else {
            self.is_confirmed = false;
            return None;
        };
        let was_confirmed = self.is_confirmed;
        self.is_confirmed = *since + GATHERING <= time;
        (self.is_confirmed && !was_confirmed).then_some(text)
    }

    pub(crate) fn is_set(&self) -> bool {
        self.notice.is_some()
    }

    pub(crate) fn is_unconfirmed(&self) -> bool {
        self.is_set() && !self.is_confirmed
    }

    pub(crate) fn confirmed(&self) -> Notice {
        if self.is_confirmed {
            self.notice.clone()
        } else {
            None
        }
    }
}

/// Describes the settings that cannot work with the nodes of this replica.
pub(crate) fn describe_too_small(streams: &Streams, settings: &Settings) -> Option<String> {
    let quorum = settings.quorum;
    let has_plan = settings.plan.is_some();
    // A rollout needs a canary and another node.
    let needed = quorum.max(if has_plan { 2 } else { 1 });
    let voters = streams.count_voters_up_to(needed);
    if voters == 0 || voters >= needed || !settings.counts_nodes() {
        return None;
    }
    let mut effects = Vec::new();
    if has_plan && voters == 1 {
        effects.push("the first step of a rollout reaches the whole group".to_owned());
    }
    if voters < quorum {
        effects.push(format!("NACKs cannot reach the quorum of {quorum}"));
    }
    let effects = effects.join(", and ");
    let nodes = match voters {
        1 => "1 node".to_owned(),
        count => format!("{count} nodes"),
    };
    let unless = if settings.is_shared {
        ", unless other replicas have more nodes"
    } else {
        ""
    };
    Some(format!(
        "the group is too small: with {nodes}, {effects}{unless}"
    ))
}

/// Replaces the text of a notice, and keeps its start. Returns the text if the notice is new.
pub(crate) fn update_notice(
    notice: &mut Notice,
    text: Option<String>,
    now: SystemTime,
) -> Option<String> {
    let previous = notice.take();
    let text = text?;
    if let Some((_, since)) = previous {
        *notice = Some((text, since));
        return None;
    }
    *notice = Some((text.clone(), now));
    Some(text)
}
