use std::time::Duration;

use portolan_core::{FailureCode, ResourceFailure, ResourceTypes, TypeUrl};

use super::text::{Line, Word, word_of};
use crate::fixture::Fixture;

/// Words between braces that are no part of the body.
const ON_DEMAND: &str = "on-demand";
const BASE: &str = "base";
const TTL: &str = "ttl=";
const ALIAS: &str = "alias=";

/// A line of a script.
#[derive(Clone, Debug)]
pub(super) enum Step {
    /// `put`, `remove`, `label` and others: a change of the next publication.
    Edit(Edit),
    /// `publish`: publishes the changes so far, or an equal snapshot.
    Publish,
    /// `unpublish`: withdraws the publication.
    Unpublish,
    /// `>`: a request.
    Send(RequestSpec),
    /// `<`: expects a response, in this order.
    Receive(Expected),
    /// `maybe_empty CDS`: accepts no response, or an empty one of this type, which the client ACKs.
    MaybeEmpty(TypeUrl),
    /// `quiet`: expects no further response.
    Quiet,
    /// `wait 5s`.
    Wait(Duration),
    /// `hold` and `release`: the client stops reading, and resumes.
    Read(bool),
    /// `stream 2`: the lines below use this stream, which opens when it is first used.
    Stream(usize),
    /// `reconnect`: a new stream replaces the current one.
    Reconnect,
    /// `restart`: like `reconnect`, to a new server with equal resources.
    Restart,
    /// `! invalid_argument`: the server ended the stream because of the client.
    Ended(String),
    /// `* acked EDS n1`, `* nacked EDS n1 "text"`, `* stale EDS n0`: expects an event since the last check.
    Event(ExpectedEvent),
    /// `* no acked`: expects no further event of this kind.
    NoEvent(String),
}

#[derive(Clone, Debug)]
pub(super) enum Edit {
    Put(Vec<Fixture>),
    Remove(TypeUrl, Vec<String>),
    /// `pending`: names that are still being looked up.
    Pending(TypeUrl, Vec<String>),
    /// `fail`: errors in place of resources.
    Fail(TypeUrl, ResourceFailure, Vec<String>),
    Label(TypeUrl, String),
}

impl Edit {
    /// The types that it changes.
    pub(super) fn types(&self) -> Vec<TypeUrl> {
        match self {
            Self::Put(fixtures) => {
                let resources = fixtures.iter().cloned().map(Fixture::build);
                resources.map(|r| r.type_url().clone()).collect()
            }
            Self::Remove(type_url, _)
            | Self::Pending(type_url, _)
            | Self::Fail(type_url, ..)
            | Self::Label(type_url, _) => {
                vec![type_url.clone()]
            }
        }
    }
}

/// A request as written. The client's state supplies the parts that are left out.
#[derive(Clone, Debug, Default)]
pub(super) struct RequestSpec {
    pub(super) type_url: String,
    /// `ACK n1`, `NACK n1`
    pub(super) answers: Option<(AckOrNack, String)>,
    pub(super) names: Option<Vec<String>>,
    pub(super) subscribe: Vec<String>,
    pub(super) unsubscribe: Vec<String>,
    pub(super) initial_versions: Vec<Item>,
    pub(super) version: Option<Word>,
    pub(super) nonce: Option<Word>,
    /// Code and text.
    pub(super) error: Option<(i32, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AckOrNack {
    Ack,
    Nack,
}

/// A resource by name and revision, or with a literal version.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Item {
    pub(super) name: String,
    pub(super) revision: Word,
}

/// An expected response.
#[derive(Clone, Debug)]
pub(super) struct Expected {
    pub(super) type_url: TypeUrl,
    pub(super) version: Option<Word>,
    pub(super) nonce: String,
    pub(super) resources: Vec<String>,
    pub(super) removed: Vec<String>,
    pub(super) missing: Vec<String>,
    pub(super) heartbeats: Vec<String>,
    pub(super) errors: Vec<String>,
}

#[derive(Clone, Debug)]
pub(super) struct ExpectedEvent {
    pub(super) kind: String,
    pub(super) type_url: TypeUrl,
    pub(super) nonce: String,
    pub(super) code: Option<i32>,
    pub(super) message: Option<String>,
}

impl Step {
    pub(super) fn parse(line: &mut Line<'_>) -> Result<Self, String> {
        let step = match line.keyword()? {
            "put" => Self::Edit(Edit::Put(put(line)?)),
            "remove" => Self::Edit(Edit::Remove(type_url(line)?, line.rest()?)),
            "pending" => Self::Edit(Edit::Pending(type_url(line)?, line.rest()?)),
            "fail" => Self::Edit(Edit::Fail(type_url(line)?, failure(line)?, line.rest()?)),
            "label" => Self::Edit(Edit::Label(type_url(line)?, line.text()?)),
            "publish" => Self::Publish,
            "unpublish" => Self::Unpublish,
            ">" => Self::Send(RequestSpec::parse(line)?),
            "<" => Self::Receive(Expected::parse(line)?),
            "maybe_empty" => Self::MaybeEmpty(type_url(line)?),
            "quiet" => Self::Quiet,
            "wait" => Self::Wait(duration(&line.text()?)?),
            "hold" => Self::Read(false),
            "release" => Self::Read(true),
            "stream" => Self::Stream(number(&line.text()?)?),
            "reconnect" => Self::Reconnect,
            "restart" => Self::Restart,
            "!" => Self::Ended(line.text()?),
            "*" => match line.text()?.as_str() {
                "no" => Self::NoEvent(event_kind(line.text()?)?),
                kind => Self::Event(ExpectedEvent::parse(kind, line)?),
            },
            other => return Err(format!("no step begins with {other:?}")),
        };
        line.end()?;
        Ok(step)
    }
}

impl RequestSpec {
    fn parse(line: &mut Line<'_>) -> Result<Self, String> {
        let mut spec = Self::default();
        let mut first = line.text()?;
        let verdict = match first.as_str() {
            "ACK" => Some(AckOrNack::Ack),
            "NACK" => Some(AckOrNack::Nack),
            _ => None,
        };
        if let Some(verdict) = verdict {
            first = line.text()?;
            spec.answers = Some((verdict, line.text()?));
            if verdict == AckOrNack::Nack {
                spec.error = Some((13, "rejected".to_owned()));
            }
        }
        spec.type_url = match first.as_str() {
            "?" => String::new(),
            name => type_named(name).to_string(),
        };
        while let Some(key) = line.key() {
            match key {
                "" => spec.names = Some(line.list()?),
                "+" => spec.subscribe = line.list()?,
                "-" => spec.unsubscribe = line.list()?,
                "irv" => spec.initial_versions = line.words()?.iter().map(item).collect(),
                "v=" => spec.version = Some(line.word()?),
                "n=" => spec.nonce = Some(line.word()?),
                "err=" => spec.error = Some(error(line)?),
                other => return Err(format!("a request has no part {other:?}")),
            }
        }
        Ok(spec)
    }
}

impl Expected {
    pub(super) fn parse(line: &mut Line<'_>) -> Result<Self, String> {
        let type_url = type_url(line)?;
        let mut version = None;
        let mut nonce = line.word()?;
        if !line.at_key() && !line.is_over() {
            version = Some(std::mem::replace(&mut nonce, line.word()?));
        }
        let mut expected = Self {
            type_url,
            version,
            nonce: nonce.text,
            resources: Vec::new(),
            removed: Vec::new(),
            missing: Vec::new(),
            heartbeats: Vec::new(),
            errors: Vec::new(),
        };
        while let Some(key) = line.key() {
            let names = line.list()?;
            match key {
                "" => expected.resources = names,
                "-" => expected.removed = names,
                "?" => expected.missing = names,
                "~" => expected.heartbeats = names,
                "!" => expected.errors = names,
                other => return Err(format!("a response has no part {other:?}")),
            }
        }
        Ok(expected)
    }
}

impl ExpectedEvent {
    fn parse(kind: &str, line: &mut Line<'_>) -> Result<Self, String> {
        let mut event = Self {
            kind: event_kind(kind.to_owned())?,
            type_url: type_url(line)?,
            nonce: line.text()?,
            code: None,
            message: None,
        };
        if line.key() == Some("err=") {
            let (code, message) = error(line)?;
            (event.code, event.message) = (Some(code), Some(message));
        } else if !line.is_over() {
            event.message = Some(line.text()?);
        }
        Ok(event)
    }
}

/// `13:"text"`
fn error(line: &mut Line<'_>) -> Result<(i32, String), String> {
    Ok((number(&line.until(':')?)?, line.text()?))
}

/// The status codes of errors, as scripts write them.
pub(super) const CODES: [(&str, FailureCode); 5] = [
    ("unknown", FailureCode::Unknown),
    ("not_found", FailureCode::NotFound),
    ("permission_denied", FailureCode::PermissionDenied),
    ("internal", FailureCode::Internal),
    ("unavailable", FailureCode::Unavailable),
];

/// `not_found`, `not_found:text`
fn failure(line: &mut Line<'_>) -> Result<ResourceFailure, String> {
    let word = line.text()?;
    let (code, text) = word.split_once(':').unwrap_or((&word, ""));
    match CODES.iter().find(|(known, _)| *known == code) {
        Some((_, code)) => Ok(ResourceFailure::new(*code, text)),
        None => Err(format!("{code:?} is not a status code")),
    }
}

/// The kind of an event.
fn event_kind(kind: String) -> Result<String, String> {
    match kind.as_str() {
        "acked" | "nacked" | "stale" => Ok(kind),
        _ => Err(format!("there is no event {kind:?}")),
    }
}

/// A type by its common short name, or by its URL.
pub(super) fn type_named(name: &str) -> TypeUrl {
    let types = ResourceTypes::well_known();
    let found = types.iter().find(|known| known.short_name() == name);
    found.map_or_else(|| TypeUrl::from(name), |known| known.url().clone())
}

fn type_url(line: &mut Line<'_>) -> Result<TypeUrl, String> {
    Ok(type_named(&line.text()?))
}

fn put(line: &mut Line<'_>) -> Result<Vec<Fixture>, String> {
    let type_url = type_url(line)?;
    let mut fixtures = Vec::new();
    while !line.is_over() {
        let Item { name, revision } = item(&line.word()?);
        let (aliases, words) = without_aliases(line.braces()?);
        let (words, ttl) = without_ttl(words)?;
        let own = format!("name={name}");
        let fixture = match words {
            Some(words) => words.iter().fold(
                Fixture::new(type_url.clone(), name),
                |fixture, word| match word.as_str() {
                    ON_DEMAND => fixture.on_demand(true),
                    BASE => fixture.on_demand(false),
                    word => fixture.word(word),
                },
            ),
            None => Fixture::of(&type_url, name),
        };
        let fixture = match ttl {
            Some(ttl) => fixture.word(&own).ttl(ttl),
            None => fixture.word(&own),
        };
        let fixture = aliases.into_iter().fold(fixture, Fixture::alias);
        fixtures.push(match revision.text.as_str() {
            "" => fixture,
            revision => fixture.revision(number(revision)?),
        });
    }
    if fixtures.is_empty() {
        return Err("there is no resource to put".to_owned());
    }
    Ok(fixtures)
}

/// Splits the words of a body into aliases and others. `None` if no others are left: the resource has its default body.
fn without_aliases(words: Option<Vec<String>>) -> (Vec<String>, Option<Vec<String>>) {
    let Some(words) = words else {
        return (Vec::new(), None);
    };
    let is_alias = |word: &String| word.starts_with(ALIAS);
    let (aliases, words): (Vec<_>, Vec<_>) = words.into_iter().partition(is_alias);
    let only_aliases = words.is_empty() && !aliases.is_empty();
    let aliases = aliases.iter().map(|word| word[ALIAS.len()..].to_owned());
    (aliases.collect(), (!only_aliases).then_some(words))
}

/// Splits a TTL off the words of a body. `None` if no others are left: the resource has its default body.
fn without_ttl(
    words: Option<Vec<String>>,
) -> Result<(Option<Vec<String>>, Option<Duration>), String> {
    let Some(mut words) = words else {
        return Ok((None, None));
    };
    let at = words.iter().position(|word| word.starts_with(TTL));
    let Some(ttl) = at.map(|at| words.remove(at)) else {
        return Ok((Some(words), None));
    };
    let ttl = duration(&ttl[TTL.len()..])?;
    Ok(((!words.is_empty()).then_some(words), Some(ttl)))
}

/// `a`, `a@2`, `a@"some version"`
fn item(word: &Word) -> Item {
    let (name, revision) = word.text.split_once('@').unwrap_or((&word.text, ""));
    Item {
        name: name.to_owned(),
        revision: word_of(revision),
    }
}

fn duration(text: &str) -> Result<Duration, String> {
    let (digits, unit) = match text.strip_suffix("ms") {
        Some(digits) => (digits, 1),
        None => (text.trim_end_matches('s'), 1_000),
    };
    Ok(Duration::from_millis(number::<u64>(digits)? * unit))
}

fn number<N: std::str::FromStr>(text: &str) -> Result<N, String> {
    text.parse()
        .map_err(|_| format!("{text:?} is not a number"))
}
