//! Shows the clients that the server refuses their secrets among the problems of the publish loop.

use portolan_server::XdsServer;
use portolan_translator::{Problem, PublishStatus};

pub(crate) fn show_refused_secrets(xds: &XdsServer, status: &PublishStatus) {
    let refused = xds.refused_secrets();
    status.show_server_problems(move || {
        let mut problems = Vec::new();
        for refused in refused.groups() {
            let group = refused.group.unwrap_or_default();
            let problem = Problem::of_refused_secrets(
                &group,
                refused.nodes,
                &refused.reason,
                refused.since,
                refused.age,
            );
            problems.push(problem);
        }
        problems
    });
}
