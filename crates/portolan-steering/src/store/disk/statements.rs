//! The statements of one transaction. SQLite needs longer to compile a short statement than to run it, and a transaction runs the
//! same few for each of its groups.

use rusqlite::{Connection, Statement};

pub(super) struct Statements<'a> {
    transaction: &'a Connection,
    prepared: Vec<(&'static str, Statement<'a>)>,
}

impl<'a> Statements<'a> {
    pub(super) fn new(transaction: &'a Connection) -> Self {
        Self {
            transaction,
            prepared: Vec::new(),
        }
    }

    pub(super) fn get(&mut self, sql: &'static str) -> rusqlite::Result<&mut Statement<'a>> {
        let position = match self.prepared.iter().position(|(known, _)| *known == sql) {
            Some(position) => position,
            None => {
                self.prepared.push((sql, self.transaction.prepare(sql)?));
                self.prepared.len() - 1
            }
        };
        Ok(&mut self.prepared[position].1)
    }
}
