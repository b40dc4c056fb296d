//! Converts the rows of an archive to format 1. It works on the messages, so it also keeps what a restart would forget.

use prost::Message;

use super::contents::{ContentId, ContentReader, Fault};
use super::messages::{Header, INLINE_FORMAT, SHARING_FORMAT, StoredArchive};

/// Replaces the ids in an entry of a log by their resources.
pub(crate) fn entry_in_format_1(
    entry: &[u8],
    reader: &mut ContentReader<'_>,
) -> Result<Vec<u8>, Fault> {
    let mut log = StoredArchive::decode(entry)?;
    for set in &mut log.sets {
        for id in ContentId::list(&std::mem::take(&mut set.shared)) {
            set.upserts.push(reader.stored_resource(id)?);
        }
        set.shared_names.clear();
    }
    Ok(log.encode_to_vec())
}

pub(crate) fn index_in_format_1(index: &[u8]) -> Vec<u8> {
    let header = |format| Header { format }.encode_to_vec();
    match index.strip_prefix(&header(SHARING_FORMAT)[..]) {
        Some(rest) => [&header(INLINE_FORMAT), rest].concat(),
        None => index.to_vec(),
    }
}
