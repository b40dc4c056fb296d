use std::assert_matches;

use portolan_core::well_known::CLUSTER;
use portolan_core::{Generation, Published, ResourceError};

use super::*;

fn generation(published: Published) -> (bool, u64) {
    match published {
        Published::Changed(generation) => (true, generation.get()),
        other => (false, other.generation().get()),
    }
}

#[test]
fn a_write_without_a_change_is_not_a_publication() {
    let (writer, _) = cache();
    let upsert = |body: &str| generation(writer.upsert(resource("a", body)).unwrap());
    assert_eq!(upsert("1"), (true, 1));
    assert_eq!(upsert("1"), (false, 1));
    assert_eq!(upsert("2"), (true, 2));
    assert_eq!(generation(writer.remove("b")), (false, 2));
    assert_eq!(generation(writer.remove("a")), (true, 3));
    assert_eq!(generation(writer.replace_all([]).unwrap()), (false, 3));
    assert!(writer.is_empty() && writer.resources().is_some());
}

#[test]
fn a_removal_does_not_create_the_first_publication() {
    // B31, B32
    let (writer, reader) = cache();
    let stream = Stream::open(&reader);
    assert_eq!(generation(writer.remove("a")), (false, 0));
    let edited = writer.batch(|edit| {
        edit.remove("a");
        Ok::<_, ResourceError>(())
    });
    assert_eq!(generation(edited.unwrap()), (false, 0));
    assert!(stream.view.load().is_none() && writer.resources().is_none());
    assert_eq!(generation(writer.replace_all([]).unwrap()), (true, 1));
    assert_eq!(stream.look(), []);
}

#[test]
fn a_batch_is_published_as_a_whole_or_not_at_all() {
    let (writer, _) = cache_of(&["a", "b"]);
    let failed = writer.batch(|edit| {
        edit.upsert(resource("a", "2"))?.remove("b");
        edit.upsert(resource("", "1")).map(drop)
    });
    assert_matches!(failed, Err(ResourceError::Unnamed { .. }));
    assert_eq!(writer.len(), 2);
    assert_eq!(writer.get("a").unwrap().body(), &b"1"[..]);
    let edited = writer.batch(|edit| {
        edit.upsert(resource("a", "2"))?.remove("b").remove("c");
        edit.upsert(resource("c", "1")).map(drop)
    });
    assert_eq!(generation(edited.unwrap()), (true, 2));
    assert_eq!(writer.len(), 2);
    assert_eq!(writer.get("a").unwrap().body(), &b"2"[..]);
}

#[test]
fn a_resource_of_another_type_is_an_error() {
    let (writer, _) = cache_of(&["a"]);
    let cluster = || Resource::builder(CLUSTER, "a", &b"1"[..]);
    let error = writer.upsert(cluster()).unwrap_err();
    assert_matches!(error, ResourceError::WrongType { .. });
    assert!(writer.replace_all([cluster()]).is_err());
    assert_eq!(writer.len(), 1);
}

#[test]
fn duplicate_names_are_an_error_and_replace_nothing() {
    let (writer, _) = cache_of(&["a"]);
    let twice = ["1", "2"].map(|body| resource("b", body));
    let error = writer.replace_all(twice).unwrap_err();
    assert_matches!(error, ResourceError::Duplicate { .. });
    assert!(writer.get("a").is_some());
}

#[test]
fn equal_resources_keep_their_value() {
    let (writer, _) = cache_of(&["a", "b"]);
    let before = writer.resources().unwrap();
    let _ = writer.replace_all(["a", "b"].map(|name| resource(name, "1")));
    assert_eq!(writer.resources().unwrap().id(), before.id());
    let next = [resource("a", "1"), resource("b", "2")];
    let _ = writer.replace_all(next);
    let diff = writer.resources().unwrap().diff_from(&before);
    assert_eq!(
        diff.names().collect::<Vec<_>>(),
        ["b"].map(Name::from).iter().collect::<Vec<_>>()
    );
}

#[test]
fn a_custom_version_is_part_of_the_resource() {
    let (writer, _) = cache();
    let upsert = |version: &str| {
        let published = writer.upsert(resource("a", "1").version(version));
        generation(published.unwrap())
    };
    assert_eq!(upsert("v1"), (true, 1));
    assert_eq!(upsert("v1"), (false, 1));
    assert_eq!(upsert("v2"), (true, 2));
    assert_eq!(*writer.get("a").unwrap().version(), "v2");
}

#[test]
fn a_label_is_displayed_until_the_cache_is_cleared() {
    let (writer, reader) = cache();
    let stream = Stream::open(&reader);
    let shown = || {
        let loaded = stream.view.load().unwrap();
        let version = loaded.snapshot().version_info(&ENDPOINT);
        (loaded.generation().get(), version.to_string())
    };
    writer.set_label("v1");
    let _ = writer.upsert(resource("a", "1"));
    assert_eq!(shown(), (1, "v1".to_owned()));
    writer.set_label("v2");
    assert_eq!(shown(), (1, "v2".to_owned()));
    let _ = writer.replace_all([resource("b", "1")]);
    assert_eq!(shown(), (2, "v2".to_owned()));
    writer.clear();
    let _ = writer.upsert(resource("a", "1"));
    let version = writer.resources().unwrap().version().to_string();
    assert_eq!(shown(), (3, version));
}

#[test]
fn a_publication_contains_only_the_type_of_the_cache() {
    let (_writer, reader) = cache_of(&["a"]);
    let loaded = Stream::open(&reader).view.load().unwrap();
    assert!(loaded.snapshot().set(&ENDPOINT).is_some());
    assert!(loaded.snapshot().set(&CLUSTER).is_none());
}

#[test]
fn generations_continue_after_clearing() {
    let (writer, reader) = cache_of(&["a"]);
    writer.clear();
    assert!(writer.resources().is_none());
    assert!(Stream::open(&reader).view.load().is_none());
    assert_eq!(generation(writer.remove("a")), (false, 1));
    let next = writer.upsert(resource("a", "1")).unwrap();
    assert_eq!(next.generation(), Generation::default().next().next());
}

#[test]
#[expect(
    clippy::disallowed_methods,
    reason = "the cache has no threads, but its users do"
)]
fn concurrent_writers_do_not_overwrite_each_other() {
    let (writer, _) = cache_of(&[]);
    let write = |thread: usize| {
        for round in 0..100 {
            let name = format!("{thread}-{}", round % 10);
            match round % 3 {
                2 => drop(writer.remove(name)),
                _ => drop(writer.upsert(resource(&name, &round.to_string()))),
            }
        }
    };
    std::thread::scope(|scope| {
        let threads = [0, 1, 2].map(|thread| scope.spawn(move || write(thread)));
        threads
            .into_iter()
            .for_each(|thread| thread.join().unwrap());
    });
    let of = |thread: usize| {
        let resources = writer.resources().unwrap();
        let prefix = format!("{thread}-");
        let own = resources.iter().filter(|r| r.name().starts_with(&prefix));
        own.map(|r| (r.name()[2..].to_owned(), r.body()))
            .collect::<Vec<_>>()
    };
    assert!(!of(0).is_empty());
    assert_eq!(of(0), of(1));
    assert_eq!(of(1), of(2));
}

#[test]
fn a_batch_preserves_concurrent_writes() {
    let (writer, _) = cache_of(&["a"]);
    let edited = writer.batch(|edit| {
        let _ = writer.upsert(resource("b", "1"))?;
        edit.upsert(resource("a", "2")).map(drop)
    });
    assert_eq!(generation(edited.unwrap()), (true, 3));
    assert_eq!(writer.len(), 2);
}
