//! The manifests in `deploy/kubernetes` and `deploy/kubernetes-etcd`.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use kube::Client;
use kube::api::PostParams;
use kube::client::Body;
use kube::core::Request;
use portolan_adapter_examples::local::ApiServer;
use tokio::time::sleep;

use crate::TestResult;

/// With this label, the server warns about each pod template that Pod Security would deny.
const NAMESPACE: &str = "
apiVersion: v1
kind: Namespace
metadata: {name: restricted, labels: {pod-security.kubernetes.io/warn: restricted}}
";

#[tokio::test]
#[ignore = "needs kube-apiserver"]
async fn the_manifests_have_no_unknown_fields_and_only_restricted_pods() -> TestResult {
    let server = ApiServer::start().await?;
    assert_eq!(create(&server.admin, NAMESPACE).await?, None);
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/kubernetes");
    for file in [
        "portolan.yaml",
        "envoy.yaml",
        "../kubernetes-etcd/portolan.yaml",
    ] {
        let text = fs::read_to_string(directory.join(file))?;
        let as_root = text.replace("runAsNonRoot: true", "runAsNonRoot: false");
        assert_ne!(as_root, text, "{file} has no pod");
        for (document, as_root) in text.split("\n---\n").zip(as_root.split("\n---\n")) {
            assert_eq!(create(&server.admin, document).await?, None, "{file}");
            let warning = create(&server.admin, as_root).await?;
            assert_eq!(
                warning.is_some(),
                as_root != document,
                "{file}: {warning:?}"
            );
        }
    }
    Ok(())
}

/// Returns the first warning or error. Only a namespace is stored.
async fn create(client: &Client, document: &str) -> TestResult<Option<String>> {
    // A new server answers requests before it can allocate the address of a Service.
    let is_early = |error: &String| error.contains("allocator not ready");
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let answer = post(client, document).await?;
        if !answer.as_ref().is_some_and(is_early) || Instant::now() > deadline {
            return Ok(answer);
        }
        sleep(Duration::from_millis(100)).await;
    }
}

async fn post(client: &Client, document: &str) -> TestResult<Option<String>> {
    let field = |name| {
        let value = document.lines().find_map(|line| line.strip_prefix(name));
        value.ok_or_else(|| format!("no {name} in {document}"))
    };
    let (version, kind) = (field("apiVersion: ")?, field("kind: ")?.to_lowercase());
    let root = if version == "v1" { "api" } else { "apis" };
    let path = match &*kind {
        "namespace" => "/api/v1/namespaces?".to_owned(),
        "networkpolicy" => {
            format!("/{root}/{version}/namespaces/restricted/networkpolicies?dryRun=All&")
        }
        _ => format!("/{root}/{version}/namespaces/restricted/{kind}s?dryRun=All&"),
    };
    let mut request = Request::new("/").create(&PostParams::default(), document.into())?;
    *request.uri_mut() = format!("{path}fieldValidation=Strict").parse()?;
    request
        .headers_mut()
        .insert("content-type", "application/yaml".parse()?);
    let (response, body) = client.send(request.map(Body::from)).await?.into_parts();
    Ok(match response.headers.get("warning") {
        Some(warning) => Some(warning.to_str()?.to_owned()),
        None if response.status.is_success() => None,
        None => Some(String::from_utf8_lossy(&body.collect_bytes().await?).into_owned()),
    })
}
