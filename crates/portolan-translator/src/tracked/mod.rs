//! A translator that runs only the functions whose inputs changed.
//!
//! The model is a set of [`Tables`] with text keys. A [`Part`] is a function that translates the object with one
//! key. It reads the tables through a [`Reader`], adds resources, and can return a value. The function of a group has the
//! same form, and includes parts. [`Tracked`] records each read, so you declare nothing about changes.
//!
//! The module `tracked` of the crate `portolan` has the rules and complete programs.

// How the files work together:
//
// - `graph` knows the parts, and which `Run` of a part read which keys. A new model marks those runs as outdated, and names the
//   groups that have them. No function of the user runs for that.
// - The job of such a group runs the outdated parts (`evaluation`). A run is immutable and belongs to a range of revisions, so
//   jobs for different models work at the same time, and no lock is held while a function runs.
// - Apart from the last good run behind a failed one, the runs depend only on the model. The rest of the history belongs to the
//   group: its `assembly` puts the runs of its `members` together, `holds` keeps published pieces in place of failed and denied
//   ones, with their `siblings`, and `blame` finds the parts of these pieces. An edit that is `unrelated` to the holds leaves them as
//   they are.
// - Each part has a `standing` in each of its groups. `status` combines it with the answers of the nodes, and `watch` follows it.

mod assembly;
mod blame;
mod contents;
mod denials;
mod edit;
mod error;
mod evaluation;
mod graph;
mod groups;
mod holds;
mod inherited;
mod members;
mod part;
mod piece_log;
mod private_keys;
mod reader;
mod reads;
mod rows;
mod run;
mod siblings;
mod standing;
mod status;
mod tables;
mod translator;
mod unrelated;
mod watch;

use portolan_core::{Name, Resource, TypeUrl};

pub(crate) use self::assembly::Assembly;
pub(crate) use self::denials::Objection;
pub use self::error::PartError;
pub(crate) use self::groups::Groups;
pub(crate) use self::inherited::Keep;
pub use self::part::Part;
pub use self::reader::Reader;
pub(crate) use self::run::Types;
pub use self::status::PartStatus;
pub use self::tables::{Table, Tables};
pub use self::translator::Tracked;
#[doc(hidden)]
pub use self::translator::Tracking;
pub use self::watch::PartWatch;

type Map<K, V> = std::collections::HashMap<K, V, foldhash::fast::RandomState>;

/// Identifies a resource in a snapshot.
pub(crate) type Key = (TypeUrl, Name);

fn key_of(resource: &Resource) -> Key {
    (resource.type_url().clone(), resource.name().clone())
}
