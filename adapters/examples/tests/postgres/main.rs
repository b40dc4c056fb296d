//! The `postgres_gateway` example with a real PostgreSQL and a real Envoy in delta. `cargo xtask adapters postgres` runs these tests.

#![cfg(unix)]

mod bed;
mod outages;
mod server;

use std::convert::Infallible;
use std::time::Duration;

use portolan_harness::load::{Answer, Load, Mix};
use portolan_harness::{TestError, ensure, eventually};
use serde_json::json;
use tokio::time::sleep;

use crate::bed::{Bed, COLOURS, Proxy, SHOP, put, put_backend};

const PATIENCE: Duration = Duration::from_secs(90);
const OUTAGE: Duration = Duration::from_secs(3);

#[tokio::test]
#[ignore = "needs PostgreSQL and ENVOY_BIN"]
async fn postgres_gets_the_generation_of_each_of_100_edits_beside_endpoint_churn()
-> Result<(), TestError> {
    let (bed, proxy) = Bed::start().await?;
    bed.put_host("other.example", "/", "churn").await?;
    tokio::select! {
        result = edit_100_times(&bed, &proxy) => result,
        result = churn(&bed) => match result? {},
    }
}

async fn edit_100_times(bed: &Bed, proxy: &Proxy) -> Result<(), TestError> {
    for edit in 0..100 {
        // Each fourth edit repeats the one before. The others have a new path and a new backend.
        let version = if edit % 4 == 3 { edit - 1 } else { edit };
        let path = format!("/{version}");
        let backend = format!("shop-{version}");
        put_backend(&bed.client, &backend, bed.backends[version % 2].address()).await?;
        let generation = bed.put_host(SHOP, &path, &backend).await?;
        bed.reaches(SHOP, Some(generation), "live").await?;
        assert_eq!(
            proxy.get(SHOP, &path).await?,
            COLOURS[version % 2],
            "edit {edit}"
        );
    }
    Ok(())
}

async fn churn(bed: &Bed) -> Result<Infallible, TestError> {
    let client = bed.postgres.connect().await?;
    loop {
        for backend in &bed.backends {
            put_backend(&client, "churn", backend.address()).await?;
            sleep(Duration::from_millis(50)).await;
        }
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL and ENVOY_BIN"]
async fn killing_postgres_the_control_plane_and_both_loses_no_request() -> Result<(), TestError> {
    let (mut bed, proxy) = Bed::start().await?;
    // The slow requests include some whose first try fails on purpose. The routes have no retries, which could hide a loss.
    let mix = Mix {
        slow: false,
        ..Mix::of(50)
    };
    let load = Load::start(&proxy.server(SHOP), &["/"], mix);

    bed.postgres.kill()?;
    sleep(OUTAGE).await;
    bed.client = bed.postgres.start().await?;
    move_to(&bed, &proxy, "green").await?;

    bed.kill_plane().await?;
    // Envoy already has this cluster. A move to a new one would not wait for it across the restart.
    let generation = bed.put_host(SHOP, "/", "blue").await?;
    sleep(OUTAGE).await;
    bed.start_plane()?;
    bed.reaches(SHOP, Some(generation), "live").await?;
    assert_eq!(proxy.get(SHOP, "/").await?, "blue");

    // The first model of a process waits only 250 ms for the disk, which is too short for a debug build. A later edit waits 5 s.
    move_to(&bed, &proxy, "green").await?;
    bed.postgres.kill()?;
    bed.kill_plane().await?;
    bed.start_plane()?;
    let from_store = Proxy::start("second", bed.xds).await?;
    assert_eq!(from_store.get(SHOP, "/").await?, "green");
    drop(from_store);
    sleep(OUTAGE).await;
    bed.client = bed.postgres.start().await?;
    move_to(&bed, &proxy, "blue").await?;

    let records = load.stop().await.records;
    assert!(!records.is_empty());
    for record in &records {
        assert!(
            matches!(record.answer, Answer::Response(200, _)),
            "{record:?}"
        );
    }
    println!("{} requests, and none was lost", records.len());
    Ok(())
}

async fn move_to(bed: &Bed, proxy: &Proxy, colour: &str) -> Result<(), TestError> {
    let generation = bed.put_host(SHOP, "/", colour).await?;
    bed.reaches(SHOP, Some(generation), "live").await?;
    assert_eq!(proxy.get(SHOP, "/").await?, colour);
    Ok(())
}

#[tokio::test]
#[ignore = "needs PostgreSQL and ENVOY_BIN"]
async fn a_bad_row_in_postgres_gets_its_error_and_stops_no_other() -> Result<(), TestError> {
    let (bed, proxy) = Bed::start().await?;
    let host = |path: &str, backend: &str| json!({"rules": [{"path": path, "backend": backend}]});
    let bad_rows = [
        ("hosts", SHOP, json!({"ruls": []}), "unknown field `ruls`"),
        ("hosts", "it's; --", json!(null), "invalid type"),
        (
            "hosts",
            "slash.example",
            host("api", "blue"),
            "must start with /",
        ),
        (
            "hosts",
            "query.example",
            host("/a?b", "blue"),
            "path_separated_prefix",
        ),
        (
            "hosts",
            "lost.example",
            host("/", "typo"),
            "no such backend",
        ),
        (
            "hosts",
            "long.example",
            host("/", &"x".repeat(9000)),
            "at most 253",
        ),
        ("hosts", "line\nbreak", host("/", "blue"), "domains"),
        ("hosts", "GOOD.example", host("/", "blue"), "domain"),
        (
            "backends",
            "portless",
            json!({"endpoints": ["127.0.0.1"]}),
            "socket address",
        ),
    ];
    for (number, (table, name, spec, error)) in bad_rows.into_iter().enumerate() {
        let generation = put(&bed.client, table, name, &spec).await?;
        let message = bed.reaches(name, Some(generation), "failed").await?;
        assert!(message.contains(error), "{message}");

        let path = format!("/{number}");
        let generation = bed.put_host("good.example", &path, "green").await?;
        bed.reaches("good.example", Some(generation), "live")
            .await?;
        assert_eq!(proxy.get("good.example", &path).await?, "green");
        assert_eq!(proxy.get(SHOP, "/").await?, "blue");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs PostgreSQL and ENVOY_BIN"]
async fn postgres_keeps_the_status_of_a_deleted_host_while_it_serves() -> Result<(), TestError> {
    let (bed, proxy) = Bed::start().await?;
    let names = Vec::from_iter((0..12).map(|number| format!("{number}.example")));
    for name in &names {
        let generation = bed.put_host(name, "/", "green").await?;
        bed.reaches(name, Some(generation), "live").await?;
    }
    bed.client.batch_execute("truncate hosts").await?;
    bed.reaches(SHOP, None, "withheld").await?;
    assert_eq!(proxy.get(SHOP, "/").await?, "blue");

    for name in &names {
        bed.put_host(name, "/", "green").await?;
    }
    eventually("the end of the status", PATIENCE, || async {
        let select = "select from status where name = $1";
        ensure(
            bed.client.query(select, &[&SHOP]).await?.is_empty(),
            "it exists",
        )
    })
    .await?;
    assert_eq!(proxy.get(SHOP, "/").await?, "404");
    Ok(())
}
