use std::collections::BTreeMap;

use bytes::Bytes;
use portolan_core::{Name, Resource, TypeUrl};
use portolan_engine::internal::{DeltaRequest, Request, SotwRequest};
use portolan_engine::{ErrorDetail, Variant};

use super::server::{ReceivedResource, ReceivedResponse};
use super::step::{AckOrNack, Expected, ExpectedEvent, Item, RequestSpec};
use super::text::Word;
use crate::fixture::Body;

/// Marks the version of a complete response. The content is the same as without the mark.
const MARK: char = '*';

/// The versions to which scripts refer.
#[derive(Debug, Default)]
pub(super) struct Versions {
    /// Published resources, by type, name and revision.
    resources: BTreeMap<(TypeUrl, String, String), Resource>,
    /// The version behind a label such as `v1` of a type: without the mark, and as it was last received.
    named: BTreeMap<(TypeUrl, String), (String, String)>,
}

impl Versions {
    pub(super) fn record(&mut self, resource: &Resource) {
        let key = key(resource.type_url(), resource.name(), &resource.body());
        self.resources.insert(key, resource.clone());
    }

    /// Checks the version of a response against the expected one: a literal, or a label, which stands for one version
    /// only.
    pub(super) fn check(
        &mut self,
        expected: &Expected,
        response: &ReceivedResponse,
    ) -> Result<(), String> {
        if response.version.is_empty() {
            return Err("a response has no version".to_owned());
        }
        for resource in &response.resources {
            self.check_resource(&response.type_url, resource)?;
        }
        let Some(word) = &expected.version else {
            return Ok(());
        };
        let content = response.version.trim_end_matches(MARK);
        if word.quoted {
            if word.text != response.version {
                return Err(format!("the version is {:?}", response.version));
            }
            return Ok(());
        }
        // Labels and contents correspond one to one, so a new label also asserts that the version has changed.
        let key = (expected.type_url.clone(), word.text.clone());
        let named = (content.to_owned(), response.version.clone());
        let previous = self.named.insert(key, named);
        if previous.is_some_and(|(known, _)| known != content) {
            return Err(format!("{} is another version", word.text));
        }
        let same = |((url, name), (version, _)): &(&(TypeUrl, String), &(String, String))| {
            *url == expected.type_url && version == content && *name != word.text
        };
        match self.named.iter().find(same) {
            Some(((_, name), _)) => Err(format!("the version is still {name}")),
            None => Ok(()),
        }
    }

    /// Checks that a resource equals the published one: its body and, in delta, its version and aliases.
    fn check_resource(
        &self,
        type_url: &TypeUrl,
        resource: &ReceivedResource,
    ) -> Result<(), String> {
        let body = Bytes::copy_from_slice(&resource.body);
        // The script checks the spelling of the name.
        let name = Name::from(resource.name.as_str());
        let Some(published) = self.resources.get(&key(type_url, &name, &body)) else {
            return Err(format!("{:?} was not published like this", resource.name));
        };
        match &resource.version {
            Some(found) if *published.version() != **found => {
                Err(format!("{:?} has version {found:?}", resource.name))
            }
            Some(_) if !same_names(published.aliases(), &resource.aliases) => {
                let (name, found) = (&resource.name, &resource.aliases);
                Err(format!("{name:?} has the aliases {found:?}"))
            }
            _ if published.body() != body => Err(format!("{:?} has another body", resource.name)),
            _ => Ok(()),
        }
    }

    fn of_type(&self, type_url: &TypeUrl, word: &Word) -> Result<String, String> {
        if word.quoted || word.text.is_empty() {
            return Ok(word.text.clone());
        }
        let key = (type_url.clone(), word.text.clone());
        let version = self.named.get(&key).map(|(_, seen)| seen.clone());
        version.ok_or_else(|| format!("no version {} was received", word.text))
    }

    fn of_resource(&self, type_url: &TypeUrl, item: &Item) -> Result<String, String> {
        let revision = &item.revision;
        if revision.quoted {
            return Ok(revision.text.clone());
        }
        let name = Name::canonical(&item.name).into_owned();
        let key = (type_url.clone(), name, revision.text.clone());
        let published = self.resources.get(&key);
        let version = published.map(|published| published.version().as_str().to_owned());
        version.ok_or_else(|| format!("no such {:?} was published", item.name))
    }
}

fn same_names(names: &[Name], written: &[Name]) -> bool {
    let written = written.iter().map(|name| Name::from(name.as_str()));
    names.iter().cloned().eq(written)
}

fn key(type_url: &TypeUrl, name: &Name, body: &Bytes) -> (TypeUrl, String, String) {
    (type_url.clone(), name.to_string(), revision(body))
}

/// The state of a stream at its client.
#[derive(Debug, Default)]
pub(super) struct StreamMemory {
    types: BTreeMap<TypeUrl, TypeMemory>,
    /// Received nonces, by their label such as `n1`.
    nonces: BTreeMap<String, String>,
    /// Events that the script has not checked yet.
    pub(super) events: Vec<ExpectedEvent>,
}

#[derive(Debug, Default)]
struct TypeMemory {
    names: Vec<String>,
    /// Versions of responses, by nonce.
    responses: BTreeMap<String, String>,
    /// SotW: the version of the last ACKed response.
    accepted: String,
    /// The nonce of the newest response.
    newest: String,
    /// Delta: versions of resources, by name.
    versions: BTreeMap<Name, String>,
}

impl TypeMemory {
    /// A heartbeat has a version that the client knows: in delta the one last sent for the resource, in SotW that of
    /// the previous response.
    fn check_heartbeats(
        &self,
        variant: Variant,
        response: &ReceivedResponse,
    ) -> Result<(), String> {
        for heartbeat in &response.heartbeats {
            let version = &heartbeat.version;
            let is_known = match variant {
                Variant::Sotw => {
                    let newest = self.responses.get(&self.newest);
                    newest == Some(version) && response.version == *version
                }
                // The client may have got the version on an earlier stream.
                _ => {
                    let newest = self.versions.get(&heartbeat.name);
                    newest.is_none_or(|newest| newest == version)
                }
            };
            if !is_known {
                return Err(format!("a heartbeat has another version: {heartbeat:?}"));
            }
        }
        Ok(())
    }
}

impl StreamMemory {
    pub(super) fn request(
        &mut self,
        variant: Variant,
        spec: &RequestSpec,
        versions: &Versions,
    ) -> Result<Request, String> {
        match variant {
            Variant::Sotw => Ok(self.sotw(spec, versions)?.into()),
            _ => Ok(self.delta(spec, versions)?.into()),
        }
    }

    fn sotw(&mut self, spec: &RequestSpec, versions: &Versions) -> Result<SotwRequest, String> {
        if !(spec.subscribe.is_empty() && spec.unsubscribe.is_empty()) {
            return Err("a SotW request has no +[] or -[]".to_owned());
        }
        let nonce = self.nonce(spec)?;
        let url = TypeUrl::from(spec.type_url.as_str());
        let memory = self.types.entry(url.clone()).or_default();
        if let Some(names) = &spec.names {
            memory.names.clone_from(names);
        }
        if let Some((AckOrNack::Ack, _)) = &spec.answers {
            let version = memory.responses.get(&nonce).cloned();
            memory.accepted = version.ok_or("no response with this nonce was received")?;
        }
        let mut request = SotwRequest::default();
        request.type_url.clone_from(&spec.type_url);
        request.names = bytes_of(&memory.names);
        request.version = match &spec.version {
            Some(word) => versions.of_type(&url, word)?,
            None => memory.accepted.clone(),
        };
        request.nonce = nonce;
        request.error = error(spec);
        Ok(request)
    }

    fn delta(&self, spec: &RequestSpec, versions: &Versions) -> Result<DeltaRequest, String> {
        if spec.names.is_some() || spec.version.is_some() {
            return Err("a delta request has neither a list of names nor a version".to_owned());
        }
        let nonce = self.nonce(spec)?;
        let url = TypeUrl::from(spec.type_url.as_str());
        let mut request = DeltaRequest::default();
        request.type_url.clone_from(&spec.type_url);
        request.subscribe = bytes_of(&spec.subscribe);
        request.unsubscribe = bytes_of(&spec.unsubscribe);
        for item in &spec.initial_versions {
            let version = versions.of_resource(&url, item)?;
            let entry = (Bytes::from(item.name.clone()), Bytes::from(version));
            request.initial_versions.push(entry);
        }
        request.nonce = nonce;
        request.error = error(spec);
        Ok(request)
    }

    /// The nonce of a request: that of the answered response, the given one, or in SotW that of the newest response.
    fn nonce(&self, spec: &RequestSpec) -> Result<String, String> {
        let written = match (&spec.answers, &spec.nonce) {
            (Some((_, nonce)), _) => nonce,
            (None, Some(word)) if word.quoted || word.text.is_empty() => {
                return Ok(word.text.clone());
            }
            (None, Some(word)) => &word.text,
            (None, None) if spec.names.is_none() => return Ok(String::new()),
            (None, None) => {
                let memory = self.types.get(spec.type_url.as_str());
                return Ok(memory.map(|m| m.newest.clone()).unwrap_or_default());
            }
        };
        let nonce = self.nonces.get(written).cloned();
        nonce.ok_or_else(|| format!("no nonce {written} was received"))
    }

    /// Records a response that matched the script.
    pub(super) fn received(
        &mut self,
        variant: Variant,
        expected: &Expected,
        response: &ReceivedResponse,
    ) -> Result<(), String> {
        if response.nonce.is_empty() {
            return Err("a response has no nonce".to_owned());
        }
        if self.nonces.values().any(|known| *known == response.nonce) {
            return Err(format!("the nonce {:?} was used before", response.nonce));
        }
        let named = self
            .nonces
            .insert(expected.nonce.clone(), response.nonce.clone());
        if named.is_some() {
            return Err(format!("{} is another response", expected.nonce));
        }
        let memory = self.types.entry(response.type_url.clone()).or_default();
        memory.check_heartbeats(variant, response)?;
        for resource in &response.resources {
            if let Some(version) = &resource.version {
                memory
                    .versions
                    .insert(resource.name.clone(), version.clone());
            }
        }
        memory
            .responses
            .insert(response.nonce.clone(), response.version.clone());
        memory.newest.clone_from(&response.nonce);
        Ok(())
    }

    /// Removes the oldest event of this kind, which must match.
    pub(super) fn take_event(&mut self, expected: &ExpectedEvent) -> Result<(), String> {
        let nonce = self.nonces.get(&expected.nonce).unwrap_or(&expected.nonce);
        let mut events = self.events.iter();
        let Some(at) = events.position(|event| event.kind == expected.kind) else {
            return Err(format!("no event {:?}", expected.kind));
        };
        let found = self.events.remove(at);
        let matches = |message: &String| found.message.as_ref() == Some(message);
        let same = found.type_url == expected.type_url
            && found.nonce == *nonce
            && (expected.code.is_none() || expected.code == found.code)
            && expected.message.as_ref().is_none_or(matches);
        if !same {
            return Err(format!("the event is {found:?}"));
        }
        Ok(())
    }

    /// Checks that there is no further event of this kind.
    pub(super) fn check_no_event(&self, kind: &str) -> Result<(), String> {
        match self.events.iter().find(|event| event.kind == kind) {
            Some(found) => Err(format!("unexpected event {found:?}")),
            None => Ok(()),
        }
    }
}

fn revision(body: &Bytes) -> String {
    Body::parse(body)
        .value("rev")
        .unwrap_or_default()
        .to_owned()
}

fn bytes_of(names: &[String]) -> Vec<Bytes> {
    names.iter().cloned().map(Bytes::from).collect()
}

fn error(spec: &RequestSpec) -> Option<ErrorDetail> {
    let (code, text) = spec.error.as_ref()?;
    Some(ErrorDetail::new(*code, text.clone()))
}
