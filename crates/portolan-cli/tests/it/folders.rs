//! Directories with folders, for `portolan check`, `serve` and `export`.

use std::io::Write as _;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use std::{fs, thread};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::check::{CLUSTERS, LISTENER, PORTOLAN, TABLE};
use crate::serve::{Server, write};

pub(crate) fn directory(files: &[(&str, &str)]) -> TempDir {
    let directory = TempDir::new().unwrap();
    for (name, text) in files {
        let path = directory.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    directory
}

/// Runs the command in the directory. Returns the exit code, and both outputs.
pub(crate) fn run(directory: &TempDir, line: &str, input: &str) -> (i32, String) {
    let mut process = Command::new(PORTOLAN)
        .current_dir(directory.path())
        .args(line.split(' '))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut stdin = process.stdin.take().unwrap();
    stdin.write_all(input.as_bytes()).unwrap();
    drop(stdin);
    let output = process.wait_with_output().unwrap();
    let text = String::from_utf8([output.stderr, output.stdout].concat()).unwrap();
    (output.status.code().unwrap(), text)
}

#[test]
fn a_shared_listener_needs_its_routes_in_each_folder() {
    let files = directory(&[
        ("listener.yaml", LISTENER),
        ("clusters.json", CLUSTERS),
        ("edge/routes.yaml", TABLE),
        ("inner/clusters.JSON", &CLUSTERS.replace("1.5s", "2s")),
    ]);
    let (code, output) = run(&files, "check . --format json", "");
    let report: Value = serde_json::from_str(&output).unwrap();
    let column = |list: &str, key: &str| -> Value {
        let entries = report[list].as_array().unwrap().iter();
        entries.map(|entry| entry[key].clone()).collect()
    };
    assert_eq!(code, 1);
    assert_eq!(column("groups", "folder"), json!([null, "edge", "inner"]));
    assert_eq!(column("groups", "served"), json!([false, true, false]));
    assert_eq!(
        column("findings", "kind"),
        json!(["missing", "override", "override"])
    );
    assert_eq!(column("findings", "folders")[0], json!(["inner"]));
    assert_eq!(column("findings", "line")[0], 11);

    let (code, output) = run(&files, "check . --exclude inner/", "");
    let expected = "\
nodes without a folder: not served, because the shared resources refer to some that only folders have
folder edge: 4 resources
4 resources: 0 errors, 0 warnings, 0 infos
";
    assert_eq!((code, &*output), (0, expected));
}

#[test]
fn annotations_have_the_line_and_keep_the_text_of_a_file_in_one_line() {
    let table = TABLE.replace("cluster: web", r#"cluster: "a\n::error::%0A""#);
    let files = directory(&[("a,b.yaml", &table)]);
    let (code, output) = run(&files, "check . --format github", "");
    let first = output.lines().next().unwrap();
    assert!(
        first.starts_with("::error file=a%2Cb.yaml,line=9,col=14,title=missing::"),
        "{first}"
    );
    assert!(first.ends_with(r"Cluster=a\n::error::%250A"), "{first}");
    assert_eq!((code, output.matches("\n::error").count()), (1, 0));
}

#[test]
fn standard_input_is_checked_and_warnings_can_fail() {
    let nothing = directory(&[]);
    let text = LISTENER.replace("ads: {}", "path_config_source: { path: /rds.yaml }");
    let (code, output) = run(&nothing, "check -", &text);
    assert!(
        code == 0 && output.starts_with("<stdin>:11:31: warning[local]"),
        "{output}"
    );
    assert_eq!(run(&nothing, "check - --deny-warnings", &text).0, 1);
    let declared = "check - --deny-warnings --external RouteConfiguration=routes";
    assert_eq!(run(&nothing, declared, &text).0, 0);
}

#[test]
fn the_help_has_the_limits() {
    let (_, help) = run(&directory(&[]), "serve --help", "");
    assert!(help.contains("64 MiB, 200 nested"), "{help}");
}

#[tokio::test]
async fn a_broken_file_stops_only_its_group_also_at_the_start() {
    let files = directory(&[("edge/a.yaml", "name: ["), ("inner/a.yaml", "[]")]);
    let path = files.path();
    write(path, "all.yaml", &["web"]);
    let mut server = Server::start(path);
    let mut inner = server.client("inner").await;
    let mut edge = server.client("edge").await;
    assert_eq!(inner.accept_names().await, ["web"]);

    write(path, "all.yaml", &["web", "shop"]);
    assert_eq!(inner.accept_names().await, ["shop"]);
    write(path, "edge/a.yaml", &["api"]);
    assert_eq!(edge.accept_names().await, ["api", "shop", "web"]);

    let _typo = server.client("egde").await;
    server.program.expect(r#"the group "egde" has no folder"#);
}

#[tokio::test]
async fn a_folder_replaces_a_shared_resource_only_for_its_group() {
    let files = directory(&[("all.json", CLUSTERS), ("edge/own.json", "[]")]);
    let server = Server::start(files.path());
    let mut edge = server.client("edge").await;
    let mut other = server.client("other").await;
    assert_eq!(edge.accept_names().await, other.accept_names().await);

    let own = files.path().join("edge/own.json");
    fs::write(&own, CLUSTERS.replace("1.5s", "2s")).unwrap();
    assert_eq!(edge.accept_names().await, ["web"]);
    write(files.path(), "more.yaml", &["shop"]);
    assert_eq!(other.accept_names().await, ["shop"]);
    assert_eq!(edge.accept_names().await, ["shop"]);
    fs::write(own, "[]").unwrap();
    assert_eq!(edge.accept_names().await, ["web"]);
}

#[tokio::test]
async fn a_file_that_becomes_empty_keeps_its_resources() {
    let files = directory(&[]);
    let path = files.path();
    write(path, "a.yaml", &["api"]);
    write(path, "b.yaml", &["web"]);
    let mut server = Server::start(path);

    fs::write(path.join("a.yaml"), "").unwrap();
    server
        .program
        .expect("its previous resources are still served");
    server
        .program
        .expect("a.yaml has no value, so its resources are kept until a restart");
    write(path, "b.yaml", &["web", "shop"]);
    let mut client = server.client("").await;
    let mut names = client.accept_names().await;
    if names.len() < 3 {
        names.extend(client.accept_names().await);
        names.sort();
    }
    assert_eq!(names, ["api", "shop", "web"]);

    fs::write(path.join("a.yaml"), "resources: []").unwrap();
    let response = client.responses.message().await.unwrap().unwrap();
    assert_eq!(response.removed_resources, ["api"]);
}

#[tokio::test]
async fn an_empty_directory_sends_nothing_until_it_has_resources() {
    let files = directory(&[]);
    let mut server = Server::start(files.path());
    let mut client = server.client("edge").await;
    server.program.expect("has no resources for this group");
    write(files.path(), "all.yaml", &["web"]);
    assert_eq!(client.accept_names().await, ["web"]);
}

#[tokio::test]
async fn a_folder_that_keeps_changing_delays_no_other_one() {
    let files = directory(&[("edge/a.yaml", "[]"), ("busy/a.yaml", "[]")]);
    let path = files.path();
    write(path, "edge/a.yaml", &["web"]);
    let mut server = Server::start(path);
    let mut edge = server.client("edge").await;
    assert_eq!(edge.accept_names().await, ["web"]);

    let busy = path.join("busy/a.yaml");
    let writer = thread::spawn(move || {
        // Ends with the folder.
        while fs::write(&busy, "[]").is_ok() {
            thread::sleep(Duration::from_millis(20));
        }
    });
    server.program.expect("busy are not read until they pause");
    write(path, "edge/a.yaml", &["web", "api"]);
    assert_eq!(edge.accept_names().await, ["api"]);
    fs::rename(path.join("busy"), path.join(".busy")).unwrap();
    writer.join().unwrap();
}

#[tokio::test]
async fn a_file_that_is_replaced_all_the_time_does_not_stop_its_folder() {
    let files = directory(&[("edge/busy.yaml", "[]")]);
    let folder = files.path().join("edge");
    write(&folder, "a.yaml", &["web"]);
    let server = Server::start(files.path());
    let mut edge = server.client("edge").await;
    assert_eq!(edge.accept_names().await, ["web"]);

    let (stop, stopped) = mpsc::channel::<()>();
    let busy = folder.clone();
    let writer = thread::spawn(move || {
        while stopped.recv_timeout(Duration::from_millis(100)) == Err(RecvTimeoutError::Timeout) {
            write(&busy, ".new", &["discovered"]);
            fs::rename(busy.join(".new"), busy.join("busy.yaml")).unwrap();
        }
    });
    assert_eq!(edge.accept_names().await, ["discovered"]);
    write(&folder, "a.yaml", &["web", "api"]);
    assert_eq!(edge.accept_names().await, ["api"]);
    drop(stop);
    writer.join().unwrap();
}

#[cfg(unix)]
#[test]
fn a_broken_link_stops_only_the_group_of_its_name() {
    let files = directory(&[("edge/clusters.json", CLUSTERS)]);
    std::os::unix::fs::symlink("nowhere", files.path().join("inner")).unwrap();
    let (code, output) = run(&files, "check .", "");
    let verdicts = "folder edge: 2 resources\nfolder inner: not served";
    assert!(code == 2 && output.contains(verdicts), "{output}");
}

#[test]
fn export_writes_a_valid_group_and_nothing_else() {
    let files = directory(&[
        ("in/listener.yaml", LISTENER),
        ("in/clusters.json", CLUSTERS),
        ("in/edge/routes.yaml", TABLE),
    ]);
    for (line, reason) in [
        ("export in --to out", "the folders for --group are \"edge\""),
        ("export in --to out --group egde", "names no folder"),
        (
            "export in --to in/out --group edge",
            "would be read as resources",
        ),
    ] {
        let (code, output) = run(&files, line, "");
        assert!(code == 1 && output.contains(reason), "{output}");
    }
    assert!(!files.path().join("out").exists());
    let expected =
        "wrote out/rds/routes.json\nwrote out/cds.json\nwrote out/lds.json\nout: 4 resources\n";
    let line = "export in --to out --group edge";
    assert_eq!(run(&files, line, ""), (0, expected.to_owned()));

    fs::write(files.path().join("in/generated.yaml"), "").unwrap();
    assert_eq!(run(&files, line, "").0, 1);
    let (_, bootstrap) = run(&files, "bootstrap --id a --files /xds", "");
    assert!(bootstrap.contains("path: /xds/cds.json"), "{bootstrap}");
}

#[test]
fn an_export_that_waits_for_another_writes_the_newest_files() {
    let files = directory(&[("in/clusters.json", CLUSTERS)]);
    let output = files.path().join("out");
    let earlier = portolan_files::SubscriptionFiles::new(&output).unwrap();
    let lock = earlier.lock().unwrap();
    thread::scope(|scope| {
        let waiting = scope.spawn(|| run(&files, "export in --to out", ""));
        // A run that ignores the lock, or that keeps what it read before, uses this time to take the old file.
        thread::sleep(Duration::from_secs(2));
        assert!(!output.join("cds.json").exists());
        let newer = CLUSTERS.replace("1.5s", "7s");
        fs::write(files.path().join("in/.new"), newer).unwrap();
        fs::rename(
            files.path().join("in/.new"),
            files.path().join("in/clusters.json"),
        )
        .unwrap();
        drop(lock);
        assert_eq!(waiting.join().unwrap().0, 0);
    });
    let clusters = fs::read_to_string(output.join("cds.json")).unwrap();
    assert!(clusters.contains("\"7s\""), "{clusters}");
}

#[cfg(target_os = "linux")]
#[test]
fn folders_whose_names_are_not_utf_8_are_reported_and_not_merged() {
    use std::os::unix::ffi::OsStrExt as _;

    let files = directory(&[("clusters.json", CLUSTERS)]);
    for (name, cluster) in [(b"shop\xe9", "one"), (b"shop\xe8", "other")] {
        let folder = files.path().join(std::ffi::OsStr::from_bytes(name));
        fs::create_dir(&folder).unwrap();
        write(&folder, "all.yaml", &[cluster]);
    }
    let (code, output) = run(&files, "check . --deny-warnings", "");
    assert_eq!(code, 1, "{output}");
    assert_eq!(
        output.matches("its name is not UTF-8").count(),
        2,
        "{output}"
    );
    assert!(output.contains("2 resources: 0 errors"), "{output}");
}

#[test]
fn json_output_escapes_the_characters_that_act_on_a_terminal() {
    let name = r"\u009b\u202eweb";
    let table = TABLE.replace("name: all", &format!("name: \"{name}\""));
    let files = directory(&[
        ("old/listener.yaml", LISTENER),
        ("old/clusters.json", CLUSTERS),
        ("old/routes.yaml", &table),
        ("new/listener.yaml", LISTENER),
        ("new/clusters.json", CLUSTERS),
        (
            "new/routes.yaml",
            &table.replace("cluster: web", "cluster: api"),
        ),
        ("new/\u{9b}\u{202e}web.pb", ""),
    ]);
    for line in [
        "check new --format json",
        "plan old new --json",
        "explain old http://shop/ --json",
    ] {
        let (_, output) = run(&files, line, "");
        assert!(!output.contains(['\u{9b}', '\u{202e}']), "{line}");
        assert!(output.contains(name), "{line}: {output}");
        serde_json::from_str::<Value>(&output).unwrap();
    }
}

#[test]
fn a_plan_locates_shared_and_own_routes_for_each_folder() {
    let moved = TABLE.replace("cluster: web", "cluster: api");
    let own = format!(
        "\n\n{}",
        TABLE.replace(
            "route: { cluster: web }",
            "direct_response: { status: 403 }"
        )
    );
    let files = directory(&[
        ("old/listener.yaml", LISTENER),
        ("old/clusters.json", CLUSTERS),
        ("old/routes.yaml", TABLE),
        ("new/listener.yaml", LISTENER),
        ("new/clusters.json", CLUSTERS),
        ("new/routes.yaml", &moved),
        ("new/a/none.yaml", "resources: []"),
        ("new/b/routes.yaml", &own),
        ("new/c/none.yaml", "resources: []"),
    ]);
    let plan: Value = serde_json::from_str(&run(&files, "plan old new --json", "").1).unwrap();
    let mut places = Vec::new();
    for edit in plan["edits"].as_array().unwrap() {
        let source = &edit["after"]["source"];
        let file = source["file"].as_str().unwrap().replace('\\', "/");
        places.push(json!([edit["groups"], file, source["line"]]));
    }
    let expected = [
        json!([["b"], "new/b/routes.yaml", 10]),
        json!([[null, "a", "c"], "new/routes.yaml", 8]),
    ];
    places.sort_by_key(Value::to_string);
    assert_eq!(places, expected);
}
