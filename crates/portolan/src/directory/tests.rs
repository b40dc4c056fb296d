use std::fs;
use std::path::Path;

use portolan_translator::Follower;
use tempfile::TempDir;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::*;

const INTERVAL: Duration = Duration::from_secs(1);

/// Follows a directory whose model is the content of all files.
fn follow(path: &Path) -> (Follower, UnboundedReceiver<String>) {
    let join = |files: &Files| String::from_utf8(files.values().flatten().copied().collect());
    let source = DirectorySource::new(path, ["txt"], join).with_interval(INTERVAL);
    let (sender, models) = unbounded_channel();
    let sink = move |model| sender.send(model).unwrap();
    (Follower::spawn("files", source, sink), models)
}

async fn received(models: &mut UnboundedReceiver<String>) -> Vec<String> {
    sleep(INTERVAL * 10).await;
    std::iter::from_fn(|| models.try_recv().ok()).collect()
}

fn write(root: &TempDir, file: &str, content: &str) {
    let path = root.path().join(file);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, content).unwrap();
}

#[tokio::test(start_paused = true)]
async fn hidden_files_and_other_extensions_are_ignored() {
    let root = TempDir::new().unwrap();
    for file in ["a.txt", "b/c.txt", ".d.txt", ".e/f.txt", "g.txt~"] {
        write(&root, file, &format!("{file};"));
    }
    let (_follower, mut models) = follow(root.path());
    assert_eq!(received(&mut models).await, ["a.txt;b/c.txt;"]);
    fs::remove_file(root.path().join("a.txt")).unwrap();
    assert_eq!(received(&mut models).await, ["b/c.txt;"]);
}

#[tokio::test(start_paused = true)]
async fn a_file_is_not_read_while_it_grows() {
    let root = TempDir::new().unwrap();
    let (_follower, mut models) = follow(root.path());
    for len in 1..=6 {
        write(&root, "a.txt", &"a".repeat(len));
        sleep(INTERVAL.mul_f32(0.7)).await;
    }
    assert_eq!(received(&mut models).await, ["aaaaaa"]);
}

#[tokio::test(start_paused = true)]
async fn a_missing_directory_is_unavailable_instead_of_empty() {
    let root = TempDir::new().unwrap();
    write(&root, "a.txt", "1");
    let (follower, mut models) = follow(root.path());
    assert_eq!(received(&mut models).await, ["1"]);
    fs::rename(root.path(), TempDir::new().unwrap().path().join("moved")).unwrap();
    assert!(received(&mut models).await.is_empty());
    assert!(follower.status().to_string().starts_with("unavailable"));
    write(&root, "a.txt", "2");
    assert_eq!(received(&mut models).await, ["2"]);
}

#[cfg(unix)]
#[tokio::test(start_paused = true)]
async fn a_replacement_with_the_same_length_and_time_is_a_change() {
    let root = TempDir::new().unwrap();
    let (_follower, mut models) = follow(root.path());
    for content in ["1", "2"] {
        write(&root, ".new", content);
        let file = fs::File::open(root.path().join(".new")).unwrap();
        file.set_modified(std::time::UNIX_EPOCH).unwrap();
        fs::rename(root.path().join(".new"), root.path().join("a.txt")).unwrap();
        assert_eq!(received(&mut models).await, [content]);
    }
}

#[cfg(unix)]
#[tokio::test(start_paused = true)]
async fn a_cycle_of_links_is_an_error() {
    let root = TempDir::new().unwrap();
    std::os::unix::fs::symlink(".", root.path().join("again")).unwrap();
    let (follower, mut models) = follow(root.path());
    assert!(received(&mut models).await.is_empty());
    let status = follower.status().to_string();
    assert!(status.ends_with("too many nested folders"), "{status}");
}

#[test]
fn files_that_changed_after_the_listing_are_discarded() {
    let root = TempDir::new().unwrap();
    let directory = Directory {
        path: root.path().into(),
        extensions: vec!["txt"],
    };
    write(&root, "a.txt", "1");
    let listing = directory.list().unwrap();
    write(&root, "a.txt", "");
    assert_eq!(directory.read(&listing).unwrap(), None);
}
