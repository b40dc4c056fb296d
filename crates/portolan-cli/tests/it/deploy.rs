//! The deployments in `deploy/` start the command with flags, volumes and probes that work together.

use std::fs;
use std::path::{Path, PathBuf};

use portolan_harness::{Authority, Program};
use serde_json::Value;
use tempfile::TempDir;

use crate::operate::{TOKEN, portolan};
use crate::production::get;

fn deployed(path: &str) -> PathBuf {
    let manifest = Path::new(env!("CARGO_MANIFEST_DIR"));
    manifest.join("../../deploy").join(path)
}

fn last_document(path: &str) -> Value {
    let text = fs::read_to_string(deployed(path)).unwrap();
    serde_saphyr::from_str(text.rsplit("\n---\n").next().unwrap()).unwrap()
}

fn texts<'a>(list: &'a Value, pointer: &'a str) -> impl Iterator<Item = &'a str> {
    let items = list.as_array().unwrap().iter();
    items.map(move |item| item.pointer(pointer).unwrap().as_str().unwrap())
}

/// Creates the mounted directories below `root`, with the files that the manual puts there.
fn mount<'a>(root: &Path, mounts: impl Iterator<Item = &'a str>) {
    for path in mounts {
        let directory = root.join(path.trim_start_matches('/'));
        fs::create_dir_all(&directory).unwrap();
        let put = |name: &str, text: &str| fs::write(directory.join(name), text).unwrap();
        match path.rsplit('/').next().unwrap() {
            "resources" => {
                for name in ["listener.yaml", "routes.yaml"] {
                    let file = deployed("compose/resources").join(name);
                    put(name, &fs::read_to_string(file).unwrap());
                }
            }
            "tokens" => {
                put("page", "the-token-of-the-page");
                put("command", TOKEN);
            }
            "tls" | "etcd" => {
                let authority = Authority::default();
                let identity = authority.issue(&["portolan"]);
                put("tls.crt", identity.chain());
                put("tls.key", identity.key());
                put("ca.crt", &authority.pem());
            }
            _ => {}
        }
    }
}

/// Runs the arguments of a container below `root` on free ports, and returns the URL of its probes.
fn start<'a>(root: &Path, arguments: impl Iterator<Item = &'a str>) -> (Program, String) {
    let localize = |argument: &str| match argument.split_once('=') {
        Some((flag @ ("--listen" | "--admin" | "--metrics"), _)) => format!("{flag}=127.0.0.1:0"),
        // Nothing listens on this port, and the server must be ready nevertheless.
        Some(("--etcd", _)) => "--etcd=https://127.0.0.1:1".to_owned(),
        Some(("--admin-url", url)) => {
            format!("--admin-url={}", url.replace("$(POD_IP)", "127.0.0.1"))
        }
        Some((flag, path)) if path.starts_with('/') => format!("{flag}={}{path}", root.display()),
        None if argument.starts_with('/') => format!("{}{argument}", root.display()),
        _ => argument.to_owned(),
    };
    let mut program = Program::start(env!("CARGO_BIN_EXE_portolan"), arguments.map(localize));
    let line = program.find("metrics and probes are at ");
    let (_, url) = line.split_once("are at ").unwrap();
    let url = url.split('"').next().unwrap().to_owned();
    program.find("serving xDS on ");
    (program, url)
}

#[test]
fn the_compose_file_starts_a_ready_server() {
    let (root, file) = (
        TempDir::new().unwrap(),
        last_document("compose/compose.yaml"),
    );
    let service = &file["services"]["portolan"];
    let targets = texts(&service["volumes"], "").map(|volume| volume.split(':').nth(1).unwrap());
    mount(root.path(), targets);
    let (_program, url) = start(root.path(), texts(&service["command"], ""));
    assert!(get(&url, "/readyz").contains("200 OK"));
}

#[test]
fn the_bootstrap_of_the_compose_file_is_the_output_of_its_first_line() {
    let text = fs::read_to_string(deployed("compose/envoy.yaml")).unwrap();
    let (command, bootstrap) = text.split_once('\n').unwrap();
    let arguments: Vec<_> = command.split(' ').skip(2).collect();
    assert_eq!(portolan("", &arguments, ""), (0, bootstrap.to_owned()));
}

#[test]
fn the_pod_passes_its_probes() {
    assert_probes_pass("kubernetes/portolan.yaml");
}

#[cfg(feature = "etcd")]
#[test]
fn the_pod_passes_its_probes_while_etcd_is_down() {
    assert_probes_pass("kubernetes-etcd/portolan.yaml");
}

fn assert_probes_pass(manifest: &str) {
    let root = TempDir::new().unwrap();
    let set = last_document(manifest);
    let container = &set["spec"]["template"]["spec"]["containers"][0];
    mount(root.path(), texts(&container["volumeMounts"], "/mountPath"));
    let (_program, url) = start(root.path(), texts(&container["args"], ""));
    for probe in ["readinessProbe", "livenessProbe"] {
        let request = &container[probe]["httpGet"];
        let mut ports = container["ports"].as_array().unwrap().iter();
        let port = ports.find(|port| port["name"] == request["port"]).unwrap();
        let flag = format!("--metrics=0.0.0.0:{}", port["containerPort"]);
        assert!(texts(&container["args"], "").any(|it| it == flag), "{flag}");
        let answer = get(&url, request["path"].as_str().unwrap());
        assert!(answer.contains("200 OK"), "{probe}: {answer}");
    }
}
