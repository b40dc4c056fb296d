//! Composes and sends responses.

mod chunks;
mod compose;
mod delivery;
mod diff;
mod encoding;
mod find_invalid;
mod full_state;
mod lookups;
mod outcome;
mod partial;
mod payload;
mod record;
mod refresh;
mod renew_leases;
mod resend_endpoints;
mod resend_for_config_source;
mod resend_hosts;
mod resend_resumed;
mod resource_errors;
mod respell;
mod send;
mod send_nack_marks;
mod sotw_secrets;
mod split;
mod turn;
pub(crate) mod version;

use self::diff::Changes;
pub(crate) use self::encoding::Encoding;
use self::outcome::{Context, Outcome};
use self::payload::{Payload, reports_removals};
pub(crate) use self::turn::Turns;
