//! Gate: mdBook builds the manual into `target/book/html`, and each link works, in the Markdown files and in the book.
//!
//! The pages are written for GitHub, so mdBook gets a prepared copy with the same paths.

mod contents;
mod html;
mod links;
mod page;

use std::path::Path;
use std::{env, fs};

use anyhow::{Context, Result, ensure};

use self::contents::Contents;
use self::page::Repository;
use crate::tools;
use crate::workspace::{Workspace, capture};

const BOOK: &str = "target/book";
const SETTINGS: &str = "docs/book.toml";
/// The web address of the repository. Without it, links to source files lead to this checkout.
const ADDRESS: &str = "PORTOLAN_REPOSITORY";

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    let markdown_links = links::check(workspace)?;
    let version = tools::require(workspace, "mdbook")?;
    let book = workspace.path(BOOK);
    if book.exists() {
        fs::remove_dir_all(&book).context(BOOK)?;
    }
    let files = workspace.files()?;
    let read = |path: &str| fs::read_to_string(workspace.path(path)).context(path.to_owned());
    let contents = Contents::new(&files, &read(contents::INDEX)?)?;
    let repository = repository(workspace)?;
    for path in contents.files() {
        let copy = book.join("src").join(page::path_in_book(path));
        match path.ends_with(".md") {
            true => write(
                &copy,
                page::prepare(path, &read(path)?, &contents, &repository),
            )?,
            false => write(&copy, fs::read(workspace.path(path))?)?,
        }
    }
    write(&book.join("src/SUMMARY.md"), contents.summary())?;
    write(&book.join("book.toml"), read(SETTINGS)?)?;

    let mut mdbook = workspace.command("mdbook");
    mdbook.args(["build", BOOK]).env("MDBOOK_LOG", "warn");
    if let Repository::Web { address, .. } = &repository {
        mdbook.env("MDBOOK_OUTPUT__HTML__GIT_REPOSITORY_URL", address);
    }
    let output = mdbook.output().context("cannot run mdbook")?;
    // A warning means that text is lost, as with a `<T>` outside of code.
    let warnings = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success() && warnings.trim().is_empty(),
        "{version}: {}",
        warnings.trim()
    );

    let pages = contents.files().filter_map(|path| {
        let stem = page::path_in_book(path).strip_suffix(".md")?.to_owned();
        Some(stem + ".html")
    });
    let pages: Vec<String> = pages.collect();
    let built = |path: &str| fs::read(book.join("html").join(path)).ok();
    let links = html::check_links(&pages, built)?;
    Ok(format!(
        "{markdown_links} links in Markdown; {} pages and {links} links in {BOOK}/html",
        pages.len()
    ))
}

fn repository(workspace: &Workspace) -> Result<Repository> {
    let address = env::var(ADDRESS).unwrap_or_default();
    if address.is_empty() {
        let root = workspace.path("");
        return Ok(Repository::Checkout(root.to_string_lossy().into_owned()));
    }
    ensure!(
        address.starts_with("https://") || address.starts_with("http://"),
        "{ADDRESS} must be the web address of the repository, and is `{address}`"
    );
    let commit = capture(workspace.command("git").args(["rev-parse", "HEAD"]))?;
    Ok(Repository::Web {
        address: address.trim_end_matches('/').to_owned(),
        commit: commit.trim().to_owned(),
    })
}

fn write(path: &Path, content: impl AsRef<[u8]>) -> Result<()> {
    fs::create_dir_all(path.parent().context("a file has a directory")?)?;
    fs::write(path, content).with_context(|| path.display().to_string())
}

/// The path from the root for a relative link in the file `from`.
fn resolve(from: &str, link: &str) -> String {
    if link.is_empty() {
        return from.to_owned();
    }
    let mut path: Vec<&str> = from.split('/').collect();
    path.pop();
    for name in link.split('/') {
        match name {
            "" | "." => {}
            ".." if path.last().is_some_and(|last| *last != "..") => path.truncate(path.len() - 1),
            _ => path.push(name),
        }
    }
    path.join("/")
}
