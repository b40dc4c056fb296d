//! The Envoy gate with a tracked translator.

use std::net::SocketAddr;
use std::time::Duration;

use portolan::envoy_gate::EnvoyGate;
use portolan::prelude::*;
use portolan::testing::free_address;
use portolan::tracked::{Part, PartState, Reader, Table, Tables, Tracked};
use portolan::types::envoy::config::core::v3::CidrRange;
use portolan::types::envoy::config::listener::v3::FilterChain;

use crate::fixture::{TestResult, body, start};

/// A tenant's mistake that only Envoy finds.
#[derive(Clone, Copy, PartialEq)]
enum Mistake {
    None,
    /// An access log in a directory that does not exist.
    InChain,
    /// A response from a file that does not exist.
    InHost,
}

const SITES: Table<Mistake> = Table::new("sites");
const SITE: Part<FilterChain> = Part::new("site", site);
const NAMES: [&str; 4] = ["good", "old", "bad", "worse"];
const DEADLINE: Duration = Duration::from_mins(5);

/// The client's address selects the site, so `good` receives all requests of the test.
fn site(name: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<FilterChain, BoxError> {
    model.name_virtual_host(name);
    model.name_filter_chain(name);
    let mut manager = build::http_connection_manager(name);
    let mut route = build::direct_response("/", 200, name);
    match model.get(SITES, name).ok_or("there is no such site")? {
        Mistake::None => {}
        Mistake::InChain => {
            let log = build::file_access_log(format!("/directory-of-{name}/log"));
            manager = manager.with_access_log(&log);
        }
        Mistake::InHost => {
            let patch =
                format!("direct_response: {{ body: {{ filename: /directory-of-{name}/page }} }}");
            route = portolan::files::FieldsExt::with_yaml(route, &patch)?;
        }
    }
    let host = build::virtual_host(name, ["*"], [route]);
    out.add(&build::route_configuration(name, [host]))?;
    let position = NAMES.iter().position(|known| *known == name).unwrap();
    let client = CidrRange {
        address_prefix: format!("127.0.0.{}", position + 1),
        prefix_len: Some(32),
    };
    let mut chain = build::http_filter_chain(&manager).with_name(name);
    chain
        .filter_chain_match
        .get_or_insert_default()
        .source_prefix_ranges = vec![client];
    Ok(chain)
}

fn gateway(address: SocketAddr) -> Result<ControlPlane<Tables, String>, BoxError> {
    let group = move |_: &String, model: &Reader, out: &mut SnapshotBuilder| {
        let sites = model.keys(SITES, "");
        let chains = sites.filter_map(|name| model.include_last_good(SITE, name).ok());
        out.add(&build::listener("ingress", address, chains))?;
        Ok(())
    };
    let builder = ControlPlane::builder(NodeCluster::default(), Tracked::new(group));
    let builder = builder.with_gate(EnvoyGate::find()?.with_deadline(DEADLINE));
    Ok(builder
        .with_publish_loop(|publishing| publishing.with_deadline(DEADLINE))
        .start())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn only_the_parts_that_envoy_rejects_fail() -> TestResult {
    let address = free_address()?;
    let plane = gateway(address)?;
    plane.publisher().serve_group(&"edge".to_owned());
    let set = async |sites: &[(&str, Mistake)]| {
        let insert = |model: &mut Tables| {
            for (name, mistake) in sites {
                model.insert(SITES, name, *mistake);
            }
        };
        plane.edit(insert).await
    };
    set(&[("old", Mistake::None)]).await?;
    let _envoy = start(&plane).await?;
    let assert_failed = |name: &str| {
        let status = plane.part_status(SITE, name);
        assert_eq!(status.state(), PartState::Failed, "{status}");
        let text = status.to_string();
        assert!(text.contains(&format!("directory-of-{name}")), "{text}");
    };
    let assert_live = async |name| {
        let status = plane.publisher().wait_for_part(SITE, name, DEADLINE).await;
        let status = status.unwrap();
        assert_eq!(status.state(), PartState::Live, "{status}");
    };

    let invalid = [("bad", Mistake::InChain), ("worse", Mistake::InChain)];
    set(&[invalid[0], invalid[1], ("good", Mistake::None)]).await?;
    assert_live("good").await;
    assert_eq!(body(address).await, "good");
    assert_failed("bad");
    assert_failed("worse");

    set(&invalid.map(|(name, _)| (name, Mistake::None))).await?;
    assert_live("bad").await;
    set(&[("old", Mistake::InHost)]).await?;
    assert_failed("old");
    assert_live("good").await;
    Ok(())
}
