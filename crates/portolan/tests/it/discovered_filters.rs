//! A tracked group with a discovered filter whose type differs from that of its extension configuration.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

use portolan::consistency::schema::RegexLimit;
use portolan::prelude::*;
use portolan::tracked::{Part, Reader, Table, Tables, Tracked};
use portolan::types::Any;
use portolan::types::envoy::config::core::v3::{ExtensionConfigSource, TypedExtensionConfig};
use portolan::types::envoy::config::listener::v3::{Filter, filter::ConfigType};
use portolan::types::prost::Message;

const OLD: &str = "type.googleapis.com/example.Old";
const NEW: &str = "type.googleapis.com/example.New";

/// The value for each part, by the name of the part.
const VALUES: Table<&str> = Table::new("values");

const LISTENER: Part = Part::new("listener", |key, model, out| {
    let accepted = *model.get(VALUES, key).unwrap();
    let filter = Filter {
        name: "guard".into(),
        config_type: Some(ConfigType::ConfigDiscovery(ExtensionConfigSource {
            config_source: Some(build::ads()),
            type_urls: vec![accepted.into()],
            ..ExtensionConfigSource::default()
        })),
    };
    let chains = [build::filter_chain([filter])];
    out.add(&build::listener("in", "127.0.0.1:80".parse()?, chains))?;
    Ok(())
});

const CONFIG: Part = Part::new("config", |key, model, out| {
    let published = *model.get(VALUES, key).unwrap();
    out.add(&TypedExtensionConfig {
        name: "guard".into(),
        typed_config: Some(Any {
            type_url: published.into(),
            ..Any::default()
        }),
    })?;
    Ok(())
});

const NEIGHBOUR: Part = Part::new("neighbour", |key, model, out| {
    let domain = *model.get(VALUES, key).unwrap();
    let hosts = [build::virtual_host("all", [domain], [])];
    out.add(&build::route_configuration(domain, hosts))?;
    Ok(())
});

fn group(_: &String, model: &Reader, _: &mut SnapshotBuilder) -> Result<(), BoxError> {
    model.include(LISTENER, "listener");
    model.include(CONFIG, "config");
    model.include(NEIGHBOUR, "neighbour");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_new_type_of_a_discovered_filter_is_held_until_both_resources_have_it() {
    for (changed, unchanged) in [
        ((CONFIG, "config"), (LISTENER, "listener")),
        ((LISTENER, "listener"), (CONFIG, "config")),
    ] {
        let plane = ControlPlane::builder(NodeCluster::default(), Tracked::new(group))
            .with_all_checks(RegexLimit::RAISED)
            .with_publish_loop(|publish_loop| publish_loop.with_mass_deletion_guard(None))
            .start();
        let edge = "edge".to_owned();
        plane.publisher().serve_group(&edge);
        let published_type = || {
            let snapshot = plane.snapshots().get(&edge).unwrap();
            let config = snapshot.lookup(&well_known::EXTENSION_CONFIG, "guard");
            let config = TypedExtensionConfig::decode(config.present().unwrap().body());
            config.unwrap().typed_config.unwrap().type_url
        };
        let error_of = |(part, key): (Part, &str)| plane.part_status(part, key).error;
        let first = |model: &mut Tables| {
            model.insert(VALUES, "listener", OLD);
            model.insert(VALUES, "config", OLD);
            model.insert(VALUES, "neighbour", "first");
        };
        plane.edit(first).await.unwrap();

        let change_one_side = move |model: &mut Tables| {
            model.insert(VALUES, changed.1, NEW);
            model.insert(VALUES, "neighbour", "second");
        };
        plane.edit(change_one_side).await.unwrap();
        assert_eq!(published_type(), OLD);
        let snapshot = plane.snapshots().get(&edge).unwrap();
        assert!(
            snapshot
                .lookup(&well_known::ROUTE, "second")
                .present()
                .is_some()
        );
        let statuses =
            [changed, unchanged].map(|(part, key)| plane.part_status(part, key).to_string());
        assert!(statuses[0].contains("not in type_urls"), "{statuses:?}");

        let change_other_side = move |model: &mut Tables| model.insert(VALUES, unchanged.1, NEW);
        plane.edit(change_other_side).await.unwrap();
        assert_eq!(published_type(), NEW);
        assert_eq!([changed, unchanged].map(error_of), [None, None]);
    }
}
