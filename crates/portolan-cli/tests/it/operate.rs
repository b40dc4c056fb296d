//! The commands for the person on call, against `portolan serve` and against a server of a user.

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use portolan::admin::{Commands, Token};
use portolan::core::well_known::CLUSTER;
use portolan::prelude::*;
use portolan::server::transport::TlsFiles;
use portolan::steering::Steering;
use portolan_harness::{Delta, Identity, connect};
use serde_json::Value;
use tempfile::TempDir;

use crate::serve::{Server, write};

pub(crate) const TOKEN: &str = "the-token-of-the-operators";
/// Markup, a change of colour and of the title, a forged line, and a change of direction.
const HOSTILE: &str = "<b>\u{1b}[31m\u{1b}]0;x\u{7}\r\nOK.\u{9b}\u{202e}";
const ESCAPED: &str = r"<b>\u001b[31m\u001b]0;x\u0007\u000d\nOK.\u009b\u202e";

/// Runs the command for the control plane at `url`. Returns the exit code, and both outputs.
pub(crate) fn portolan(url: &str, args: &[&str], input: &str) -> (i32, String) {
    let mut process = Command::new(env!("CARGO_BIN_EXE_portolan"))
        .args(args)
        .env("PORTOLAN_URL", url)
        .env("PORTOLAN_TOKEN", TOKEN)
        .env_remove("PORTOLAN_TOKEN_FILE")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let _ = process.stdin.take().unwrap().write_all(input.as_bytes());
    let output = process.wait_with_output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text)
}

#[track_caller]
pub(crate) fn expect(url: &str, args: &[&str], input: &str, code: i32, part: &str) -> String {
    let (found, text) = portolan(url, args, input);
    assert!(
        found == code && text.contains(part),
        "{args:?} ended with {found}:\n{text}"
    );
    text
}

/// Repeats a command until its output contains `part`.
#[track_caller]
pub(crate) fn eventually(url: &str, args: &[&str], part: &str) -> (i32, String) {
    let deadline = Instant::now() + Duration::from_mins(1);
    loop {
        let (code, text) = portolan(url, args, "");
        if text.contains(part) {
            return (code, text);
        }
        assert!(
            Instant::now() < deadline,
            "{args:?} lacks {part:?}:\n{text}"
        );
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Serves the directory with commands. Also returns the address of the page.
pub(crate) fn serve(directory: &Path, options: &[&str]) -> (Server, String) {
    let token = directory.join(".token");
    std::fs::write(&token, TOKEN).unwrap();
    let own = [
        "--admin",
        "0",
        "--command-token-file",
        token.to_str().unwrap(),
    ];
    let mut server = Server::start_with(directory, &[&own, options].concat());
    let line = server.program.expect("the fleet is at ");
    let url = line[line.find("http://").unwrap()..]
        .split('"')
        .next()
        .unwrap()
        .to_owned();
    (server, url)
}

/// Answers each response. NACKs those with the cluster `invalid`.
pub(crate) fn keep_answering(mut client: Delta) {
    tokio::spawn(async move {
        while let Ok(Some(response)) = client.responses.message().await {
            let is_invalid = response
                .resources
                .iter()
                .any(|resource| resource.name == "invalid");
            client.answer(&response, is_invalid.then_some(HOSTILE));
        }
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_shows_its_effect_and_asks_first() {
    let directory = TempDir::new().unwrap();
    write(directory.path(), "all.yaml", &["web"]);
    let (mut server, url) = serve(directory.path(), &[]);
    keep_answering(server.client("edge").await);
    assert_eq!(eventually(&url, &["status"], "1 on the latest").0, 0);
    write(directory.path(), "all.yaml", &["web", "invalid"]);
    assert_eq!(eventually(&url, &["status", "edge"], "1 NACKing").0, 1);
    let line = server.program.expect("client NACKed");
    assert!(
        line.contains("error=\"<b>") && !line.contains(char::is_control),
        "{line}"
    );
    expect(&url, &["diff", "edge"], "", 0, "added cluster invalid");
    expect(
        &url,
        &["resend-nacked", "--node", "proxy", "-y"],
        "",
        1,
        "but nodes NACK",
    );

    expect(
        &url,
        &["rollback", "edge", "--dry-run"],
        "",
        0,
        "removed cluster invalid",
    );
    expect(&url, &["rollback", "edge"], "n\n", 3, "nothing happened");
    expect(&url, &["rollback", "edge"], "", 3, "use --yes");
    expect(
        &url,
        &["release", "edge", "--yes"],
        "",
        3,
        "nothing happened: group \"edge\" has no rollback",
    );
    expect(
        &url,
        &["rollback", "egde", "--yes"],
        "",
        2,
        "no group \"egde\"",
    );
    expect(
        &url,
        &["rollback", "edge", "--author", "ada"],
        "y\nbad cluster\n",
        0,
        "All nodes have ACKed",
    );
    let (code, text) = eventually(&url, &["status"], "portolan release edge");
    assert!(
        code == 1 && text.contains("ada") && text.contains("bad cluster"),
        "{text}"
    );
    let text = expect(&url, &["release", "edge", "--yes"], "", 1, "but nodes NACK");
    assert!(
        text.contains("still the one that was rolled back"),
        "{text}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_and_the_status_name_the_command_that_confirms_a_deletion() {
    let directory = TempDir::new().unwrap();
    write(directory.path(), "all.yaml", &["web"]);
    let (mut server, url) = serve(directory.path(), &[]);
    keep_answering(server.client("edge").await);
    eventually(&url, &["status"], "1 on the latest");
    std::fs::remove_file(directory.path().join("all.yaml")).unwrap();
    let line = server.program.expect("mass deletion denied");
    assert!(
        line.contains("run `portolan confirm`, or restart with --allow-mass-deletion"),
        "{line}"
    );

    let (_, status) = eventually(&url, &["status"], "portolan confirm --id");
    let offered = status
        .lines()
        .find_map(|line| line.trim().strip_prefix("portolan "))
        .unwrap();
    expect(
        &url,
        &["confirm", "edge", "--id", "0", "--yes"],
        "",
        3,
        "nothing happened",
    );
    expect(
        &url,
        &offered.split(' ').collect::<Vec<_>>(),
        "y\n",
        0,
        "All nodes have ACKed",
    );
    assert_eq!(eventually(&url, &["status"], "OK.").0, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_whole_fleet_returns_to_a_time_until_it_is_released() {
    let directory = TempDir::new().unwrap();
    write(directory.path(), "all.yaml", &["web"]);
    let (server, url) = serve(directory.path(), &[]);
    for group in ["a", "b"] {
        let channel = connect(&server.address).await.unwrap();
        keep_answering(Delta::open(channel, group, &[CLUSTER]).await.unwrap());
    }
    eventually(&url, &["status"], "2 on the latest");
    let good = humantime::format_rfc3339_millis(std::time::SystemTime::now()).to_string();
    write(directory.path(), "all.yaml", &["web", "invalid"]);
    eventually(&url, &["status"], "2 NACKing");

    expect(
        &url,
        &["rollback", "--all", "-y"],
        "",
        2,
        "needs a label or a time",
    );
    expect(
        &url,
        &["rollback", "--all", "--to", "v1", "-y"],
        "",
        2,
        "label \"v1\"",
    );
    expect(
        &url,
        &["rollback", "--all", "--at", "1h", "-y"],
        "",
        2,
        "no group on this replica",
    );
    let rollback = ["rollback", "--all", "--at", &good, "-y", "--author", "ada"];
    let text = expect(&url, &rollback, "", 0, "2 of 2 nodes ACKed");
    assert!(text.contains("2 groups with 2 nodes"), "{text}");
    expect(&url, &rollback, "", 3, "already rolled back");
    assert!(
        eventually(&url, &["status"], "portolan release --all")
            .1
            .contains("ada")
    );

    write(directory.path(), "all.yaml", &["web", "api"]);
    for group in ["a", "b"] {
        eventually(&url, &["diff", group], "added cluster api");
    }
    expect(
        &url,
        &["release", "--all", "-y"],
        "",
        0,
        "2 of 2 nodes ACKed",
    );
    eventually(&url, &["status"], "OK.");
    expect(&url, &["release", "--all", "-y"], "", 3, "nothing happened");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollout_can_be_cancelled_and_completed() {
    let directory = TempDir::new().unwrap();
    write(directory.path(), "all.yaml", &["web"]);
    let (server, url) = serve(directory.path(), &["--rollout", "50%", "--soak", "1h"]);
    keep_answering(server.client("edge").await);
    eventually(&url, &["status"], "1 on the latest");
    for (cluster, command, state) in [
        ("a", "cancel-rollout", "model, rolled back"),
        ("b", "complete-rollout", "model, served"),
    ] {
        write(directory.path(), "all.yaml", &["web", cluster]);
        eventually(&url, &["status", "edge"], "A change is on its way");
        assert_eq!(eventually(&url, &["status", "edge"], "1 of 2").0, 3);
        expect(
            &url,
            &["diff", "edge"],
            "",
            0,
            &format!("added cluster {cluster}"),
        );
        expect(
            &url,
            &[command, "--all", "-y"],
            "",
            0,
            "All nodes have ACKed",
        );
        // The next change ends the rollback of a cancelled rollout, so no release is offered.
        let (code, status) = portolan(&url, &["status"], "");
        assert_eq!(code, i32::from(command == "cancel-rollout"), "{status}");
        assert!(!status.contains("portolan release"), "{status}");
        expect(&url, &["history", "edge"], "", 0, state);
        expect(
            &url,
            &[command, "edge", "-y"],
            "",
            3,
            "has no rollout in progress",
        );
    }
}

fn labelled(
    model: &Vec<&'static str>,
    _: &String,
    out: &mut SnapshotBuilder,
) -> Result<(), ResourceError> {
    for name in model {
        out.add(&build::static_cluster(*name, []))?;
    }
    out.set_label(CLUSTER, format!("{}{HOSTILE}", model.len()));
    Ok(())
}

/// A control plane of a user, with the page on its tonic server, which speaks only HTTP/2. Returns its address.
fn embedded(tls: Option<TlsFiles>) -> (ControlPlane<Vec<&'static str>, String>, String) {
    let plane = ControlPlane::builder(NodeCluster::default(), labelled)
        .with_steering(Steering::builder())
        .start();
    let admin = plane.admin_with_commands(Commands::for_token(Token::new(TOKEN).unwrap()));
    let routes = plane
        .xds()
        .routes()
        .into_axum_router()
        .nest("/fleet/", admin.routes());
    let incoming = Incoming::bind("127.0.0.1:0").unwrap();
    let address = incoming.local_addr().unwrap().to_string();
    let mut serve = plane.serve(incoming).with_routes(routes.into());
    if let Some(files) = tls {
        serve = serve.with_tls(files.load().unwrap());
    }
    tokio::spawn(serve.until(std::future::pending::<()>()));
    (plane, address)
}

#[tokio::test(flavor = "multi_thread")]
async fn texts_of_clients_and_users_stay_text_in_the_terminal() {
    let (plane, address) = embedded(None);
    let url = format!("http://{address}/fleet/");
    plane.publish(vec!["web"]).await.unwrap();
    let channel = connect(address).await.unwrap();
    keep_answering(Delta::open(channel, HOSTILE, &[CLUSTER]).await.unwrap());
    eventually(&url, &["status"], "1 on the latest");
    plane
        .publish(vec!["web", "invalid", HOSTILE])
        .await
        .unwrap();
    let (_, status) = eventually(&url, &["status"], "1 NACKing");
    let row = status
        .lines()
        .find(|line| line.contains("nacking"))
        .unwrap();
    assert!(
        row.starts_with(ESCAPED) && row.contains("NACK: <b>"),
        "{row}"
    );

    let signed = [
        "rollback", HOSTILE, "--yes", "--author", HOSTILE, "--reason", HOSTILE,
    ];
    expect(&url, &signed, "", 0, ESCAPED);
    let (_, status) = eventually(&url, &["status"], "A rollback is in effect");
    assert!(
        !status.contains("portolan release"),
        "the name cannot be pasted:\n{status}"
    );
    for args in [
        &["status"][..],
        &["history", HOSTILE],
        &["diff", HOSTILE],
        &["release", HOSTILE, "--dry-run"],
    ] {
        let (_, text) = portolan(&url, args, "");
        let (_, json) = portolan(&url, &[args, &["--json"]].concat(), "");
        assert!(text.contains(ESCAPED), "{args:?}: {text}");
        let acts = |c: char| (c.is_control() && c != '\n') || c == '\u{202e}';
        assert!(
            !text.contains(acts) && !text.contains("\nOK.") && !json.contains(acts),
            "{args:?}"
        );
        let json: Value = serde_json::from_str(&json).unwrap();
        assert!(
            json.to_string()
                .contains(Value::from(HOSTILE).to_string().trim_matches('"')),
            "{args:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_verifies_the_certificate_of_an_https_address() {
    let directory = TempDir::new().unwrap();
    let file = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    for name in ["right", "wrong"] {
        let identity = Identity::self_signed("127.0.0.1");
        std::fs::write(file(name), identity.chain()).unwrap();
        std::fs::write(file(&format!("{name}.key")), identity.key()).unwrap();
    }
    let (_plane, address) = embedded(Some(TlsFiles::new(file("right"), file("right.key"))));
    let url = format!("https://{address}/fleet");
    expect(&url, &["status", "--ca", &file("right")], "", 0, "0 nodes");
    expect(
        &url,
        &["status", "--ca", &file("wrong")],
        "",
        2,
        "invalid peer certificate",
    );
    expect(
        &format!("https://{address}"),
        &["status", "--ca", &file("right")],
        "",
        2,
        "the fleet page",
    );
    for url in [
        format!("ftp://{address}"),
        format!("http://user:secret@{address}"),
        format!("http://{address}99999"),
    ] {
        expect(&url, &["status"], "", 2, "expected http://HOST:PORT");
    }
}

#[test]
fn the_reference_and_the_completions_have_all_subcommands() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/command.md");
    let (_, generated) = portolan("", &["reference"], "");
    assert!(
        generated == std::fs::read_to_string(page).unwrap(),
        "run: cargo run -q -p portolan-cli -- reference > docs/reference/command.md"
    );
    for shell in ["bash", "zsh", "fish"] {
        expect("", &["completions", shell], "", 0, "release-quarantine");
    }
}
