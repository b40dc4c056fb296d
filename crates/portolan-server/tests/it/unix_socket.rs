//! Serving on a Unix socket.

use std::io::ErrorKind;

use portolan_server::transport::Incoming;
use tokio::sync::oneshot;
use tonic::transport::Endpoint;

use crate::client::{Client, SOTW, bodies, clusters};
use crate::loopback::server;
use crate::source::TestSource;

#[tokio::test]
async fn a_client_is_served_until_the_shutdown_and_the_next_server_takes_the_path() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("xds.sock");
    for body in [b"1", b"2"] {
        let xds = server(&TestSource::with_clusters(&[("a", body)]));
        let (stop, stopped) = oneshot::channel::<()>();
        let serving = tokio::spawn(
            xds.serve(Incoming::bind_unix(&path).unwrap())
                .until(stopped),
        );
        let endpoint = Endpoint::from_shared(format!("unix://{}", path.display())).unwrap();
        let mut client = Client::open_on(endpoint.connect().await.unwrap(), SOTW).await;
        client.send(&clusters("n"));
        assert_eq!(bodies(&client.response().await), [body]);
        let node = xds.status().node("n").unwrap();
        assert_eq!(node.streams()[0].info().peer().address(), None);

        let in_use = Incoming::bind_unix(&path).unwrap_err();
        assert_eq!(in_use.kind(), ErrorKind::AddrInUse);
        drop((client, stop));
        serving.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn another_kind_of_file_is_not_replaced_and_errors_name_the_path() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("file");
    std::fs::write(&file, "data").unwrap();
    let others = ["no/such".to_owned(), "long".repeat(50)].map(|name| directory.path().join(name));
    for path in others.iter().chain([&file]) {
        let error = Incoming::bind_unix(path).unwrap_err().to_string();
        assert!(error.contains(path.to_str().unwrap()), "{error}");
    }
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "data");
}
