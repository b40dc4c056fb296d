use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use portolan::tracked::{Fleet, PartState, Verdict};

const DEADLINE: Duration = Duration::from_secs(10);

type Reply = Result<(StatusCode, String), StatusCode>;

struct Api {
    database: Database,
    /// All replicas, including this one.
    replicas: Vec<Replica>,
    /// For example `Fleet::at_least(2)`.
    fleet: Fleet,
}

/// `PUT /sites/{host}`. An empty body deletes the site.
async fn put_site(State(api): State<Arc<Api>>, Path(host): Path<String>, body: String) -> Reply {
    // The task completes an undo even if the client disconnects.
    let edit = tokio::spawn(async move { edit_site(&api, &host, &body).await });
    edit.await.or(Err(StatusCode::INTERNAL_SERVER_ERROR))?
}

async fn edit_site(api: &Api, host: &str, body: &str) -> Reply {
    let row = (!body.is_empty()).then_some(body);
    // With two edits of one row at a time, an undo could restore a rejected one.
    let _lock = api.database.lock(host).await?;
    api.database.write(host, row).await?;
    let verdict = ask_replicas(api, host).await;
    let code = match verdict.state {
        PartState::Live if row.is_some() => confirm(api, host).await?,
        PartState::Unused if row.is_none() => confirm(api, host).await?,
        PartState::Failed | PartState::Nacked => {
            let is_undone = undo(api, host).await?;
            if is_undone || !verdict.is_partly_applied {
                StatusCode::UNPROCESSABLE_ENTITY
            } else {
                StatusCode::GATEWAY_TIMEOUT
            }
        }
        PartState::Withheld if verdict.is_conflict => {
            undo(api, host).await?;
            StatusCode::CONFLICT
        }
        // The edit stays in the database, and can still become live.
        _ => StatusCode::GATEWAY_TIMEOUT,
    };
    Ok((code, verdict.to_string()))
}

async fn confirm(api: &Api, host: &str) -> Result<StatusCode, StatusCode> {
    api.database.forget_fallback(host).await?;
    Ok(StatusCode::OK)
}

/// Restores the former row, and returns whether all proxies have it.
async fn undo(api: &Api, host: &str) -> Result<bool, StatusCode> {
    api.database.restore_fallback(host).await?;
    // A conflict ends when the other handlers have undone their edits too.
    for _ in 0..5 {
        let verdict = ask_replicas(api, host).await;
        if !verdict.is_conflict {
            return Ok(matches!(verdict.state, PartState::Live | PartState::Unused));
        }
    }
    Ok(false)
}

async fn ask_replicas(api: &Api, host: &str) -> Verdict {
    let (fleet, replicas) = (&api.fleet, &api.replicas);
    fleet.verdict(host, replicas, DEADLINE, Replica::ask).await
}
