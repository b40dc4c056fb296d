use std::time::Duration;

use portolan::StreamError;
use portolan::prelude::*;
use tokio::time::sleep;

/// Runs until it is dropped. Build the server with `with_ready(false)`, so it starts as a standby.
async fn follow_election(xds: &XdsServer, is_leader: impl Fn() -> bool) {
    loop {
        let leads = is_leader();
        xds.set_ready(leads);
        if !leads {
            // `close_streams` can miss a stream that is just opening, so the loop repeats it.
            xds.close_streams(&StreamError::unavailable("not the leader"), |_| true);
        }
        sleep(Duration::from_millis(200)).await;
    }
}
