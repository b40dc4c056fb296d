//! A compare-and-swap that can be sent again when its response is missing.
//!
//! Say a replica replaces revision 7 of a record, and the member hangs after it has stored the value as revision 8. The repeated swap
//! still expects revision 7, so it writes nothing. But it must not report a conflict, or the replica would apply its decision a second
//! time. It therefore looks up the write that followed revision 7, and reports success if that write has its value.

use std::sync::atomic::{AtomicUsize, Ordering};

use etcd_client::{Compare, CompareOp, GetOptions, KeyValue, Txn, TxnOp};
use portolan_translator::BoxError;

use crate::member::Member;

/// The number of later writes of the key that a lookup passes. Each costs a request.
const MAX_LATER_WRITES: usize = 64;

pub(crate) struct Swap {
    key: String,
    expected: i64,
    /// `None` deletes the key.
    value: Option<Vec<u8>>,
    times_sent: AtomicUsize,
}

pub(crate) enum Outcome {
    Written,
    Conflict,
    /// A response is missing, and the key has been deleted or written very often since.
    Unknown,
}

impl Swap {
    pub(crate) fn new(key: String, expected: i64, value: Option<Vec<u8>>) -> Self {
        Self {
            key,
            expected,
            value,
            times_sent: AtomicUsize::new(0),
        }
    }

    pub(crate) async fn send(&self, mut member: Member) -> Result<Outcome, BoxError> {
        let key = self.key.as_str();
        let unchanged = Compare::mod_revision(key, CompareOp::Equal, self.expected);
        let write = match &self.value {
            Some(value) => TxnOp::put(key, value.as_slice(), None),
            None => TxnOp::delete(key, None),
        };
        let txn = Txn::new().when([unchanged]).and_then([write]);
        self.times_sent.fetch_add(1, Ordering::Relaxed);
        let response = member.link.request(member.client.txn(txn)).await?;
        if response.succeeded() {
            return Ok(Outcome::Written);
        }
        // A later copy can overtake the first one, so only the count after the response is reliable.
        if self.times_sent.load(Ordering::Relaxed) == 1 {
            return Ok(Outcome::Conflict);
        }
        self.look_up(&mut member).await
    }

    /// Follows the history of the key back to the write that has replaced the expected revision.
    async fn look_up(&self, member: &mut Member) -> Result<Outcome, BoxError> {
        let Some(mut write) = self.read(member, GetOptions::new()).await? else {
            return Ok(match self.value {
                Some(_) => Outcome::Unknown,
                None => Outcome::Written,
            });
        };
        for _ in 0..MAX_LATER_WRITES {
            let before = GetOptions::new().with_revision(write.mod_revision() - 1);
            let previous = self.read(member, before).await?;
            let replaced = previous.as_ref().map_or(0, KeyValue::mod_revision);
            if replaced == self.expected && self.value.as_deref() == Some(write.value()) {
                return Ok(Outcome::Written);
            }
            if replaced == self.expected {
                return Ok(Outcome::Conflict);
            }
            let Some(previous) = previous else { break };
            write = previous;
        }
        Ok(Outcome::Unknown)
    }

    async fn read(
        &self,
        member: &mut Member,
        options: GetOptions,
    ) -> Result<Option<KeyValue>, BoxError> {
        let get = member.client.get(self.key.as_str(), Some(options));
        Ok(member.link.request(get).await?.take_kvs().pop())
    }
}
