//! Tells damage in a file from errors that may pass.

use rusqlite::{Connection, ErrorCode};

use super::log::{self, Rows};
use super::statements::Statements;

/// Whether the content of the file has caused an error. Other errors, such as a lock or a failed read, may pass, and must cost no data.
pub(super) fn is_damage(error: &rusqlite::Error) -> bool {
    // An error without a code concerns the type or the number of values. `Unknown` is the code for a missing table or column.
    matches!(
        error.sqlite_error_code(),
        None | Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase | ErrorCode::Unknown)
    )
}

/// `None` if the rows of the group are damaged.
pub(super) fn intact_rows(transaction: &Connection, group: &str) -> rusqlite::Result<Option<Rows>> {
    match log::read(&mut Statements::new(transaction), group) {
        Err(error) if is_damage(&error) => Ok(None),
        result => result,
    }
}
