//! Valid inputs, made from recorded traces of real clients and from typical resources.

mod trace;
mod written;

use std::sync::OnceLock;

use portolan_engine::Variant;

use self::trace::{Event, Trace};
use self::written::{identifiers, located};
pub(crate) use self::written::{names, nodes, references, resources};
use crate::session::{flag, op};
use crate::wire::op as wire_op;

/// All traces, read once.
fn traces() -> &'static [Trace] {
    static TRACES: OnceLock<Vec<Trace>> = OnceLock::new();
    TRACES.get_or_init(Trace::read_all)
}

pub(crate) fn sotw_requests() -> Vec<Vec<u8>> {
    requests(Variant::Sotw)
}

pub(crate) fn delta_requests() -> Vec<Vec<u8>> {
    requests(Variant::Delta)
}

/// Each request of any client, without duplicates.
fn requests(variant: Variant) -> Vec<Vec<u8>> {
    let traces = traces().iter().filter(|trace| trace.variant == variant);
    let events = traces.flat_map(|trace| &trace.events);
    let messages = events.filter_map(Event::message);
    let messages = messages.filter(|message| !message.is_empty());
    let mut messages: Vec<_> = messages.chain([located(variant)]).collect();
    messages.sort();
    messages.dedup();
    messages
}

/// The requests of each stream, with publications between them.
pub(crate) fn streams() -> Vec<Vec<u8>> {
    traces().iter().map(stream).collect()
}

fn stream(trace: &Trace) -> Vec<u8> {
    let mut out = vec![u8::from(trace.variant == Variant::Delta)];
    for (at, event) in trace.events.iter().enumerate() {
        match (event.message(), event) {
            (Some(message), _) => {
                let len = u16::try_from(message.len()).expect("requests in traces are short");
                out.push(0);
                out.extend(len.to_be_bytes());
                out.extend(message);
            }
            (None, Event::Published { .. }) => out.extend([wire_op::PUBLISH, 3, at as u8]),
            _ => {}
        }
        out.push(wire_op::LISTEN);
    }
    out
}

/// The events of each stream, as operations on the session and its source, and some operations that no trace has.
pub(crate) fn sessions() -> Vec<Vec<u8>> {
    let traces = (0..).zip(traces());
    let traces = traces.map(|(at, trace)| session(trace, at));
    traces.chain(identifiers()).collect()
}

fn session(trace: &Trace, source: u8) -> Vec<u8> {
    let delta = match trace.variant {
        Variant::Sotw => 0,
        _ => flag::DELTA,
    };
    let mut out = vec![delta | flag::SILENT, source];
    for event in &trace.events {
        event.session_op(trace, &mut out);
        out.push(op::DRIVE);
    }
    out
}
