//! A `Fetch` call with one request and one response.

use portolan_core::{Node, Settlement, View};
use portolan_engine::{Event, Fetch, Request, Response, SotwRequest};
use tokio::time::Instant;

use super::events::notify_inferred;
use super::opening::Opened;
use super::signal::Flag;
use super::{OpenStream, reached};
use crate::unapplied::ATTEMPTS;
use crate::wire::frame;
use crate::{CloseReason, RequestInfo, ResponseInfo};

/// Answers the first request. Further ones are not read.
pub(super) async fn fetch(stream: &mut OpenStream, opened: Opened) -> CloseReason {
    match answer(stream, opened).await {
        Ok(()) => CloseReason::Fetched,
        Err(reason) => reason,
    }
}

async fn answer(stream: &mut OpenStream, opened: Opened) -> Result<(), CloseReason> {
    let Opened {
        call,
        mut view,
        node,
        first,
        ..
    } = opened;
    let info = RequestInfo::of(&call.scope, &first);
    stream.observe(|callbacks, stream| callbacks.request(stream, &info));
    let Request::Sotw(request) = &first.request else {
        // The decoder only returns requests of the method's variant.
        return Err(CloseReason::Panicked);
    };
    let features = stream.server.config.features.node(&node);
    let fetch = Fetch::new(request, &call.scope, &stream.server.session)?.with_features(features);
    view.requested(info.type_url, first.request.has_versions());
    // Subscribe before loading, so that a change wakes the call, and names are looked up.
    view.subscription_changed(&fetch.subscription());
    let response = newest(stream, view, &fetch).await?;
    let framed = frame(&response, &stream.server.config.control_plane)?;
    let info = ResponseInfo {
        response: &response,
        len: framed.len,
    };
    stream.outlet.send(framed);
    stream.observe(|callbacks, stream| callbacks.response(stream, &info));
    // Other callers, such as scripts, need not repeat the version that they received.
    if node.user_agent_name() == "envoy" {
        infer_nack(stream, &node, request, &response);
    }
    Ok(())
}

fn infer_nack(stream: &OpenStream, node: &Node, request: &SotwRequest, response: &Response) {
    let host = stream.info.peer().address().map(|address| address.ip());
    let subscription = (host, node.id(), response.type_url.as_str(), &request.names);
    if stream
        .server
        .unapplied
        .count(subscription, &request.version, response.version.as_str())
    {
        let event = Event::Nacked {
            type_url: response.type_url.clone(),
            nonce: response.nonce,
            version: response.version.clone(),
            generation: response.generation,
            code: tonic::Code::Unknown.into(),
            message: format!(
                "the client has not applied this version after {ATTEMPTS} responses; its log has the reason"
            ),
            stale: false,
        };
        notify_inferred(stream, &event);
    }
}

/// Returns the newest response. If there is none, if names are still being looked up, or if the client already has the
/// current version, waits briefly for a change. The client has a timeout of its own, so the call returns the current
/// resources afterwards, even if they have not changed.
async fn newest(
    stream: &mut OpenStream,
    mut view: Box<dyn View>,
    fetch: &Fetch,
) -> Result<Response, CloseReason> {
    let deadline = Instant::now().checked_add(stream.server.config.fetch_hold);
    loop {
        // Reset the flag before loading, so that a change in between is not missed.
        stream.signal.take(Flag::Changed);
        let published = view.load();
        let waits = published.as_ref().is_some_and(|p| fetch.waits(p));
        let answer = published.and_then(|published| fetch.answer(&published));
        let due = deadline.is_some_and(|deadline| deadline <= Instant::now());
        if let Some(held) = answer.as_ref().filter(|answer| fetch.has(answer)) {
            // The version in the request is the client's ACK.
            view.settled(Settlement::new(held.generation, false));
        }
        match answer {
            Some(answer) if due || !(waits || fetch.has(&answer)) => return Ok(answer),
            None if due => return Err(CloseReason::NothingPublished),
            _ => {}
        }
        let OpenStream { signal, drain, .. } = &mut *stream;
        tokio::select! {
            biased;
            () = signal.raised() => {}
            () = drain.due() => return Err(CloseReason::Drained { answered: false }),
            () = reached(deadline) => {}
        }
        if stream.signal.is_up(Flag::Disconnected) {
            return Err(CloseReason::Disconnected);
        }
    }
}
