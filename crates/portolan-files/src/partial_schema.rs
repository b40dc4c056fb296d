//! Decodes only those files of the xDS APIs that patches need.
//!
//! Decoding all files takes longer than the first translation of a small gateway. Clusters, routes, listeners and their imports are a
//! quarter of them.

use std::collections::{HashMap, HashSet};
use std::sync::{LazyLock, Mutex};

use portolan_core::internal::lock;
use portolan_core::internal::protobuf::{Value, put_field, repeated};
use portolan_types::FILE_DESCRIPTOR_SET;
use prost_reflect::{DescriptorPool, MessageDescriptor};

/// An addition copies the pool while one of its descriptors is in use, so many additions would cost more than the whole schema.
const MAX_ADDITIONS: usize = 12;

/// `FileDescriptorSet.file`.
const FILE: u32 = 1;
/// The `name` of a file or a message.
const NAME: u32 = 1;
/// Further fields of `FileDescriptorProto`.
const PACKAGE: u32 = 2;
const DEPENDENCY: u32 = 3;
const MESSAGE_TYPE: u32 = 4;

static DECODED: LazyLock<Mutex<PartialSchema>> = LazyLock::new(Mutex::default);

/// A message type by its full name. After `None`, the whole schema must decide whether the type exists.
///
/// Two results can belong to different pools, so their descriptors must not be compared.
pub(crate) fn find(name: &str) -> Option<MessageDescriptor> {
    lock(&DECODED).find(name)
}

#[derive(Default)]
struct PartialSchema {
    pool: DescriptorPool,
    additions: usize,
}

impl PartialSchema {
    fn find(&mut self, name: &str) -> Option<MessageDescriptor> {
        if let Some(message) = self.pool.get_message_by_name(name) {
            return Some(message);
        }
        if self.additions == MAX_ADDITIONS {
            return None;
        }
        self.additions += 1;
        let file = repeated(FILE_DESCRIPTOR_SET, FILE).find(|file| declares(file, name))?;
        let missing = self.missing_files(file);
        let added = self.pool.decode_file_descriptor_set(missing.as_slice());
        added.expect("the committed schema decodes");
        self.pool.get_message_by_name(name)
    }

    /// An encoded set with this file and all its imports, unless the pool has them.
    fn missing_files(&self, file: &'static [u8]) -> Vec<u8> {
        let all = || repeated(FILE_DESCRIPTOR_SET, FILE);
        let by_name: HashMap<_, _> = all().map(|file| (text(file, NAME), file)).collect();
        let mut missing = HashSet::new();
        let mut unvisited = vec![file];
        while let Some(file) = unvisited.pop() {
            let name = text(file, NAME);
            if self.pool.get_file_by_name(name).is_none() && missing.insert(name) {
                let imports = repeated(file, DEPENDENCY).flat_map(str::from_utf8);
                unvisited.extend(imports.filter_map(|import| by_name.get(import)));
            }
        }
        // The order of the whole set puts each file behind its imports.
        let mut set = Vec::new();
        for file in all().filter(|file| missing.contains(text(file, NAME))) {
            put_field(FILE, Value::Bytes(file), &mut set);
        }
        set
    }
}

/// Whether a file has the message with this full name, or the message in which that one would be nested.
fn declares(file: &[u8], full_name: &str) -> bool {
    let in_package = full_name.strip_prefix(text(file, PACKAGE));
    let Some(name) = in_package.and_then(|rest| rest.strip_prefix('.')) else {
        return false;
    };
    let outermost = name.split_once('.').map_or(name, |(outer, _)| outer);
    repeated(file, MESSAGE_TYPE).any(|message| text(message, NAME) == outermost)
}

fn text(message: &[u8], number: u32) -> &str {
    let bytes = repeated(message, number).next().unwrap_or_default();
    str::from_utf8(bytes).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::Schema;

    const CLUSTER: &str = "envoy.config.cluster.v3.Cluster";

    #[test]
    fn a_cluster_needs_few_files_and_equals_that_of_the_whole_schema() {
        let mut partial = PartialSchema::default();
        let cluster = partial.find(CLUSTER).unwrap();
        let whole = Schema::known(CLUSTER);
        assert_eq!(cluster.descriptor_proto(), whole.descriptor_proto());
        assert!(partial.pool.files().len() * 5 < Schema::pool().files().len());
        assert!(partial.find("envoy.config.cluster.v3.Typo").is_none());
    }

    #[test]
    fn each_file_can_be_added_by_one_of_its_messages() {
        let mut partial = PartialSchema::default();
        // From the end, most files have imports that the pool lacks.
        for file in Vec::from_iter(Schema::pool().files()).into_iter().rev() {
            let Some(outer) = file.messages().last() else {
                continue;
            };
            let nested = outer.child_messages().next();
            let message = nested.unwrap_or(outer);
            partial.additions = 0;
            let found = partial.find(message.full_name()).unwrap();
            assert_eq!(found.descriptor_proto(), message.descriptor_proto());
        }
    }

    #[test]
    fn additions_end_at_their_limit() {
        let mut partial = PartialSchema::default();
        for _ in 0..MAX_ADDITIONS {
            assert!(partial.find("my.own.Filter").is_none());
        }
        assert!(partial.find(CLUSTER).is_none());
    }
}
