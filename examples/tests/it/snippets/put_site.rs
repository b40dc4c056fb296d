use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use portolan::build::SharedVirtualHost;
use portolan::prelude::*;
use portolan::tracked::{Part, PartState, Table, Tables};

const SITES: Table<String> = Table::new("sites");
const MIN_PROXIES: usize = 2;

#[derive(Clone)]
struct Api {
    publisher: Publisher<Tables, String>,
    site: Part<SharedVirtualHost>,
}

/// `PUT /sites/{host}`. An empty body deletes the site.
async fn put_site(
    State(api): State<Api>,
    Path(host): Path<String>,
    body: String,
) -> Result<(StatusCode, String), StatusCode> {
    let is_deletion = body.is_empty();
    let queued = api.publisher.queue_edit(Change::config(), |model| {
        if is_deletion {
            model.remove(SITES, &host);
        } else {
            model.insert(SITES, &host, body);
        }
    });
    queued.or(Err(StatusCode::SERVICE_UNAVAILABLE))?;
    let verdict = api.publisher.wait_for_part(api.site, &host, Duration::from_secs(10));
    let status = verdict.await.or(Err(StatusCode::SERVICE_UNAVAILABLE))?;
    let code = match status.state() {
        PartState::Live if !is_deletion && status.nodes >= MIN_PROXIES => StatusCode::OK,
        PartState::Unused if is_deletion => StatusCode::OK,
        PartState::Failed | PartState::Nacked => StatusCode::UNPROCESSABLE_ENTITY,
        // The edit stays in the model, and can still become live.
        _ => StatusCode::GATEWAY_TIMEOUT,
    };
    Ok((code, status.to_string()))
}
