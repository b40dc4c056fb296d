//! A resource has one result, whichever of its names were requested.

use super::*;

fn found(name: &str, body: &'static str, alias: &str) -> Resolution {
    let resource = Resource::builder(CLUSTER, name, body.as_bytes()).alias(alias);
    Resolution::found(resource.build().unwrap())
}

fn cart(body: &'static str) -> Resolution {
    found("cart", body, "alias")
}

fn revise(bed: &Bed, name: &str, resolution: Resolution) -> bool {
    let requested = RequestedName::new("x".to_owned(), CLUSTER, name.into());
    bed.writer.revise(&requested, resolution)
}

/// A stream that has version 1 of `cart` by these names.
fn resolved(names: &[&str]) -> (Bed, Stream) {
    let bed = bed(OnDemandLimits::default());
    let mut stream = bed.open("x");
    stream.subscribe(names);
    bed.answer_all(SECOND, |_| cart("1"));
    (bed, stream)
}

#[test]
fn one_name_of_a_resource_changes_and_deletes_it_for_all_names() {
    let both = ["alias", "cart"];
    for (requested, selected) in [(&both[..], "cart"), (&both, "alias"), (&["alias"], "cart")] {
        for (result, expected) in [(cart("2"), "2"), (Resolution::absent(), "-")] {
            let (bed, stream) = resolved(requested);
            bed.writer
                .resolve_again_if(|requested| requested.name.as_str() == selected);
            bed.answer_all(SECOND, |_| result.clone());
            assert_eq!(stream.sees("cart"), expected, "{selected} of {requested:?}");

            let (bed, stream) = resolved(requested);
            assert!(revise(&bed, selected, result));
            bed.answer_all(SECOND, |_| Resolution::absent());
            assert_eq!(stream.sees("cart"), expected, "{selected} of {requested:?}");
        }
    }
}

#[test]
fn an_older_lookup_of_an_alias_does_not_undo_a_revision() {
    for (result, expected) in [(cart("2"), "2"), (Resolution::absent(), "-")] {
        let (bed, stream) = resolved(&["alias"]);
        bed.writer.resolve_again();
        let older = bed.resolve_one(SECOND);
        assert!(revise(&bed, "cart", result));
        bed.resolutions.answer(older, cart("1"), SECOND);
        assert_eq!(stream.sees("cart"), expected);
    }
}

#[test]
fn a_deleted_resource_stays_only_until_the_lookup_of_its_alias_ends() {
    let failed = Resolution::failed(ResourceFailure::unavailable("down"));
    for result in [found("renamed", "2", "alias"), failed] {
        let (bed, stream) = resolved(&["cart", "alias"]);
        bed.writer.resolve_again();
        let (running, ..) = bed.steps(SECOND);
        bed.resolutions
            .answer(running[0].0, Resolution::absent(), SECOND);
        assert_eq!(stream.sees("cart"), "1");
        bed.resolutions.answer(running[1].0, result, SECOND);
        assert_eq!(stream.sees("cart"), "-");
    }
}

#[test]
fn a_resolver_that_finds_only_aliases_keeps_its_resource() {
    let (bed, mut stream) = resolved(&["alias"]);
    stream.subscribe(&["cart"]);
    bed.answer_all(SECOND, |name| {
        assert_eq!(stream.sees("cart"), "1");
        match name {
            "alias" => cart("1"),
            _ => Resolution::absent(),
        }
    });
    assert_eq!(stream.sees("cart"), "1");
}

#[test]
fn aliases_with_contradicting_results_are_looked_up_once() {
    let (bed, mut stream) = resolved(&[]);
    stream.subscribe(&["a", "b"]);
    assert_eq!(bed.answer_all(SECOND, |name| found("cart", "1", name)), 2);
}

#[test]
fn an_alias_that_a_revision_drops_finds_its_new_resource() {
    let (bed, stream) = resolved(&["alias"]);
    assert!(revise(&bed, "cart", found("cart", "2", "other")));
    assert_eq!(bed.answer_all(SECOND, |_| found("till", "1", "alias")), 1);
    assert_eq!([stream.sees("cart"), stream.sees("till")], ["-", "1"]);
}
