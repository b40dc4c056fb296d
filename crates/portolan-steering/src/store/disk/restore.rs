//! Reads the archives of all groups. Reading checks each row that it uses, so an intact file needs no other pass at the start.

use std::collections::HashMap;

use portolan_core::LogLimit;
use rusqlite::Connection;

use super::contents::{self, Contents};
use super::log::{self, Log};
use super::overlay;
use super::statements::Statements;
use crate::archive::{Archive, ContentReader};

/// The groups of a file at one time.
pub(super) struct Restoration {
    /// The archive of each group, or the reason why it is unreadable.
    pub(super) archives: Vec<(String, Result<Archive, String>)>,
    /// The logs that the first write of their group can continue.
    pub(super) logs: HashMap<String, Log>,
    pub(super) checksums: HashMap<String, i64>,
    /// It knows the contents that were read, and the time of the reading.
    pub(super) contents: Contents,
}

impl Restoration {
    /// The memory has only one encoded log at a time.
    pub(super) fn read(transaction: &Connection) -> rusqlite::Result<Self> {
        let mut restoration = Self {
            archives: Vec::new(),
            logs: HashMap::new(),
            checksums: HashMap::new(),
            contents: Contents::default(),
        };
        let groups = log::groups(transaction)?;
        restoration.contents.begin(transaction)?;
        let mut statements = Statements::new(transaction);
        let mut select = transaction.prepare(contents::SELECT);
        let mut load = |id| contents::load(&mut select, id);
        let mut reader = ContentReader::new(&mut load);
        for group in groups {
            let archive = restoration.read_group(&mut statements, &group, &mut reader);
            restoration.archives.push((group, archive));
        }
        restoration.contents.known = reader.into_known();
        Ok(restoration)
    }

    pub(super) fn has_all_groups(&self) -> bool {
        self.archives.iter().all(|(_, archive)| archive.is_ok())
    }

    fn read_group(
        &mut self,
        statements: &mut Statements<'_>,
        group: &str,
        reader: &mut ContentReader<'_>,
    ) -> Result<Archive, String> {
        let rows = log::read(statements, group).map_err(|error| error.to_string())?;
        let rows = rows.ok_or("the checksum of the stored publications is wrong")?;
        self.checksums.insert(group.to_owned(), rows.checksum);
        let (mut archive, log) = Log::restore(&rows, reader).map_err(|error| error.to_string())?;
        if let Err(error) = overlay::restore(statements, group, rows.checksum, &mut archive, reader)
        {
            tracing::warn!(
                group = LogLimit::cut(group),
                error = LogLimit::cut(error),
                "the stored endpoints may lack the edits of their last ten minutes"
            );
        }
        if let Some(log) = log {
            self.logs.insert(group.to_owned(), log);
        }
        Ok(archive)
    }
}
