//! The files of Envoy's filesystem subscription. `cargo xtask interop` lets a real Envoy follow them.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use portolan_core::Snapshot;
use portolan_files::{FileFormat, Reader, SubscriptionFiles, merge};
use portolan_resources::{AddTyped, build};
use tempfile::TempDir;

use crate::{names, read};

fn files(directory: &TempDir) -> SubscriptionFiles {
    let files = SubscriptionFiles::new(directory.path()).unwrap();
    let files = files.with_warming_time(Duration::ZERO);
    files.with_grace_period(Duration::ZERO)
}

fn snapshot(text: &str) -> Snapshot {
    let text = text.replace("@E", "'@type': type.googleapis.com/envoy");
    merge(&[read(&text)]).snapshot().clone()
}

/// A listener whose routes lead to one EDS cluster.
fn to_cluster(name: &str) -> Snapshot {
    let mut snapshot = snapshot(&format!(
        "{{@E.config.route.v3.RouteConfiguration, name: routes, virtual_hosts: {{routes: {{route: {{cluster: {name}}}}}}}}}"
    ))
    .edit();
    let listener = build::http_listener("in", "127.0.0.1:80".parse().unwrap(), "routes");
    snapshot.add(&listener).unwrap();
    snapshot.add(&build::eds_cluster(name)).unwrap();
    snapshot.build()
}

fn texts(paths: &[PathBuf]) -> Vec<&str> {
    paths.iter().map(|path| path.to_str().unwrap()).collect()
}

fn clusters(directory: &Path) -> Vec<String> {
    names(&Reader::new().read_file(directory.join("cds.json")).unwrap())
}

#[test]
fn a_new_cluster_precedes_its_route_and_the_old_one_is_removed_last() {
    for (format, extension) in [(FileFormat::Json, "json"), (FileFormat::Binary, "pb")] {
        let directory = TempDir::new().unwrap();
        let write = |name| {
            files(&directory)
                .with_format(format)
                .write(&to_cluster(name))
        };
        let named = |stems: &[&str]| -> Vec<_> {
            let stems = stems.iter();
            stems.map(|stem| format!("{stem}.{extension}")).collect()
        };
        let first = write("old").unwrap();
        assert_eq!(
            texts(first.replaced()),
            named(&["eds/old", "rds/routes", "cds", "lds"])
        );
        let second = write("new").unwrap();
        assert_eq!(
            texts(second.replaced()),
            named(&["eds/new", "cds", "rds/routes", "cds"])
        );
        assert_eq!(texts(second.removed()), named(&["eds/old"]));
        assert_eq!(write("new").unwrap(), Default::default());
    }
}

#[test]
fn an_interrupted_change_has_both_clusters_and_can_be_continued() {
    let directory = TempDir::new().unwrap();
    let (files, path) = (files(&directory), directory.path());
    files.write(&to_cluster("old")).unwrap();
    // A folder in place of the temporary file stops the writer at the routes.
    fs::create_dir(path.join("rds/.new")).unwrap();
    files.write(&to_cluster("new")).unwrap_err();
    assert_eq!(clusters(path), ["Cluster new", "Cluster old"]);
    fs::remove_dir(path.join("rds/.new")).unwrap();
    files.write(&to_cluster("new")).unwrap();
    assert_eq!(clusters(path), ["Cluster new"]);
}

#[test]
fn config_sources_name_the_files_where_envoy_finds_them() {
    let directory = TempDir::new().unwrap();
    let files = files(&directory).with_path_for_envoy("/etc/xds/");
    files.write(&to_cluster("../a")).unwrap();
    let text = |file| fs::read_to_string(directory.path().join(file)).unwrap();
    assert!(text("cds.json").contains(r#""path": "/etc/xds/eds/%2E.%2Fa.json""#));
    assert!(text("lds.json").contains(r#""path": "/etc/xds/rds/routes.json""#));
    assert!(!text("eds/%2E.%2Fa.json").contains("resources"));

    let long = |end| to_cluster(&format!("{}{end}", "x".repeat(300)));
    let [one, other] = ["a", "b"].map(|end| files.write(&long(end)).unwrap());
    assert_ne!(one.replaced()[0], other.replaced()[0]);
}

#[test]
fn a_removed_runtime_layer_becomes_empty() {
    let directory = TempDir::new().unwrap();
    let layer = snapshot("{@E.service.runtime.v3.Runtime, name: flags, layer: {faults: on}}");
    files(&directory).write(&layer).unwrap();
    files(&directory).write(&snapshot("[]")).unwrap();
    let text = fs::read_to_string(directory.path().join("rtds/flags.json")).unwrap();
    assert!(text.contains("flags") && !text.contains("faults"), "{text}");
}

#[cfg(unix)]
#[test]
fn other_users_cannot_read_secrets() {
    use std::os::unix::fs::PermissionsExt;

    let directory = TempDir::new().unwrap();
    let mut secret = Snapshot::builder();
    secret
        .add(&build::tls_certificate("web", "chain", "key"))
        .unwrap();
    files(&directory).write(&secret.build()).unwrap();
    let metadata = fs::metadata(directory.path().join("sds/web.json")).unwrap();
    assert_eq!(metadata.permissions().mode() & 0o007, 0);
}

#[test]
fn an_unsupported_snapshot_or_a_foreign_file_changes_nothing() {
    let directory = TempDir::new().unwrap();
    let vhds = "{@E.config.route.v3.RouteConfiguration, name: r, vhds: {config_source: {ads: {}}}}";
    let error = files(&directory).write(&snapshot(vhds)).unwrap_err();
    assert!(error.to_string().contains("Vhds.config_source"), "{error}");
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);

    fs::write(directory.path().join("lds.json"), "mine").unwrap();
    let error = files(&directory).write(&to_cluster("web")).unwrap_err();
    assert!(error.to_string().contains("lds.json: exists"), "{error}");
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
}

#[test]
fn deleting_the_last_listener_needs_a_permission() {
    let directory = TempDir::new().unwrap();
    files(&directory).write(&to_cluster("web")).unwrap();
    let error = files(&directory).write(&snapshot("[]")).unwrap_err();
    assert_eq!(error.to_string(), "the change deletes 1 of 1 listeners");
    assert_eq!(clusters(directory.path()), ["Cluster web"]);
    let allowed = files(&directory).allow_mass_deletion();
    allowed.write(&snapshot("[]")).unwrap();
    assert!(clusters(directory.path()).is_empty());
}
