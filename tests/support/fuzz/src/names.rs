use portolan_core::well_known::ROUTE;
use portolan_core::{Name, Resource, ResourceError, ResourceSet};

/// Any text as a name: its canonical text is canonical, and the name is a member of its glob. Only an invalid xdstp
/// name cannot name a resource.
pub fn names(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let name = Name::from(&*text);
    assert_eq!(*Name::canonical(&text), *name);
    assert_eq!(*Name::canonical(&name), *name);
    if let Some(glob) = name.glob() {
        assert!(name.is_url() && glob.is_glob());
        assert_eq!(glob.glob().as_ref(), Some(&glob));
    }
    match Resource::builder(ROUTE, name.clone(), &b""[..]).build() {
        Ok(resource) => check_found(resource, &text),
        Err(ResourceError::InvalidName { .. }) => assert!(name.is_url()),
        Err(error) => assert!(name.is_empty(), "{error}"),
    }
}

fn check_found(resource: Resource, written: &str) {
    assert_eq!(resource.glob(), resource.name().glob().as_ref());
    // Some names that sort before and after it.
    let others = [
        "",
        "xdstp://",
        "xdstp://a/envoy.config.route.v3.RouteConfiguration/a",
        "~",
    ];
    let others = others.map(|name| Resource::builder(ROUTE, name, &b""[..]).build());
    let others = others.into_iter().flatten();
    let others = others.filter(|other| other.name() != resource.name());
    let set = ResourceSet::new(others.chain([resource.clone()])).expect("names differ");
    let found = |identifier: &str| {
        let mut found = set.identified_by(identifier);
        found.any(|found| found.name() == resource.name())
    };
    assert!(found(&Name::canonical(written)));
    assert!(resource.glob().is_none_or(|glob| found(glob)));
}
