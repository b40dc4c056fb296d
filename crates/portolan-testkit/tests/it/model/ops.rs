//! Events of a random history.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};

use crate::model::content::{Content, Quality, TYPES};

/// The same change for a range of names of a type.
#[derive(Clone, Debug)]
pub(crate) struct Edit {
    pub(crate) at: usize,
    pub(crate) from: usize,
    pub(crate) count: usize,
    pub(crate) content: Option<Content>,
}

/// Some names, and optionally `*`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Names {
    pub(crate) numbers: Vec<usize>,
    pub(crate) star: bool,
}

/// How a client handles responses without invalid resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Acceptance {
    All,
    /// It NACKs them and applies the resources with even numbers.
    Half,
    /// It NACKs them and applies nothing.
    Nothing,
}

impl Acceptance {
    pub(crate) fn applies(self, number: usize) -> bool {
        match self {
            Self::All => true,
            Self::Half => number.is_multiple_of(2),
            Self::Nothing => false,
        }
    }
}

/// A nonce that a correct client does not send.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Forged {
    Foreign,
    /// The nonce of a later response.
    Future,
    /// The nonce of any earlier response, of any type, answered or not.
    Old(u64),
}

#[derive(Clone, Debug)]
pub(crate) enum Op {
    /// `rebuild`: with a snapshot that shares no data with the previous one.
    Publish {
        edits: Vec<Edit>,
        rebuild: bool,
    },
    Clear,
    /// Changes a subscription: `names` are all names in SotW, or those that a delta request adds. `flag` means a
    /// request without a nonce in SotW, and one with an ACK or NACK in delta.
    Subscribe {
        at: usize,
        names: Names,
        unsub: Names,
        flag: bool,
    },
    /// Answers one of the responses without an answer.
    Answer {
        at: usize,
        which: usize,
    },
    Forge {
        at: usize,
        nonce: Forged,
        rejects: bool,
    },
    Repeat(usize),
    Acceptance(Acceptance),
    /// The session handles this many requests.
    Handle(usize),
    /// The session makes this many responses.
    Serve(usize),
    /// The client reads this many responses.
    Read(usize),
    /// Delivers all messages. `answers`: the client answers the responses.
    Exchange {
        answers: bool,
    },
    Advance(u64),
    /// Breaks one of the streams. `replica`: the client reconnects to the other server.
    Reconnect {
        stream: usize,
        replica: bool,
        claims: bool,
    },
    /// Delivers all messages and lets time pass until the server has nothing left to send.
    Settle {
        answers: bool,
    },
}

fn names(size: usize) -> BoxedStrategy<Names> {
    let star = prop::bool::weighted(0.3);
    let some: BoxedStrategy<Vec<usize>> = match size {
        0..10 => subsequence((0..size).collect::<Vec<_>>(), 0..=size).boxed(),
        _ => (0..size, 0..=size)
            .prop_map(move |(from, count)| (from..(from + count).min(size)).collect())
            .boxed(),
    };
    (some, star)
        .prop_map(|(numbers, star)| Names { numbers, star })
        .boxed()
}

fn edits(size: usize) -> impl Strategy<Value = Vec<Edit>> {
    let good = (1..4u32).prop_map(|revision| (revision, Quality::Good));
    let bad = (1..4u32).prop_map(|revision| (revision, Quality::Bad));
    let garbled = (1..4u32).prop_map(|revision| (revision, Quality::Garbled));
    let failed = (1..4u32).prop_map(|revision| (revision, Quality::Failed));
    let not_found = (1..4u32).prop_map(|revision| (revision, Quality::NotFound));
    let content = prop_oneof![10 => good, 2 => bad, 1 => garbled, 1 => failed, 1 => not_found];
    let content = content.prop_map(|(revision, quality)| Content { revision, quality });
    let content = prop::option::weighted(0.85, content);
    let most = if size < 10 { 1 } else { size };
    let edit = (0..TYPES, 0..size, 1..=most, content);
    let edit = edit.prop_map(move |(at, from, count, content)| Edit {
        at,
        from,
        count: count.min(size - from),
        // Virtual hosts do not use resource errors.
        content: content.filter(|c| at < TYPES - 1 || !c.quality.is_error()),
    });
    vec(edit, 0..6)
}

pub(crate) fn op(size: usize) -> impl Strategy<Value = Op> {
    let few = select(vec![1, 1, 2, 100]);
    let acceptance = select(vec![
        Acceptance::All,
        Acceptance::All,
        Acceptance::Half,
        Acceptance::Nothing,
    ]);
    let forged = prop_oneof![
        Just(Forged::Foreign),
        Just(Forged::Future),
        (0..20u64).prop_map(Forged::Old),
    ];
    let publish = (edits(size), prop::bool::weighted(0.1));
    let subscribe = (0..TYPES, names(size), names(size), any::<bool>());
    let reconnect = (0..TYPES, any::<bool>(), prop::bool::weighted(0.8));
    prop_oneof![
        8 => publish.prop_map(|(edits, rebuild)| Op::Publish { edits, rebuild }),
        1 => Just(Op::Clear),
        8 => subscribe.prop_map(|(at, names, unsub, flag)| Op::Subscribe { at, names, unsub, flag }),
        3 => (0..TYPES, 0..8usize).prop_map(|(at, which)| Op::Answer { at, which }),
        1 => (0..TYPES, forged, any::<bool>())
            .prop_map(|(at, nonce, rejects)| Op::Forge { at, nonce, rejects }),
        1 => (0..TYPES).prop_map(Op::Repeat),
        1 => acceptance.prop_map(Op::Acceptance),
        4 => few.clone().prop_map(Op::Handle),
        4 => few.clone().prop_map(Op::Serve),
        4 => few.prop_map(Op::Read),
        4 => any::<bool>().prop_map(|answers| Op::Exchange { answers }),
        2 => (1..7_000u64).prop_map(Op::Advance),
        1 => reconnect
            .prop_map(|(stream, replica, claims)| Op::Reconnect { stream, replica, claims }),
        1 => any::<bool>().prop_map(|answers| Op::Settle { answers }),
    ]
}
