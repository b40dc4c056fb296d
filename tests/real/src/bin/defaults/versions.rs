//! The differences between versions of Envoy that `docs/guide/clients.md` states.

use std::fs;
use std::path::Path;

use portolan::core::Snapshot;
use portolan::envoy_gate::{EnvoyGate, Verdict};
use portolan::prelude::*;
use portolan::types::envoy::config::listener::v3::Listener;
use portolan::types::envoy::config::route::v3::CookieMatcher;
use portolan::types::envoy::r#type::matcher::v3::StringMatcher;
use portolan::types::envoy::r#type::matcher::v3::string_matcher::MatchPattern;
use portolan_tests::{
    Backend, Bootstrap, Envoy, EnvoyVersion, Program, Runner, TestControlPlane, TestError, ensure,
    eventually, get,
};
use tempfile::TempDir;
use tokio::process::Command;

use crate::gateway::{LOCAL, listener, manager};
use crate::{Args, TIMEOUT};

const COOKIES: EnvoyVersion = EnvoyVersion(37);
const LIMIT_OF_ZERO: EnvoyVersion = EnvoyVersion(39);

const REJECTED: &str = "listener_manager.lds.update_rejected";

pub(crate) fn add(runner: &mut Runner, args: &'static Args) -> Result<(), TestError> {
    let (envoy, version) = (&*args.envoy, EnvoyVersion::of(&args.envoy)?);
    let case = format!("a match of cookies admits everyone only before {COOKIES}");
    runner.add(case, async move || cookies(envoy, version).await);
    let case = "a flag of Envoy and the Envoy gate refuse unknown fields";
    runner.add(case, async move || refusal(envoy, version).await);
    let case = format!("a rate limit of 0 is NACKed only before {LIMIT_OF_ZERO}");
    runner.add(case, async move || {
        Box::pin(limit_of_zero(envoy, version)).await
    });
    let case = "the status warns of an extension that one of two Envoys lacks";
    runner.add(case, async move || missing_extension(args).await);
    Ok(())
}

/// An Envoy whose listener has sent each request to the backend `public`.
struct Change {
    plane: TestControlPlane,
    envoy: Envoy,
    backends: [Backend; 2],
}

impl Change {
    async fn start(envoy: &Path, flags: &'static [&'static str]) -> Result<Self, TestError> {
        let plane = TestControlPlane::start("edge").await?;
        let bootstrap = Bootstrap {
            flags,
            ..Bootstrap::DELTA
        };
        let change = Self {
            envoy: Envoy::start(envoy, bootstrap, "edge-1", "edge", plane.address()).await?,
            backends: [
                Backend::start("public").await?,
                Backend::start("internal").await?,
            ],
            plane,
        };
        let routes = [build::prefix_route("/", "public")];
        change.publish(&listener("in", &manager(routes)))?;
        change.answers("/", 200, "public").await?;
        Ok(change)
    }

    fn fill(&self, out: &mut SnapshotBuilder, listener: &Listener) -> Result<(), TestError> {
        for (name, backend) in ["public", "internal"].into_iter().zip(&self.backends) {
            out.add(&build::static_cluster(name, [backend.address()]))?;
        }
        out.add(listener)?;
        Ok(())
    }

    fn publish(&self, listener: &Listener) -> Result<(), TestError> {
        self.plane.publish(|out| self.fill(out, listener))
    }

    async fn answers(&self, path: &str, status: u16, body: &str) -> Result<(), TestError> {
        let answers = || async {
            let reply = get(self.envoy.listener("in").await?, path).await?;
            let is_expected = reply.status == status && reply.body.contains(body);
            ensure(is_expected, format!("{reply:?}"))
        };
        Ok(eventually("the response", TIMEOUT, answers).await?)
    }

    /// Waits for a NACK, after which the first listener still serves.
    async fn is_nacked(&self) -> Result<(), TestError> {
        let nacked = || async { ensure(self.envoy.stat(REJECTED).await? > 0, "no NACK") };
        eventually("a NACK", TIMEOUT, nacked).await?;
        self.answers("/", 200, "public").await
    }
}

/// Only requests with a cookie get the backend `internal`, except for the path `/new`.
fn listener_for_staff() -> Listener {
    let mut staff = build::prefix_route("/", "internal");
    staff.r#match.get_or_insert_default().cookies = vec![CookieMatcher {
        name: "staff".to_owned(),
        string_match: Some(StringMatcher {
            match_pattern: Some(MatchPattern::Exact("yes".to_owned())),
            ..StringMatcher::default()
        }),
        ..CookieMatcher::default()
    }];
    let new = build::prefix_route("/new", "internal");
    listener(
        "in",
        &manager([new, staff, build::prefix_route("/", "public")]),
    )
}

async fn cookies(envoy: &Path, version: EnvoyVersion) -> Result<(), TestError> {
    let (change, is_old) = (Change::start(envoy, &[]).await?, version < COOKIES);
    change.publish(&listener_for_staff())?;
    change.answers("/new", 200, "internal").await?;
    let backend = if is_old { "internal" } else { "public" };
    change.answers("/", 200, backend).await?;
    let unknown = change.envoy.stat("server.dynamic_unknown_fields").await?;
    ensure((unknown > 0) == is_old, format!("{unknown} unknown fields"))?;
    ensure(change.envoy.stat(REJECTED).await? == 0, "a NACK")
}

async fn refusal(envoy: &Path, version: EnvoyVersion) -> Result<(), TestError> {
    let change = Change::start(envoy, &["--reject-unknown-dynamic-fields"]).await?;
    change.publish(&listener_for_staff())?;
    if version < COOKIES {
        change.is_nacked().await?;
    } else {
        change.answers("/new", 200, "internal").await?;
    }
    let mut snapshot = Snapshot::builder();
    change.fill(&mut snapshot, &listener_for_staff())?;
    let gate = EnvoyGate::new(envoy).with_deadline(10 * TIMEOUT);
    let verdict = gate.validate(&snapshot.build())?;
    let is_rejected = matches!(verdict, Verdict::Rejected(_));
    ensure(is_rejected == (version < COOKIES), format!("{verdict:?}"))
}

async fn limit_of_zero(envoy: &Path, version: EnvoyVersion) -> Result<(), TestError> {
    let limit = build::local_rate_limit(0, TIMEOUT);
    let route = || build::prefix_route("/", "public");
    for manager in [
        manager([route()]).with_filter("limit", &limit),
        manager([route().with_filter_config("limit", &limit)])
            .with_filter("limit", &build::local_rate_limit_per_route()),
    ] {
        let change = Change::start(envoy, &[]).await?;
        change.publish(&listener("in", &manager))?;
        match version < LIMIT_OF_ZERO {
            true => change.is_nacked().await?,
            false => change.answers("/", 429, "").await?,
        }
    }
    Ok(())
}

async fn missing_extension(args: &Args) -> Result<(), TestError> {
    let directory = TempDir::new()?;
    let cors = manager([]).with_filter("cors", &build::cors());
    let mut file: serde_json::Value = portolan_files::to_json(&listener("in", &cors))?.parse()?;
    file["@type"] = "type.googleapis.com/envoy.config.listener.v3.Listener".into();
    fs::write(directory.path().join("in.json"), file.to_string())?;
    let (path, local) = (directory.path().to_string_lossy(), LOCAL.to_string());
    let flags = ["serve", &path, "--listen", &local, "--admin", "0"];
    let mut server = Program::start(&args.portolan.to_string_lossy(), flags);
    let [xds, page] = ["serving xDS on ", "http://"].map(|text| {
        let line = server.find(text);
        line.split_once(text).map(|(_, rest)| rest.to_owned())
    });
    let (xds, page) = (xds.ok_or("no port")?.parse()?, page.ok_or("no page")?);
    let shows = async |text: &str| {
        let mut command = Command::new(&args.portolan);
        let output = command.args(["status", "--url", &page]).output().await?;
        let output = String::from_utf8(output.stdout)?;
        ensure(output.contains(text), output.as_str())?;
        Ok::<_, TestError>(output)
    };

    let full = Envoy::start(&args.envoy, Bootstrap::DELTA, "full", "edge", xds).await?;
    eventually("the listener", TIMEOUT, || full.listener("in")).await?;
    let status = eventually("the first node", TIMEOUT, || shows("1 node")).await?;
    ensure(!status.contains("extension"), status)?;

    let without_cors = Bootstrap {
        flags: &[
            "--disable-extensions",
            "envoy.filters.http/envoy.filters.http.cors",
        ],
        ..Bootstrap::DELTA
    };
    let _small = Envoy::start(&args.envoy, without_cors, "small", "edge", xds).await?;
    let reason = "lacks envoy.extensions.filters.http.cors.v3.Cors, which listener \"in\" uses";
    let status = eventually("the warning", TIMEOUT, || shows(reason)).await?;
    ensure(status.contains("\"small\" (version 1."), status)
}
