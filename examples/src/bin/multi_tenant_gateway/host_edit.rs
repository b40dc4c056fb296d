//! The edit of one host, which ends with the verdict of all proxies. A rejected edit is undone, because it would block other hosts.

use std::io;

use axum::http::StatusCode;
use portolan::tracked::PartState;

use crate::database::LockedTenant;
use crate::model::Host;
use crate::replicas::Replicas;

/// A conflict ends when the other handlers have undone their edits too, which can take several verdicts.
const VERDICTS_FOR_AN_UNDO: usize = 5;

pub(crate) struct HostEdit<'a> {
    /// With two edits of one host at a time, an undo could restore a rejected row.
    pub(crate) tenant: LockedTenant,
    pub(crate) name: &'a str,
    /// The key of the host's part.
    pub(crate) key: String,
    pub(crate) replicas: &'a Replicas,
}

impl HostEdit<'_> {
    /// Writes the host, or deletes it for `None`. Returns the response.
    pub(crate) async fn run(self, host: Option<Host>) -> io::Result<(StatusCode, String)> {
        let wanted = match host {
            Some(_) => PartState::Live,
            None => PartState::Unused,
        };
        self.tenant.write_host(self.name, host)?;
        let verdict = self.replicas.verdict(&self.key).await;
        let code = match verdict.state {
            state if state == wanted => {
                self.tenant.confirm_host(self.name)?;
                StatusCode::OK
            }
            PartState::Failed | PartState::Nacked => {
                let is_undone = self.undo().await?;
                if is_undone || !verdict.is_partly_applied {
                    StatusCode::UNPROCESSABLE_ENTITY
                } else {
                    StatusCode::GATEWAY_TIMEOUT
                }
            }
            PartState::Withheld if verdict.is_conflict => {
                self.undo().await?;
                StatusCode::CONFLICT
            }
            // The edit stays in the database, and can still become live.
            _ => StatusCode::GATEWAY_TIMEOUT,
        };
        Ok((code, format!("{verdict}\n")))
    }

    /// Restores the former row, and returns whether all proxies have it.
    async fn undo(&self) -> io::Result<bool> {
        self.tenant.restore_host(self.name)?;
        for _ in 0..VERDICTS_FOR_AN_UNDO {
            let verdict = self.replicas.verdict(&self.key).await;
            if !verdict.is_conflict {
                return Ok(matches!(verdict.state, PartState::Live | PartState::Unused));
            }
        }
        Ok(false)
    }
}
