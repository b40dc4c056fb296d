//! An API server in virtual time. Each namespace is a collection of its own, with its own faults.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt};
use http::{Request, Response, Uri};
use http_body_util::StreamBody;
use hyper::body::Frame;
use kube::Client;
use portolan_translator::BoxError;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

type Body = StreamBody<BoxStream<'static, Result<Frame<Bytes>, BoxError>>>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Fault {
    #[default]
    None,
    /// No connection succeeds.
    Down,
    /// Open watches end, and new ones get this status.
    Refuse(u16),
    /// Each response starts after this number of seconds.
    Slow(u64),
    /// Open watches lose their connection without notice, and never recover.
    Silent,
    /// Each watch ends at once, without events.
    Cut,
    /// Watches have no events, but end on time. Lists hang.
    NoStorage,
    /// Each watch reports that its version has expired.
    Expired,
}

#[derive(Debug, Default)]
pub(super) struct Collection {
    pub(super) fault: Fault,
    /// The parameters of the first request of each list.
    pub(super) lists: Vec<String>,
    /// The parameters of each read of a single object.
    pub(super) reads: Vec<String>,
    /// If set, the server forbids each request whose parameters lack this text.
    pub(super) required: Option<&'static str>,
    objects: BTreeMap<String, Value>,
    /// The version is the number of events.
    events: Vec<Value>,
}

impl Collection {
    pub(super) fn put(&mut self, name: &str, mut object: Value) {
        object["metadata"]["name"] = name.into();
        let kind = match self.objects.insert(name.to_owned(), object.clone()) {
            Some(_) => "MODIFIED",
            None => "ADDED",
        };
        self.record(kind, object);
    }

    pub(super) fn delete(&mut self, name: &str) {
        if let Some(object) = self.objects.remove(name) {
            self.record("DELETED", object);
        }
    }

    fn record(&mut self, kind: &str, mut object: Value) {
        object["metadata"]["resourceVersion"] = (self.events.len() + 1).to_string().into();
        self.events.push(json!({"type": kind, "object": object}));
    }

    fn page(&self, query: &HashMap<&str, &str>) -> Value {
        let number = |name| query.get(name).map(|text| text.parse().unwrap());
        let start: usize = number("continue").unwrap_or(0);
        let end = start + number("limit").unwrap_or(self.objects.len());
        let next = (end < self.objects.len()).then(|| end.to_string());
        json!({
            "metadata": {"resourceVersion": self.events.len().to_string(), "continue": next},
            "items": Vec::from_iter(self.objects.values().take(end).skip(start)),
        })
    }

    fn streaming_list(&self) -> Vec<Value> {
        let added = |object| json!({"type": "ADDED", "object": object});
        let end = json!({"type": "BOOKMARK", "object": {"apiVersion": "v1", "kind": "Any", "metadata": {
            "resourceVersion": self.events.len().to_string(),
            "annotations": {"k8s.io/initial-events-end": "true"},
        }}});
        self.objects.values().map(added).chain([end]).collect()
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Server(Arc<[Mutex<Collection>; 2]>);

impl Server {
    /// The objects of the namespace with this number as its name.
    pub(super) fn collection(&self, namespace: usize) -> MutexGuard<'_, Collection> {
        self.0[namespace].lock().unwrap()
    }

    pub(super) fn client(&self) -> Client {
        let server = self.clone();
        let respond = move |request: Request<_>| server.clone().respond(request.uri().clone());
        Client::new(tower::service_fn(respond), "0")
    }

    async fn respond(self, uri: Uri) -> Result<Response<Body>, BoxError> {
        let namespace = uri.path().rsplit('/').nth(1).unwrap().parse().unwrap();
        let text = uri.query().unwrap_or_default();
        let query: HashMap<_, _> = text.split('&').filter_map(|p| p.split_once('=')).collect();
        let fault = self.collection(namespace).fault;
        match fault {
            Fault::Down => return Err("connection refused".into()),
            Fault::NoStorage if !query.contains_key("watch") => std::future::pending().await,
            Fault::Slow(seconds) => sleep(Duration::from_secs(seconds)).await,
            _ => {}
        }
        let mut collection = self.collection(namespace);
        let is_streaming = query.contains_key("sendInitialEvents");
        if query.get("limit") == Some(&"1") {
            collection.reads.push(text.to_owned());
        } else if is_streaming || !(query.contains_key("watch") || query.contains_key("continue")) {
            collection.lists.push(text.to_owned());
        }
        let (status, lines) = match fault {
            _ if collection.required.is_some_and(|it| !text.contains(it)) => {
                (403, stream::iter([failure(403)]).boxed())
            }
            _ if !query.contains_key("watch") => {
                (200, stream::iter([collection.page(&query)]).boxed())
            }
            Fault::Refuse(code) => (code, stream::iter([failure(code)]).boxed()),
            _ if is_streaming => (200, stream::iter(collection.streaming_list()).boxed()),
            _ => {
                let seconds = Duration::from_secs(query["timeoutSeconds"].parse()?);
                let after = query["resourceVersion"].parse()?;
                (
                    200,
                    self.clone()
                        .watch(namespace, after, Instant::now() + seconds),
                )
            }
        };
        let frames = lines.map(|line| Ok(Frame::data(format!("{line}\n").into())));
        let response = Response::builder().status(status);
        Ok(response.body(StreamBody::new(frames.boxed()))?)
    }

    /// Like a real server, it waits silently if `after` is in the future.
    fn watch(self, namespace: usize, after: usize, end: Instant) -> BoxStream<'static, Value> {
        let next = move |(server, sent): (Self, usize)| async move {
            while Instant::now() < end {
                let fault = server.collection(namespace).fault;
                let event = match fault {
                    Fault::None | Fault::Slow(_) => {
                        server.collection(namespace).events.get(sent).cloned()
                    }
                    Fault::Down | Fault::Refuse(_) | Fault::Cut => return None,
                    Fault::NoStorage => None,
                    Fault::Silent => std::future::pending().await,
                    Fault::Expired => Some(json!({"type": "ERROR", "object": failure(410)})),
                };
                match event {
                    Some(event) => return Some((event, (server, sent + 1))),
                    None => sleep(Duration::from_millis(100)).await,
                }
            }
            None
        };
        stream::unfold((self, after), next).boxed()
    }
}

fn failure(code: u16) -> Value {
    json!({"status": "Failure", "message": format!("status {code}"), "reason": "", "code": code})
}
