//! Turns the READMEs and manifests of a clone into those of the registry.
//!
//! The registry resolves a relative link from the folder of the crate, but the README of `portolan` is in the root. It also shows
//! a README for years, so the links lead to the tag of the release.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::workspace::Workspace;

/// The start of the sentence that explains `--git URL`. A published README has neither.
const NOT_PUBLISHED: &str = "Portolan is not in the registry yet";

/// The texts before and after a link.
const LINKS: [(&str, char); 4] = [
    ("](", ')'),
    ("href=\"", '"'),
    ("src=\"", '"'),
    ("srcset=\"", '"'),
];
const IMAGES: [&str; 3] = [".png", ".svg", ".webp"];

/// The original content of edited files. They get it back when this value is dropped.
pub(super) struct EditedFiles(Vec<(PathBuf, String)>);

/// The place of the files on the web.
struct Release<'a> {
    repository: &'a str,
    tag: String,
}

impl EditedFiles {
    pub(super) fn for_registry(workspace: &Workspace, repository: &str) -> Result<Self> {
        let manifest = fs::read_to_string(workspace.path("Cargo.toml"))?;
        let mut lines = manifest.lines();
        let version = lines.find_map(|line| line.strip_prefix("version = "));
        let version = version.context("Cargo.toml has no version")?;
        let release = Release {
            repository,
            tag: format!("v{}", version.trim_matches('"')),
        };
        let mut edited = Self(Vec::new());
        for file in workspace.files()? {
            let is_readme = is_published_readme(&file);
            if !is_readme && !is_of_crate(&file, "Cargo.toml") {
                continue;
            }
            let path = workspace.path(&file);
            let original = fs::read_to_string(&path)?;
            let text = if is_readme {
                release.readme(&file, &original)
            } else {
                let with_repository = format!("[package]\nrepository = \"{repository}\"\n");
                original.replacen("[package]\n", &with_repository, 1)
            };
            edited.0.push((path.clone(), original));
            fs::write(path, text)?;
        }
        Ok(edited)
    }
}

impl Drop for EditedFiles {
    fn drop(&mut self) {
        for (path, original) in &self.0 {
            if let Err(error) = fs::write(path, original) {
                eprintln!("cannot restore {}: {error}", path.display());
            }
        }
    }
}

fn is_published_readme(file: &str) -> bool {
    file == "README.md" || is_of_crate(file, "README.md")
}

/// Whether `file` is the file with this name in the root of a published crate.
fn is_of_crate(file: &str, name: &str) -> bool {
    let parts: Vec<_> = file.split('/').collect();
    let ["crates" | "adapters", package, last] = parts[..] else {
        return false;
    };
    package.starts_with("portolan") && last == name
}

impl Release<'_> {
    /// `file` is the path of the README in the repository.
    fn readme(&self, file: &str, text: &str) -> String {
        let text = without_notice(text).replace(" --git URL", "");
        let mut is_code = false;
        let mut result = String::new();
        for line in text.lines() {
            is_code ^= line.starts_with("```");
            let mut line = line.to_owned();
            if !is_code {
                for (start, end) in LINKS {
                    line = self.with_absolute_links(file, &line, start, end);
                }
            }
            result += &line;
            result.push('\n');
        }
        result
    }

    fn with_absolute_links(&self, file: &str, line: &str, start: &str, end: char) -> String {
        let mut pieces = line.split(start);
        let mut result = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            let (link, rest) = piece.split_at(piece.find(end).unwrap_or(piece.len()));
            result += &format!("{start}{}{rest}", self.url(file, link));
        }
        result
    }

    fn url(&self, file: &str, link: &str) -> String {
        if link.starts_with('#') || link.contains(':') {
            return link.to_owned();
        }
        let mut path: Vec<_> = file.split('/').collect();
        path.pop();
        for part in link.split('/') {
            match part {
                ".." => drop(path.pop()),
                "." => {}
                _ => path.push(part),
            }
        }
        let is_image = IMAGES.iter().any(|extension| link.ends_with(extension));
        let view = if is_image { "raw" } else { "blob" };
        format!("{}/{view}/{}/{}", self.repository, self.tag, path.join("/"))
    }
}

fn without_notice(text: &str) -> String {
    let Some((before, notice)) = text.split_once(NOT_PUBLISHED) else {
        return text.to_owned();
    };
    let ends = [". ", ".\n", ":\n"]
        .iter()
        .filter_map(|end| notice.find(end));
    let end = ends.min().map_or(notice.len(), |at| at + 1);
    format!("{}{}", before.trim_end(), &notice[end..])
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn published(file: &str, text: &str) -> String {
        let release = Release {
            repository: "https://example.org/r",
            tag: "v-test".to_owned(),
        };
        release.readme(file, text)
    }

    #[test]
    fn relative_links_lead_to_the_tag() {
        let text = "[a](../../docs/a.md#b) [c](#c) [d](https://d) <img src=\"e.webp\">\n```\nf[0](g)\n```\n";
        let expected = "[a](https://example.org/r/blob/v-test/docs/a.md#b) [c](#c) [d](https://d) \
                        <img src=\"https://example.org/r/raw/v-test/crates/x/e.webp\">\n```\nf[0](g)\n```\n";
        assert_eq!(published("crates/x/README.md", text), expected);
    }

    #[test]
    fn the_commands_install_from_the_registry() {
        let text = "You need Rust. Portolan is not in the registry yet, so\nuse `URL`:\n\ncargo install --locked --git URL portolan-cli\n";
        let expected = "You need Rust.\n\ncargo install --locked portolan-cli\n";
        assert_eq!(published("README.md", text), expected);
    }

    #[test]
    fn no_published_readme_mentions_git_or_has_a_dead_link() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let mut files = vec!["README.md".to_owned()];
        for directory in ["crates", "adapters"] {
            for entry in fs::read_dir(root.join(directory)).expect("the folder exists") {
                let name = entry.expect("the folder is readable").file_name();
                files.push(format!("{directory}/{}/README.md", name.display()));
            }
        }
        files.retain(|file| is_published_readme(file) && root.join(file).exists());
        assert!(files.len() > 15);
        for file in files {
            let text = fs::read_to_string(root.join(&file)).expect("the README is text");
            let text = published(&file, &text);
            for left in ["--git", "`URL`", "registry yet"] {
                assert!(!text.contains(left), "{file} keeps {left:?}");
            }
            for link in text.split("/v-test/").skip(1) {
                let path = link.split([')', '"', '#']).next().unwrap_or_default();
                assert!(root.join(path).exists(), "{file}: {path}");
            }
        }
    }
}
