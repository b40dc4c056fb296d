//! The versions of resources and sets are those of the release. Clients keep them over an upgrade of the control plane, and
//! replicas of two releases must agree on them.

use std::time::Duration;

use portolan::core::well_known::{CLUSTER, RUNTIME};
use portolan::core::{Resource, ResourceError, Snapshot};

#[test]
fn the_versions_of_resources_are_those_of_the_release() -> Result<(), ResourceError> {
    let plain = || Resource::builder(RUNTIME, "layer", b"body".to_vec());
    let versions = [
        (plain(), "5c60a5b206132f05bd1f58d0e90030fc"),
        (
            plain().ttl(Duration::from_secs(30)),
            "5c60a5b206132f05bd1f58d0e90030fc",
        ),
        (plain().alias("other"), "c9f2a5ae1734bf0d8085961adbd597ec"),
        (plain().on_demand(true), "5c60a5b206132f05bd1f58d0e90030fc"),
        (
            Resource::builder(RUNTIME, "layer", vec![7; 100_000]),
            "90ab66c11a8cb1f66d6012ba4ddd3d30",
        ),
    ];
    for (resource, version) in versions {
        assert_eq!(resource.build()?.version().as_str(), version);
    }
    Ok(())
}

#[test]
fn the_versions_of_sets_are_those_of_the_release() -> Result<(), ResourceError> {
    for (count, version) in [
        (0, "00000000000000000000000000000000-0"),
        (1, "4faadb4f10b0f102aca3f34bf9ccc7c3-1"),
        (5000, "c9631567801ed7eb233d3acd4562c005-5000"),
    ] {
        let mut snapshot = Snapshot::builder();
        for number in 0..count {
            snapshot.insert(Resource::builder(
                CLUSTER,
                format!("c{number}"),
                b"body".to_vec(),
            ))?;
        }
        assert_eq!(snapshot.build().version_info(&CLUSTER).as_str(), version);
    }
    Ok(())
}
