use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::{DecisionStore, MemoryStore, Record, Records, StoreError, StoreFuture};
use crate::archive::Secrets;
use crate::configuration::ConfigId;
use crate::configuration::types::ConfigTypes;

/// Can refuse records while it still accepts their parts.
#[derive(Clone, Debug, Default)]
struct RefusingStore {
    inner: MemoryStore,
    refuses: Arc<AtomicBool>,
}

impl DecisionStore for RefusingStore {
    fn get<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Option<(u64, Vec<u8>)>> {
        self.inner.get(key)
    }

    fn list<'a>(&'a self, prefix: &'a str) -> StoreFuture<'a, (u64, Vec<(String, u64)>)> {
        self.inner.list(prefix)
    }

    fn swap<'a>(
        &'a self,
        key: &'a str,
        expected: u64,
        value: Option<Vec<u8>>,
    ) -> StoreFuture<'a, bool> {
        if key.starts_with("decisions/") && self.refuses.load(Ordering::Relaxed) {
            return Box::pin(ready(Err(StoreError::new("the request is too large"))));
        }
        self.inner.swap(key, expected, value)
    }

    fn changed(&self, after: u64) -> StoreFuture<'_, ()> {
        self.inner.changed(after)
    }
}

#[tokio::test]
async fn retries_of_a_failed_write_upload_the_configurations_once() {
    let store = RefusingStore::default();
    let records = Records::new(Box::new(store.clone()), Secrets::Omit);
    let types = ConfigTypes::default();
    let upload = records
        .encode(Vec::new(), Secrets::Omit, &types)
        .await
        .unwrap();
    let write = async |revision| {
        let mut record = Record::default();
        records
            .write("edge", revision, &mut record, Some(&upload))
            .await
    };
    let parts = async || store.list("content/").await.unwrap().1;

    store.refuses.store(true, Ordering::Relaxed);
    write(0).await.unwrap_err();
    let first = parts().await;
    assert_eq!(first.len(), 1);
    write(0).await.unwrap_err();
    assert_eq!(parts().await, first);

    store.refuses.store(false, Ordering::Relaxed);
    assert!(write(0).await.unwrap());
    assert_eq!(parts().await, first);
    let (revision, record) = records.read("edge").await.unwrap();
    assert!(records.download(&record.unwrap()).await.unwrap().is_some());

    // The writer of this revision could have been another replica, which deletes the earlier parts.
    assert!(write(revision).await.unwrap());
    let second = parts().await;
    assert!(second.len() == 1 && second != first);
}

#[tokio::test]
async fn a_record_that_is_too_large_leaves_no_parts() {
    let store = MemoryStore::default();
    let records = Records::new(Box::new(store.clone()), Secrets::Store);
    let types = ConfigTypes::default();
    let upload = records.encode(Vec::new(), Secrets::Store, &types).await;
    let upload = upload.unwrap();
    let mut record = Record::default();
    record.decisions.denied.extend((0..100_000).map(ConfigId));
    let written = records.write("edge", 0, &mut record, Some(&upload)).await;
    assert!(written.unwrap_err().to_string().contains("1 MiB"));
    assert_eq!(store.list("content/").await.unwrap().1, []);
}

#[tokio::test]
async fn the_removal_of_secrets_deletes_the_parts_that_an_earlier_one_has_left() {
    let store = MemoryStore::default();
    let records = Records::new(Box::new(store.clone()), Secrets::Store);
    let types = ConfigTypes::default();
    let upload = records.encode(Vec::new(), Secrets::Omit, &types).await;
    let upload = upload.unwrap();
    let mut record = Record::default();
    let written = records.write("edge", 0, &mut record, Some(&upload)).await;
    assert!(written.unwrap());
    let parts = async || store.list("content/").await.unwrap().1;
    let remove_secrets = async || {
        let (revision, record) = records.read("edge").await.unwrap();
        let removal = records.remove_secrets("edge", revision, record.unwrap(), &types);
        removal.await.unwrap();
    };

    let left = format!("{}-left", parts().await[0].0);
    store.swap(&left, 0, Some(b"key".to_vec())).await.unwrap();
    remove_secrets().await;
    let clean = parts().await;
    assert!(clean.len() == 1 && clean[0].0 != left, "{clean:?}");
    remove_secrets().await;
    assert_eq!(parts().await, clean);
}
