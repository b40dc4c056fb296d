use std::time::Duration;

use portolan::prelude::*;
use tokio::time::sleep;

/// As `signal`, pass `shutdown_signal()`, which waits for SIGTERM or Ctrl-C.
async fn serve<M>(
    plane: &ControlPlane<M, String>,
    incoming: Incoming,
    signal: impl Future,
) -> Result<(), BoxError> {
    let stop = async {
        signal.await;
        // Health checks and load balancers need time to notice.
        plane.xds().set_ready(false);
        sleep(Duration::from_secs(2)).await;
        // Open streams still receive updates. A slow proxy delays the stop by at most 5 s.
        let scope = WaitScope::all()
            .without_delayed_removals()
            .with_min_nodes(0);
        let _ = plane.publisher().wait(scope, Duration::from_secs(5)).await;
    };
    let server = plane.serve(incoming).with_service(plane.xds().health());
    server.with_grace(Duration::from_secs(1)).until(stop).await?;
    Ok(())
}
