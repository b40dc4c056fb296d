use serde::{Deserialize, Serialize};

use crate::fleet::order::Order;

const OF_FLEET: &str = "all groups were rolled back to";

/// The reason of a rollback. The stores only have its text, whose start marks a rollback of the fleet: an earlier release would drop a
/// further field when it writes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub(crate) struct Reason {
    text: String,
    is_of_fleet: bool,
}

impl Reason {
    pub(crate) fn of_group(text: String) -> Self {
        debug_assert!(!text.starts_with(OF_FLEET));
        Self {
            text,
            is_of_fleet: false,
        }
    }

    pub(crate) fn of_fleet(order: &Order) -> Self {
        let mut text = format!("{OF_FLEET} {}", order.revision());
        text.extend(
            order
                .requester
                .iter()
                .flat_map(|it| ["; requested by ", it]),
        );
        Self {
            text,
            is_of_fleet: true,
        }
    }

    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    /// Whether the rollback ends with that of the fleet.
    pub(crate) fn is_of_fleet(&self) -> bool {
        self.is_of_fleet
    }
}

impl From<String> for Reason {
    fn from(text: String) -> Self {
        Self {
            is_of_fleet: text.starts_with(OF_FLEET),
            text,
        }
    }
}

impl From<Reason> for String {
    fn from(reason: Reason) -> Self {
        reason.text
    }
}
