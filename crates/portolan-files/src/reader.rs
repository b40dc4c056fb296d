use std::cell::Cell;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;
use std::{fmt, thread};

use portolan_core::well_known::{CLUSTER, LISTENER, SECRET};
use portolan_core::{Name, Resource};
use portolan_types::envoy::config::bootstrap::v3::Bootstrap;
use prost::Message;
use prost_reflect::MessageDescriptor;

use crate::Place;
use crate::document::{Finder, lacks_value};
use crate::encode::{Encoder, FreeFormLimit};
use crate::foreign::{is_foreign_document, is_foreign_text};
use crate::local_references::LocalReference;
use crate::locate::locate;
use crate::parse::{Parsed, check_length, parse, pasted_mark};
use crate::place::Position;
use crate::problem::{MAX_PROBLEMS, Problem, Problems};
use crate::schema::{InvalidDescriptors, Schema, UnknownType};
use crate::tree::Node;

/// The stack for reading a file. It suffices for the deepest file also without optimization, whatever stack the caller has.
const STACK_BYTES: usize = 16 * 1024 * 1024;

/// Reads resources from files, with the values that Envoy would read from them.
///
/// ```
/// use portolan_files::Reader;
///
/// let text = r#"{"@type": "type.googleapis.com/envoy.config.cluster.v3.Cluster", "name": "web"}"#;
/// let content = Reader::new().read("clusters.json", text.as_bytes())?;
/// let (place, cluster) = &content.resources()[0];
/// assert_eq!((place.to_string().as_str(), cluster.name().as_str()), ("clusters.json:1:1", "web"));
/// # Ok::<(), portolan_files::ReadError>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct Reader {
    schema: Schema,
    default_type: Option<MessageDescriptor>,
    skips_static: bool,
}

/// The resources of a file.
#[derive(Clone)]
pub struct Content {
    resources: Vec<(Place, Resource)>,
    warnings: Vec<Problem>,
    local: Vec<(Place, LocalReference)>,
    placeholders: Vec<Problem>,
    rejections: Vec<Problem>,
    sections: Option<Vec<u8>>,
    bootstrap_clusters: Vec<Name>,
    dropped_fields: BTreeSet<u64>,
    is_dump: bool,
    is_blank: bool,
    file: Arc<Path>,
    /// The positions of all fields would take more memory than the text, which is parsed again for a finding.
    text: Arc<Vec<u8>>,
}

/// The reason why a file cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The system cannot read the file, or start a thread for it.
    #[error("{place}: {source}")]
    #[non_exhaustive]
    Io {
        /// The file.
        place: Place,
        /// The error of the system.
        source: io::Error,
    },
    /// The content is invalid, which is the fault of the author of the file. The list has at least one and at most 50
    /// problems.
    #[error("{}", .0.first().map(ToString::to_string).unwrap_or_default())]
    Invalid(Vec<Problem>),
}

impl Reader {
    /// The maximum size of a file, and of the text that its aliases repeat: 64 MiB.
    pub const MAX_BYTES: usize = 64 * 1024 * 1024;

    /// The maximum number of objects and lists in each other.
    pub const MAX_DEPTH: usize = 200;

    /// The maximum number of keys and values that the aliases of a YAML file repeat.
    ///
    /// A small file has lower limits: 256 such values and 1 KiB of repeated text for each of its bytes. The metadata and other
    /// untyped fields of one resource can have 250,000 values, or one for every two bytes of a larger file.
    pub const MAX_ALIASED_VALUES: usize = 4_000_000;

    /// A reader that knows the types of the xDS APIs.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds the types of an encoded `google.protobuf.FileDescriptorSet`, for your own extensions or for a newer version
    /// of the API. `protoc --include_imports --descriptor_set_out=FILE` writes one.
    ///
    /// # Errors
    /// The bytes are not a descriptor set, or an import is missing.
    pub fn with_descriptors(mut self, set: &[u8]) -> Result<Self, InvalidDescriptors> {
        self.schema.add(set)?;
        Ok(self)
    }

    /// Sets the type of resources without an `@type`: a full name, or the name of a resource type such as `Cluster`.
    ///
    /// # Errors
    /// There is no such type.
    pub fn with_default_type(mut self, name: &str) -> Result<Self, UnknownType> {
        self.default_type = Some(self.schema.find_given(name)?);
        Ok(self)
    }

    /// Leaves out the resources that the client of a dump did not receive from a management server.
    #[doc(hidden)]
    #[must_use]
    pub fn without_static_resources(mut self) -> Self {
        self.skips_static = true;
        self
    }

    /// Reads a file of at most 64 MiB. A larger one is refused by its size.
    ///
    /// # Errors
    /// The file does not exist, or its content is invalid.
    pub fn read_file(&self, path: impl AsRef<Path>) -> Result<Content, ReadError> {
        self.read_file_again(path.as_ref(), None)
    }

    /// Like `read_file`, but returns `previous` without parsing if the file still has its bytes.
    #[doc(hidden)]
    pub fn read_file_again(
        &self,
        path: &Path,
        previous: Option<&Content>,
    ) -> Result<Content, ReadError> {
        let file = File::open(path).map_err(io_error(path))?;
        let len = file.metadata().map_err(io_error(path))?.len();
        let len = check_size(path, usize::try_from(len).unwrap_or(usize::MAX))?;
        let text = read_limited(path, file, len)?;
        match previous.filter(|previous| *previous.text == text) {
            Some(previous) => Ok(previous.clone()),
            None => self.read_text(path, text),
        }
    }

    /// Reads a stream of at most 64 MiB, such as standard input. `file` is its name, as for [`read`](Self::read).
    ///
    /// # Errors
    /// The stream fails, or its content is invalid.
    pub fn read_from(
        &self,
        file: impl AsRef<Path>,
        input: impl Read,
    ) -> Result<Content, ReadError> {
        let file = file.as_ref();
        self.read_text(file, read_limited(file, input, 0)?)
    }

    /// Reads the content of a file: JSON or YAML, with any number of documents. It is UTF-8, or UTF-16 with a byte order mark.
    ///
    /// `file` is its name in places. As for Envoy, the content is YAML if the name ends in `.yaml` or `.yml`, and JSON if it ends in
    /// `.json`. So is `.jsonl` or `.ndjson`. With any other name, it is JSON if it has that syntax.
    ///
    /// # Errors
    /// The content is invalid.
    pub fn read(&self, file: impl AsRef<Path>, text: &[u8]) -> Result<Content, ReadError> {
        check_size(file.as_ref(), text.len())?;
        self.read_text(file.as_ref(), text.to_vec())
    }

    fn read_text(&self, file: &Path, text: Vec<u8>) -> Result<Content, ReadError> {
        let text = Arc::new(text);
        let read = || parse(file, &text, &mut |parsed| self.content(file, &text, parsed));
        let read = with_large_stack(read).map_err(io_error(file))?;
        let mut problems = match read {
            Ok(Err(ReadError::Invalid(problems))) => problems,
            Ok(result) => return result,
            Err((at, reason)) => {
                let mut problem = Problem::new(Place::new(&file.into(), at), reason);
                problem.is_in_foreign_file = is_foreign_text(&text);
                vec![problem]
            }
        };
        // Callers show the first problem, so the cause precedes its effects.
        let first = problems
            .first()
            .and_then(|first| first.place().line_and_column());
        if let Some((at, reason)) = pasted_mark(&text, first) {
            let cause = Problem::new(Place::new(&file.into(), at), reason);
            problems.retain(|problem| problem.place() != cause.place());
            problems.insert(0, cause);
            problems.truncate(MAX_PROBLEMS);
        }
        Err(ReadError::Invalid(problems))
    }

    fn content(
        &self,
        file: &Path,
        text: &Arc<Vec<u8>>,
        parsed: Parsed<'_>,
    ) -> Result<Content, ReadError> {
        let mut problems = Problems::of(file);
        let mut documents = parsed.documents;
        documents.retain(|document| !document.is_null());
        if !documents.is_empty() {
            for (at, reason) in parsed.warnings {
                problems.warning(at, reason);
            }
        }
        let mut encoder = Encoder::new(&self.schema, &mut problems);
        encoder.free_form = FreeFormLimit::of_file(text.len());
        let mut finder = Finder::new(encoder, self.default_type.as_ref());
        finder.skips_static = self.skips_static;
        finder.documents(&documents);
        let is_dump = finder.has_dumped_resources();
        let Finder {
            found,
            sections,
            rejections,
            bootstrap_clusters,
            dropped_fields,
            encoder,
            ..
        } = finder;
        let Encoder {
            local,
            placeholders,
            ..
        } = encoder;
        if !problems.errors.is_empty() {
            return Err(self.invalid_content(&documents, problems.errors));
        }
        let is_blank = found.is_empty() && documents.iter().all(lacks_value);
        if is_blank {
            let reason =
                "the file has no value; for a file without resources, write `resources: []`";
            problems.warning(Position::default(), reason.to_owned());
        }
        let place = |at| Place::new(&problems.file, at);
        let resources = found
            .into_iter()
            .map(|(at, resource)| (place(at), resource));
        let local = local
            .0
            .into_iter()
            .map(|(reference, at)| (place(at), reference));
        let placeholders = placeholders
            .found
            .into_iter()
            .take(MAX_PROBLEMS)
            .map(|(at, field)| {
                let reason = format!(
                    "{field} is [redacted], the placeholder of a config dump; put the secret back"
                );
                Problem::new(place(at), reason)
            });
        let rejections = rejections.into_iter();
        Ok(Content {
            rejections: rejections
                .map(|(at, reason)| Problem::new(place(at), reason))
                .collect(),
            placeholders: placeholders.collect(),
            sections,
            bootstrap_clusters,
            dropped_fields,
            is_dump,
            resources: resources.collect(),
            local: local.collect(),
            warnings: problems.warnings,
            is_blank,
            file: problems.file,
            text: Arc::clone(text),
        })
    }

    fn invalid_content(&self, documents: &[Node<'_>], mut errors: Vec<Problem>) -> ReadError {
        let default_type = self.default_type.as_ref();
        let is_foreign = documents
            .iter()
            .all(|document| is_foreign_document(document, default_type));
        for error in &mut errors {
            error.is_in_foreign_file = is_foreign;
        }
        ReadError::Invalid(errors)
    }
}

impl Content {
    /// The resources, each with its place.
    #[must_use]
    pub fn resources(&self) -> &[(Place, Resource)] {
        &self.resources
    }

    /// Parts of the file that were not read, or that have a surprising meaning for Envoy. There are at most 50.
    #[must_use]
    pub fn warnings(&self) -> &[Problem] {
        &self.warnings
    }

    /// Whether the file has no value, but at most comments, or a key such as `resources:` without its list. A file is
    /// also blank while a program writes it anew, so do not take that as the removal of its resources. A file with
    /// `resources: []` is not blank.
    #[must_use]
    pub fn is_blank(&self) -> bool {
        self.is_blank
    }

    /// The sensitive fields that have the text `[redacted]`, as in a config dump. There are at most 50.
    ///
    /// Do not serve the resources of such a file: Envoy would take the text for the secret, and accept it as an API key.
    #[must_use]
    pub fn placeholders(&self) -> &[Problem] {
        &self.placeholders
    }

    /// Those [warnings](Self::warnings) that are about an update which the client of a dump has rejected.
    #[doc(hidden)]
    #[must_use]
    pub fn rejections(&self) -> &[Problem] {
        &self.rejections
    }

    /// Whether the resources are from a config dump or a client status response.
    #[doc(hidden)]
    #[must_use]
    pub fn is_dump(&self) -> bool {
        self.is_dump
    }

    /// The names of the static clusters in the bootstrap of a dump.
    #[doc(hidden)]
    #[must_use]
    pub fn bootstrap_clusters(&self) -> &[Name] {
        &self.bootstrap_clusters
    }

    /// Digests of the fields of a dump that the schema lacks, and that the resources therefore do not have. They leave out
    /// clusters and endpoints, and are only for comparisons within this process.
    #[doc(hidden)]
    #[must_use]
    pub fn dropped_fields(&self) -> &BTreeSet<u64> {
        &self.dropped_fields
    }

    /// The file as a bootstrap with all its sections. `None` if it is another kind of file, or too deep for protobuf.
    #[must_use]
    pub fn bootstrap(&self) -> Option<Bootstrap> {
        let mut bootstrap = Bootstrap::decode(self.sections.as_deref()?).ok()?;
        let all = bootstrap.static_resources.get_or_insert_default();
        for (_, resource) in &self.resources {
            let url = resource.type_url();
            let body = resource.body();
            if *url == LISTENER {
                all.listeners.push(Message::decode(body).ok()?);
            } else if *url == CLUSTER {
                all.clusters.push(Message::decode(body).ok()?);
            } else if *url == SECRET {
                all.secrets.push(Message::decode(body).ok()?);
            }
        }
        Some(bootstrap)
    }

    /// The references that Envoy does not resolve through its control plane.
    #[doc(hidden)]
    #[must_use]
    pub fn local_references(&self) -> &[(Place, LocalReference)] {
        &self.local
    }

    /// The lines and columns of fields, each given by those of its resource and by the path of a finding. Parses the file once.
    #[doc(hidden)]
    #[must_use]
    pub fn locate(&self, fields: &[((u32, u32), &str)]) -> Vec<(u32, u32)> {
        let field = |&((line, column), path)| (Position { line, column }, path);
        let wanted: Vec<_> = fields.iter().map(field).collect();
        let find = || {
            parse(&self.file, &self.text, &mut |p| {
                locate(&p.documents, &wanted)
            })
        };
        match with_large_stack(find) {
            Ok(Ok(found)) => found.iter().map(|at| (at.line, at.column)).collect(),
            _ => fields.iter().map(|(resource, _)| *resource).collect(),
        }
    }
}

/// Leaves out the text, which can have private keys.
impl fmt::Debug for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Content")
            .field("resources", &self.resources)
            .field("warnings", &self.warnings)
            .finish_non_exhaustive()
    }
}

/// Limits the read itself, since pipes and devices have no known size.
fn read_limited(file: &Path, input: impl Read, expected: usize) -> Result<Vec<u8>, ReadError> {
    let mut text = Vec::with_capacity(expected);
    let mut input = input.take(Reader::MAX_BYTES as u64 + 1);
    input.read_to_end(&mut text).map_err(io_error(file))?;
    check_size(file, text.len())?;
    Ok(text)
}

fn check_size(file: &Path, len: usize) -> Result<usize, ReadError> {
    if let Err((at, reason)) = check_length(len) {
        let place = Place::new(&file.into(), at);
        return Err(ReadError::Invalid(vec![Problem::new(place, reason)]));
    }
    Ok(len)
}

/// Runs a function that reads many files. They share one thread, whose start costs more than a small file.
pub fn on_one_thread<T: Send>(read: &(dyn Fn() -> T + Sync)) -> T {
    // Without a thread, each file reports the error of the system.
    with_large_stack(read).unwrap_or_else(|_| read())
}

pub(crate) fn with_large_stack<T: Send>(work: impl FnOnce() -> T + Send) -> io::Result<T> {
    thread_local! {
        static HAS_LARGE_STACK: Cell<bool> = const { Cell::new(false) };
    }
    if HAS_LARGE_STACK.get() {
        return Ok(work());
    }
    let work = || {
        HAS_LARGE_STACK.set(true);
        work()
    };
    thread::scope(|scope| {
        let thread = thread::Builder::new().stack_size(STACK_BYTES);
        let result = thread.spawn_scoped(scope, work)?.join();
        Ok(result.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

fn io_error(file: &Path) -> impl Fn(io::Error) -> ReadError {
    move |source| ReadError::Io {
        place: Place::new(&file.into(), Position::default()),
        source,
    }
}
