//! A polled database is the source of the tables.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use portolan::tracked::Tables;
use portolan::translator::{Follower, Polled};
use tokio::time::{Instant, sleep};

use super::bed::{Bed, FAILS, SERVICE, SLICES, model};

const INTERVAL: Duration = Duration::from_hours(1);
const QUERY: Duration = Duration::from_secs(1);

struct Database {
    /// `None` while the database is down.
    cart_port: Option<u16>,
    queries: usize,
}

/// Each query builds new tables from the state at its start.
async fn follow() -> (Bed, Arc<Mutex<Database>>, Follower) {
    let bed = Bed::new(|builder| builder);
    bed.serve("a").await;
    let database = Arc::new(Mutex::new(Database {
        cart_port: Some(9000),
        queries: 0,
    }));
    let shared = Arc::clone(&database);
    let query = move || {
        let mut database = shared.lock().unwrap();
        database.queries += 1;
        let port = database.cart_port;
        async move {
            sleep(QUERY).await;
            let mut tables = model();
            tables.insert(SLICES, "cart/0", port.ok_or("connection refused")?);
            Ok::<Tables, &str>(tables)
        }
    };
    let follower = bed
        .plane
        .publisher()
        .follow("database", Polled::every(INTERVAL, query));
    (bed, database, follower)
}

#[test]
fn tables_are_equal_if_their_entries_are() {
    let mut changed = model();
    assert_eq!(changed, model());
    changed.insert(SLICES, "cart/0", 1);
    assert_ne!(changed, model());
    let mut emptied = Tables::new();
    emptied.insert(SLICES, "cart/0", 1);
    assert_ne!(emptied, Tables::new());
    emptied.remove(SLICES, "cart/0");
    assert_eq!(emptied, Tables::new());
}

#[tokio::test(start_paused = true)]
async fn polls_of_equal_tables_publish_no_model() {
    let (bed, database, _follower) = follow().await;
    sleep(3 * INTERVAL + 10 * QUERY).await;
    assert_eq!(database.lock().unwrap().queries, 4);
    let next = bed.plane.publisher().update(model()).unwrap();
    assert_eq!(next.get(), 2);
}

#[tokio::test(start_paused = true)]
async fn reading_the_sources_includes_a_write_during_a_running_query() {
    let (bed, database, _follower) = follow().await;
    sleep(QUERY / 2).await;
    database.lock().unwrap().cart_port = Some(FAILS);
    let began = Instant::now();
    let publisher = bed.plane.publisher();
    let (first, second) = tokio::join!(publisher.read_sources(), publisher.read_sources());
    assert!(first.is_ok() && second.is_ok());
    assert!(bed.plane.part_status(SERVICE, "cart").error.is_some());
    assert!(began.elapsed() < 2 * QUERY);
    assert_eq!(database.lock().unwrap().queries, 2);
}

#[tokio::test(start_paused = true)]
async fn reading_an_unavailable_source_fails_until_it_is_back() {
    let (bed, database, follower) = follow().await;
    follower.loaded().await;
    let began = Instant::now();
    database.lock().unwrap().cart_port = None;
    let error = bed.plane.publisher().read_sources().await.unwrap_err();
    assert_eq!(
        error.to_string(),
        r#"the source "database" is not current: connection refused"#
    );
    database.lock().unwrap().cart_port = Some(FAILS);
    bed.plane.publisher().read_sources().await.unwrap();
    assert!(bed.plane.part_status(SERVICE, "cart").error.is_some());
    assert!(began.elapsed() < 3 * QUERY);
}
