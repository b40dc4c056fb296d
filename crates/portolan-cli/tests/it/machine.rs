//! `portolan serve` on a machine with faults: output that cannot be written, few file descriptors, a missing directory.

use std::fs;
use std::io::{BufRead as _, BufReader, Lines, PipeReader, Read as _, pipe};
use std::net::TcpStream;
use std::process::{Child, Command};
use std::time::Duration;

use portolan::core::well_known::CLUSTER;
use portolan::prelude::build;
use portolan_harness::{Delta, connect, raise_open_file_limit};
use tempfile::TempDir;

use crate::operate::eventually;
use crate::production::get;
use crate::serve::write;

const TIMEOUT: Duration = Duration::from_mins(1);

/// A server whose output goes into one pipe. The test reads it only until the start is complete.
struct PipedServer {
    process: Child,
    output: Option<Lines<BufReader<PipeReader>>>,
    directory: TempDir,
    xds: String,
    metrics: String,
    page: String,
}

impl PipedServer {
    /// `setup` is a command of the shell that becomes the server.
    fn start(setup: &str, options: &[&str]) -> Self {
        // The tests of this module together hold hundreds of connections.
        raise_open_file_limit();
        let directory = TempDir::new().unwrap();
        write(directory.path(), "all.yaml", &["web"]);
        let (reader, writer) = pipe().unwrap();
        let process = Command::new("sh")
            .args(["-c", &format!("{setup} && exec \"$0\" \"$@\"")])
            .args([env!("CARGO_BIN_EXE_portolan"), "serve"])
            .arg(directory.path())
            .args(["--listen=127.0.0.1:0", "--metrics=0", "--admin=0"])
            .args(options)
            .stdout(writer.try_clone().unwrap())
            .stderr(writer)
            .spawn()
            .unwrap();
        let mut output = BufReader::new(reader).lines();
        Self {
            process,
            directory,
            metrics: text_after(&mut output, "metrics and probes are at "),
            xds: text_after(&mut output, "serving xDS on "),
            page: text_after(&mut output, "the fleet is at "),
            output: Some(output),
        }
    }

    /// A new node with its own connection, after it has received its clusters. `None` if the server refuses it.
    async fn node(&self, id: &str) -> Option<Delta> {
        let channel = connect(&self.xds).await.ok()?;
        let client = Delta::open_as(channel, build::node(id, "edge"), &[CLUSTER]).await;
        let mut client = client.ok()?;
        assert!(client.accept_names().await.contains(&"web".to_owned()));
        Some(client)
    }

    /// Adds the cluster `api` to the files. Each of the `warnings` has a line of more than 50 kB.
    fn change(&self, warnings: usize) {
        let mut text = format!("- {{ \"@type\": {CLUSTER}, name: api, type: STATIC }}\n");
        text += "- \"@type\": type.googleapis.com/envoy.config.route.v3.RouteConfiguration\n  name: routes\n  virtual_hosts:\n";
        // A warning names both routes. A few long warnings take much less CPU time than thousands of short ones.
        let name = "r".repeat(25_000);
        let route = format!(
            "{{ name: {name}, match: {{ prefix: / }}, direct_response: {{ status: 200 }} }}"
        );
        for number in 0..warnings {
            text += &format!(
                "  - {{ name: h{number}, domains: [h{number}], routes: [{route}, {route}] }}\n"
            );
        }
        fs::write(self.directory.path().join("more.yaml"), text).unwrap();
    }

    async fn until_lines_are_dropped(&self) {
        let wait = async {
            let none = "\nportolan_dropped_log_lines_total 0\n";
            loop {
                let metrics = get(&self.metrics, "/metrics");
                assert!(metrics.contains("\nportolan_dropped_log_lines_total "));
                if !metrics.contains(none) {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, wait).await.unwrap();
    }

    async fn terminate(&mut self) {
        let id = self.process.id().to_string();
        assert!(Command::new("kill").arg(id).status().unwrap().success());
        let wait = async {
            while self.process.try_wait().unwrap().is_none() {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, wait).await.unwrap();
        assert!(self.process.wait().unwrap().success());
    }
}

impl Drop for PipedServer {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn text_after(output: &mut Lines<BufReader<PipeReader>>, start: &str) -> String {
    for line in output {
        if let Some((_, rest)) = line.unwrap().split_once(start) {
            return rest.split('"').next().unwrap().to_owned();
        }
    }
    panic!("no line with {start:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_with_a_warning_arrives_although_the_output_is_closed() {
    for format in ["--log-format=text", "--log-format=json"] {
        let mut server = PipedServer::start("true", &[format]);
        let mut client = server.node("proxy").await.unwrap();
        server.output = None;
        server.change(1);
        assert_eq!(client.accept_names().await, ["api"]);
        server.until_lines_are_dropped().await;
        server.terminate().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn output_that_is_not_read_stops_neither_changes_nor_the_shutdown() {
    let mut server = PipedServer::start("true", &[]);
    let mut client = server.node("proxy").await.unwrap();
    // A pipe holds 64 KiB.
    server.change(4);
    assert_eq!(client.accept_names().await, ["api"]);
    server.node("late").await.unwrap();
    server.terminate().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_queue_drops_lines_and_reports_their_number() {
    let mut server = PipedServer::start("true", &[]);
    server.change(100);
    server.until_lines_are_dropped().await;
    let mut output = server.output.take().unwrap();
    let read = move || text_after(&mut output, "because it could not be written lines=");
    let lines = tokio::time::timeout(TIMEOUT, tokio::task::spawn_blocking(read)).await;
    let lines = lines.unwrap().unwrap();
    assert!(lines.parse::<u64>().unwrap() > 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_low_soft_limit_of_open_files_does_not_limit_the_nodes() {
    let server = PipedServer::start("ulimit -S -n 32", &[]);
    let mut nodes = Vec::new();
    for number in 0..40 {
        nodes.push(server.node(&format!("proxy-{number}")).await.unwrap());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_connections_appear_in_the_status_and_the_metrics() {
    // With fewer, the other files of the process would not fit into their eighth.
    let server = PipedServer::start("ulimit -n 200", &[]);
    let mut nodes = Vec::new();
    while let Some(node) = server.node(&format!("proxy-{}", nodes.len())).await {
        nodes.push(node);
    }
    assert_eq!(nodes.len(), 175);
    let (code, text) = eventually(&server.page, &["status"], "Connections are refused");
    assert!(code == 1 && text.contains("its maximum of 175"), "{text}");
    let series = "portolan_connections_refused_total{reason=\"too_many_connections\"}";
    let metrics = get(&server.metrics, "/metrics");
    assert!(metrics.contains(series) && !metrics.contains(&format!("{series} 0")));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_fails_while_a_limit_of_streams_or_groups_refuses_a_proxy() {
    for (flag, reason) in [
        ("--max-streams=1", "limit of 1 streams"),
        ("--max-groups=1", "limit of 1 node groups"),
    ] {
        let server = PipedServer::start("true", &[flag]);
        let _first = server.node("first").await.unwrap();
        let channel = connect(&server.xds).await.unwrap();
        if let Ok(mut second) = Delta::open(channel, "second", &[CLUSTER]).await {
            second.next().await.unwrap_err();
        }
        let (code, text) = eventually(&server.page, &["status"], "a stream was refused");
        assert!(code == 1 && text.contains(reason), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_to_the_page_and_the_metrics_stop_nothing() {
    let server = PipedServer::start("ulimit -n 64", &[]);
    let mut client = server.node("proxy").await.unwrap();
    let mut idle = Vec::new();
    for url in [&server.metrics, &server.page] {
        for _ in 0..64 {
            idle.push(TcpStream::connect(url.trim_start_matches("http://")).unwrap());
        }
    }
    idle[0].set_read_timeout(Some(TIMEOUT)).unwrap();
    assert_eq!(idle[0].read(&mut [0]).unwrap(), 0);
    server.change(0);
    assert_eq!(client.accept_names().await, ["api"]);
    assert!(get(&server.metrics, "/livez").contains("200 OK"));
    eventually(&server.page, &["status"], "1 on the latest");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_arrives_after_a_passing_fault_of_the_envoy_gate() {
    let machine = TempDir::new().unwrap();
    let temporary = machine.path().join("tmp");
    fs::create_dir(&temporary).unwrap();
    let setup = format!("export TMPDIR='{}'", temporary.display());
    // The program `true` accepts each bootstrap.
    let server = PipedServer::start(&setup, &["--envoy", "true"]);
    let mut client = server.node("proxy").await.unwrap();

    fs::remove_dir(&temporary).unwrap();
    server.change(0);
    let (code, text) = eventually(&server.page, &["status"], "A gate cannot check the change");
    assert!(code == 1 && text.contains("No such file"), "{text}");
    fs::create_dir(&temporary).unwrap();
    assert_eq!(client.accept_names().await, ["api"]);
}
