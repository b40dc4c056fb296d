//! Follows the recipe for Kubernetes: the commands of `docs/operate/deploy.md`, and the pods of `deploy/kubernetes`.
//!
//! Each pod has a directory as the root of its files. Its volumes change as the kubelet changes them, by a swap of a link.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, SystemTime};

use portolan_core::well_known::CLUSTER;
use portolan_tests::{
    Authority, Envoy, Identity, Runner, TestError, ensure, eventually, free_address,
};
use rcgen::{CertificateParams, SanType};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::time::sleep;

use crate::{Args, TIMEOUT};

const MANUAL: &str = include_str!("../../../../../docs/operate/deploy.md");
const SERVER_MANIFEST: &str = include_str!("../../../../../deploy/kubernetes/portolan.yaml");
const PROXY_MANIFEST: &str = include_str!("../../../../../deploy/kubernetes/envoy.yaml");

/// It stands for the name of the Service.
const SERVER_NAME: &str = "localhost";
const PROXY_NAME: &str = "spiffe://example.org/edge/proxy";
const SHORT_LIFE: Duration = Duration::from_secs(6);
const LONG_LIFE: Duration = Duration::from_hours(1);

pub(crate) fn add(runner: &mut Runner, args: &'static Args) {
    let case = "renewal: a proxy of the manifests follows its certificate";
    runner.add(case, async move || {
        let authority = Authority::default();
        follows_renewal(args, &authority, &authority).await
    });
    let case = "renewal: a proxy of the manifests follows a new authority";
    runner.add(case, async move || {
        follows_renewal(args, &Authority::default(), &Authority::default()).await
    });
    let case = "renewal: a proxy of the manifests refuses a server with another name";
    runner.add(case, async move || refuses_other_name(args).await);
}

async fn follows_renewal(
    args: &'static Args,
    old: &Authority,
    new: &Authority,
) -> Result<(), TestError> {
    let cluster = Kubernetes::new(args).await?;
    cluster.put_certificate("portolan-tls", old, &old.issue(&[SERVER_NAME]))?;
    cluster.put_resources(&["first"])?;
    let mut server = cluster.start_server().await?;
    let expiry = SystemTime::now() + SHORT_LIFE;
    cluster.put_certificate("edge-tls", old, &proxy_identity(old, expiry)?)?;
    let envoy = cluster.start_proxy().await?;
    // On a slow machine, the first certificate can expire before Envoy connects. The renewal must then admit it.
    while SystemTime::now() < expiry && has_cluster(&envoy, "first").await.is_err() {
        sleep(Duration::from_millis(50)).await;
    }

    let renewed = proxy_identity(new, SystemTime::now() + LONG_LIFE)?;
    cluster.put_certificate("edge-tls", new, &renewed)?;
    cluster.put_certificate("portolan-tls", new, &new.issue(&[SERVER_NAME]))?;
    // A certificate is valid through its last second.
    let expired = expiry + Duration::from_secs(1);
    sleep(
        expired
            .duration_since(SystemTime::now())
            .unwrap_or_default(),
    )
    .await;

    server.kill().await?;
    cluster.put_resources(&["first", "second"])?;
    let _server = cluster.start_server().await?;
    // Envoy waits for up to 30 s between its attempts.
    eventually("the change", 2 * TIMEOUT, || has_cluster(&envoy, "second")).await?;
    Ok(())
}

async fn refuses_other_name(args: &'static Args) -> Result<(), TestError> {
    let authority = Authority::default();
    let cluster = Kubernetes::new(args).await?;
    let identity = proxy_identity(&authority, SystemTime::now() + LONG_LIFE)?;
    cluster.put_certificate("edge-tls", &authority, &identity)?;
    cluster.put_certificate(
        "portolan-tls",
        &authority,
        &authority.issue(&["other.example"]),
    )?;
    cluster.put_resources(&["first"])?;
    let _server = cluster.start_server().await?;
    let envoy = cluster.start_proxy().await?;
    eventually("a failed verification", TIMEOUT, || async {
        let failed = envoy
            .stat("cluster.control_plane.ssl.fail_verify_san")
            .await?;
        ensure(failed > 0, envoy.log())
    })
    .await?;
    let resources = envoy.resources().await?;
    ensure(resources.active.is_empty(), format!("{resources:?}"))
}

fn proxy_identity(authority: &Authority, expiry: SystemTime) -> Result<Identity, TestError> {
    let mut params = CertificateParams::default();
    params.subject_alt_names = vec![SanType::URI(PROXY_NAME.try_into()?)];
    params.not_after = expiry.into();
    Ok(authority.issue_with(&params))
}

async fn has_cluster(envoy: &Envoy, name: &str) -> Result<(), TestError> {
    let resources = envoy.resources().await?;
    ensure(resources.active.contains(name), envoy.log())
}

/// The two pods, without their processes.
struct Kubernetes {
    args: &'static Args,
    server: Pod,
    proxy: Pod,
    xds: SocketAddr,
}

impl Kubernetes {
    /// Has the tokens and the bootstrap, but no certificates and no resources.
    async fn new(args: &'static Args) -> Result<Self, TestError> {
        let cluster = Self {
            args,
            server: Pod::of(SERVER_MANIFEST)?,
            proxy: Pod::of(PROXY_MANIFEST)?,
            xds: free_address().await?,
        };
        let tokens = [
            ("page", "the-token-of-the-page"),
            ("command", "the-token-of-the-commands"),
        ];
        cluster.put("portolan-tokens", &tokens)?;
        cluster.put_bootstrap().await?;
        Ok(cluster)
    }

    /// Runs the command of the manual, and creates the ConfigMap from its results.
    async fn put_bootstrap(&self) -> Result<(), TestError> {
        let manual = MANUAL.replace("\\\n", " ");
        let after = |start: &str| {
            let rest = manual.lines().find_map(|line| line.strip_prefix(start));
            rest.ok_or_else(|| format!("the manual has no line that starts with {start:?}"))
        };
        let flags = after("portolan bootstrap ")?
            .replace("--host portolan ", &format!("--host {SERVER_NAME} "))
            .replace(" /etc/", " \"$POD\"/etc/");
        let directory = after("kubectl create configmap edge-bootstrap --from-file=")?;
        let port = self.xds.port();
        let script = format!(
            "mkdir {directory} && \"$PORTOLAN\" bootstrap --port {port} --admin 127.0.0.1:0 {flags}"
        );
        let work = TempDir::new()?;
        let mut shell = Command::new("sh");
        shell.args(["-c", &script]).current_dir(work.path());
        shell.env("PORTOLAN", self.args.portolan.canonicalize()?);
        let output = shell.env("POD", self.proxy.root.path()).output().await?;
        ensure(
            output.status.success(),
            String::from_utf8_lossy(&output.stderr),
        )?;

        let mut files = Vec::new();
        for entry in fs::read_dir(work.path().join(directory))? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            files.push((name, fs::read_to_string(entry.path())?));
        }
        let files = files.iter().map(|(name, text)| (&**name, &**text));
        self.put("edge-bootstrap", &Vec::from_iter(files))
    }

    fn put_certificate(
        &self,
        secret: &str,
        authority: &Authority,
        identity: &Identity,
    ) -> Result<(), TestError> {
        let files = [
            ("tls.crt", identity.chain()),
            ("tls.key", identity.key()),
            ("ca.crt", &authority.pem()),
        ];
        self.put(secret, &files)
    }

    /// Publishes a cluster for each name.
    fn put_resources(&self, names: &[&str]) -> Result<(), TestError> {
        let cluster = |name| json!({"@type": CLUSTER.as_str(), "name": name});
        let clusters = Value::from_iter(names.iter().map(cluster));
        self.put(
            "portolan-resources",
            &[("clusters.json", &clusters.to_string())],
        )
    }

    /// Creates or replaces a ConfigMap or a Secret.
    fn put(&self, object: &str, files: &[(&str, &str)]) -> Result<(), TestError> {
        let volume = self
            .server
            .volume_of(object)
            .or_else(|| self.proxy.volume_of(object));
        let volume = volume.ok_or_else(|| format!("no pod mounts the whole of {object}"))?;
        swap(&volume, files)
    }

    /// Returns when the server listens. It is killed when it is dropped.
    async fn start_server(&self) -> Result<Child, TestError> {
        fs::create_dir_all(self.server.path("/var/lib/portolan"))?;
        let arguments = self
            .server
            .arguments()
            .map(|argument| match argument.split_once('=') {
                Some(("--listen", _)) => format!("--listen={}", self.xds),
                Some((flag @ ("--admin" | "--metrics"), _)) => format!("{flag}=127.0.0.1:0"),
                Some((flag, path)) if path.starts_with('/') => {
                    format!("{flag}={}", self.server.path(path).display())
                }
                None if argument.starts_with('/') => {
                    self.server.path(argument).display().to_string()
                }
                _ => argument.to_owned(),
            });
        let log = self.server.path("/log");
        let output = fs::File::create(&log)?;
        let mut command = Command::new(&self.args.portolan);
        command
            .args(arguments)
            .stdin(Stdio::null())
            .kill_on_drop(true);
        let process = command.stdout(output.try_clone()?).stderr(output).spawn()?;
        eventually("the server", TIMEOUT, || async {
            let text = fs::read_to_string(&log)?;
            ensure(text.contains("serving xDS on "), text)
        })
        .await?;
        Ok(process)
    }

    async fn start_proxy(&self) -> Result<Envoy, TestError> {
        let mut arguments = self
            .proxy
            .arguments()
            .skip_while(|argument| *argument != "--config-path");
        let path = arguments.nth(1).ok_or("Envoy has no --config-path")?;
        let bootstrap = fs::read_to_string(self.proxy.path(path))?;
        Envoy::start_yaml(&self.args.envoy, &bootstrap).await
    }
}

struct Pod {
    spec: Value,
    root: TempDir,
}

impl Pod {
    /// The pod of the last document.
    fn of(manifest: &str) -> Result<Self, TestError> {
        let last = manifest.rsplit("\n---\n").next().unwrap_or(manifest);
        let mut workload: Value =
            serde_saphyr::from_str(last).map_err(|error| error.to_string())?;
        Ok(Self {
            spec: workload["spec"]["template"]["spec"].take(),
            root: TempDir::new()?,
        })
    }

    /// The place of one of its absolute paths on this machine.
    fn path(&self, inside: &str) -> PathBuf {
        self.root.path().join(inside.trim_start_matches('/'))
    }

    fn arguments(&self) -> impl Iterator<Item = &str> {
        items(&self.spec["containers"][0]["args"]).filter_map(Value::as_str)
    }

    /// The directory that follows a ConfigMap or a Secret. The kubelet does not update a mount with `subPath`.
    fn volume_of(&self, object: &str) -> Option<PathBuf> {
        let volume = items(&self.spec["volumes"]).find(|volume| {
            volume["configMap"]["name"] == object || volume["secret"]["secretName"] == object
        })?;
        let mount = items(&self.spec["containers"][0]["volumeMounts"])
            .find(|mount| mount["name"] == volume["name"] && mount["subPath"].is_null())?;
        Some(self.path(mount["mountPath"].as_str()?))
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Replaces all files of a volume at once. Each is a link through `..data`, which is a link to the directory of a version.
fn swap(volume: &Path, files: &[(&str, &str)]) -> Result<(), TestError> {
    let version = format!("..{}", fastrand::u64(..));
    fs::create_dir_all(volume.join(&version))?;
    for (name, text) in files {
        fs::write(volume.join(&version).join(name), text)?;
    }
    let data = volume.join("..data");
    let previous = fs::read_link(&data);
    symlink(&version, volume.join("..data_tmp"))?;
    fs::rename(volume.join("..data_tmp"), &data)?;
    match previous {
        Ok(previous) => fs::remove_dir_all(volume.join(previous))?,
        Err(_) => {
            for (name, _) in files {
                symlink(Path::new("..data").join(name), volume.join(name))?;
            }
        }
    }
    Ok(())
}
