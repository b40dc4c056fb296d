//! Repeats an operation on the next connection.

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use portolan_translator::BoxError;

use crate::Etcd;
use crate::failure::{Failure, Fault};
use crate::member::Member;

/// Only connections that a member has answered count, so this does not limit the number of stopped members.
const MAX_CONNECTIONS: usize = 3;

/// Runs an operation, and starts it again whenever its connection is retired. Returns the first answer.
///
/// The earlier runs continue, because their member may only be slow. So the operation must be safe to run twice, also at the same time.
pub(crate) async fn with_failover<T, F: Future<Output = Result<T, BoxError>>>(
    etcd: &Etcd,
    operation: impl Fn(Member) -> F,
) -> Result<T, Failure> {
    let mut runs = FuturesUnordered::new();
    let mut member = etcd.member().await?;
    for _ in 1..MAX_CONNECTIONS {
        let link = member.link.clone();
        runs.push(member.run(&operation));
        let reconnect = async {
            link.retired().await;
            etcd.member().await
        };
        let next = tokio::select! {
            biased;
            Some(answer) = first_answer(&mut runs) => return answer,
            next = reconnect => next,
        };
        member = match next {
            Ok(member) => member,
            // Each earlier run would try the denied password too.
            Err(failure) if failure.fault == Fault::Credentials => return Err(failure),
            Err(failure) => return first_answer(&mut runs).await.unwrap_or(Err(failure)),
        };
    }
    tokio::select! {
        biased;
        Some(answer) = first_answer(&mut runs) => answer,
        last = member.run(&operation) => last,
    }
}

/// The first result that another connection would not change. `None` if all runs have failed because of their connections.
async fn first_answer<T>(
    runs: &mut FuturesUnordered<impl Future<Output = Result<T, Failure>>>,
) -> Option<Result<T, Failure>> {
    loop {
        match runs.next().await? {
            Err(failure) if failure.fault.needs_new_connection() => {}
            answer => return Some(answer),
        }
    }
}
