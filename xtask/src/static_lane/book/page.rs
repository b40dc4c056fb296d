//! Turns a page for GitHub into a page for mdBook.

use super::contents::Contents;
use super::resolve;

/// The place of the files that are not in the book.
pub(super) enum Repository {
    Web {
        address: String,
        commit: String,
    },
    /// The absolute path of the root directory.
    Checkout(String),
}

impl Repository {
    fn url(&self, path: &str) -> String {
        match self {
            // GitHub redirects `blob` to `tree` for a directory.
            Self::Web { address, commit } => format!("{address}/blob/{commit}/{path}"),
            Self::Checkout(root) => {
                let url = format!("file://{}/{path}", root.trim_end_matches('/'));
                url.replace(' ', "%20")
            }
        }
    }
}

/// A web server opens a directory with its `index`, and GitHub with its `README`.
pub(super) fn path_in_book(path: &str) -> String {
    match path.strip_suffix("README.md") {
        Some(directory) => format!("{directory}index.md"),
        None => path.to_owned(),
    }
}

/// Redirects the links of the page at `path`, fills in the repository's address, and drops the hidden lines of doctests.
pub(super) fn prepare(
    path: &str,
    text: &str,
    contents: &Contents,
    repository: &Repository,
) -> String {
    let mut prepared = String::new();
    let mut language = None;
    for line in text.lines() {
        let start = line.trim_start();
        if let Some(name) = start.strip_prefix("```") {
            language = language.is_none().then_some(name);
        }
        let is_hidden = start == "#" || start.starts_with("# ");
        prepared += &match (language, repository) {
            (None, _) => map_links(line, |link| redirect(path, link, contents, repository)),
            (Some(name), _) if name.starts_with("rust") && is_hidden => continue,
            (_, Repository::Web { address, .. }) => {
                line.replace("--git URL", &format!("--git {address}"))
            }
            _ => line.to_owned(),
        };
        prepared.push('\n');
    }
    prepared
}

fn map_links(line: &str, map: impl Fn(&str) -> String) -> String {
    let mut pieces = line.split("](");
    let mut mapped = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        mapped += &match piece.split_once(')') {
            Some((link, rest)) => format!("]({}){rest}", map(link)),
            None => format!("]({piece}"),
        };
    }
    mapped
}

fn redirect(page: &str, link: &str, contents: &Contents, repository: &Repository) -> String {
    if link.contains(':') {
        return link.to_owned();
    }
    let (file, fragment) = link.split_at(link.find('#').unwrap_or(link.len()));
    let target = resolve(page, file);
    match contents.contains(&target) {
        true => path_in_book(file) + fragment,
        false => repository.url(&target) + fragment,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::static_lane::book::contents::tests::contents;

    fn on_the_web(text: &str) -> String {
        let repository = Repository::Web {
            address: "https://git.example/p".to_owned(),
            commit: "c0".to_owned(),
        };
        prepare("docs/a.md", text, &contents(&[]).unwrap(), &repository)
    }

    #[test]
    fn links_stay_in_the_book_or_lead_to_the_repository() {
        let unchanged =
            "[a](#x) [b](../SECURITY.md#y) ![c](a.svg) [d](https://example.org/README.md)\n";
        assert_eq!(on_the_web(unchanged), unchanged);
        assert_eq!(
            on_the_web("[a](notes/README.md#x), [b](../examples/README.md#y) and [c](api)."),
            "[a](notes/index.md#x), [b](https://git.example/p/blob/c0/examples/README.md#y) and \
             [c](https://git.example/p/blob/c0/docs/api).\n"
        );
        let checkout = Repository::Checkout("/a b/".to_owned());
        assert_eq!(checkout.url("LICENSE"), "file:///a%20b/LICENSE");
    }

    #[test]
    fn only_rust_blocks_lose_their_hidden_lines() {
        assert_eq!(
            on_the_web(
                "```rust,no_run\n# use a;\n#\n#[test]\nb[0](c);\n```\n# Title\n```sh\n# Comment\nadd --git URL\n```"
            ),
            "```rust,no_run\n#[test]\nb[0](c);\n```\n# Title\n```sh\n# Comment\nadd --git https://git.example/p\n```\n"
        );
    }
}
