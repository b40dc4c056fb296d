//! The work that operators and the node's other streams leave for a stream.

use portolan_core::View;
use portolan_engine::internal::Session;

use crate::observe::{Commands, StreamInspection};

/// Passes the commands to the session of the stream with this number.
pub(super) fn obey(commands: Commands, session: &mut Session, view: &dyn View, stream: u64) {
    for arrival in &commands.arrivals {
        session.handle_arrival(arrival);
    }
    if commands.resend_nacked {
        session.resend_nacked();
    }
    if commands.end_delays {
        session.end_delays();
    }
    if !commands.inspections.is_empty() {
        let found = StreamInspection {
            stream,
            holdings: session.holdings(view),
            published: view.load().map(|newest| newest.snapshot().clone()),
        };
        // The source may not notify the stream of a publication that the inspection has loaded.
        session.handle_change();
        for inspection in commands.inspections {
            // The other side may not wait any more.
            let _ = inspection.send(found.clone());
        }
    }
}
