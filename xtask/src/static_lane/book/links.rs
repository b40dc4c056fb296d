//! Checks that each relative link in a Markdown file leads to a file, and to a heading or an explicit anchor if it names one.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};

use crate::workspace::Workspace;

/// Returns the number of links.
pub(super) fn check(workspace: &Workspace) -> Result<usize> {
    let (mut count, mut broken) = (0, Vec::new());
    for page in workspace
        .files()?
        .iter()
        .filter(|path| path.ends_with(".md"))
    {
        let path = workspace.path(page);
        for target in targets(&fs::read_to_string(&path)?) {
            count += 1;
            broken.extend((!exists(&path, target)).then(|| format!("{page}: {target}")));
        }
    }
    ensure!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
    Ok(count)
}

fn targets(text: &str) -> impl Iterator<Item = &str> {
    let targets = text
        .split("](")
        .skip(1)
        .filter_map(|rest| rest.split(')').next());
    targets.filter(|target| !target.contains(':'))
}

fn exists(page: &Path, target: &str) -> bool {
    let (file, wanted) = target.split_once('#').unwrap_or((target, ""));
    let path = match file {
        "" => page.to_owned(),
        _ => page.with_file_name(file),
    };
    match wanted {
        "" => path.exists(),
        _ => fs::read_to_string(path).is_ok_and(|text| has_anchor(&text, wanted)),
    }
}

/// An explicit anchor keeps released links working after their section has moved to another page.
fn has_anchor(text: &str, wanted: &str) -> bool {
    text.contains(&format!("<a id=\"{wanted}\">"))
        || text.lines().filter_map(anchor).any(|name| name == wanted)
}

/// The anchor of a heading, as GitHub derives it.
fn anchor(line: &str) -> Option<String> {
    let title = line
        .strip_prefix('#')?
        .trim_start_matches('#')
        .trim()
        .to_lowercase();
    let kept = title
        .chars()
        .filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    Some(kept.map(|c| if c == ' ' { '-' } else { c }).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_explicit_anchor_counts_like_a_heading() {
        let text = "See <a id=\"new-groups\"></a>[new groups](denials.md#new-groups).";
        assert!(has_anchor(text, "new-groups"));
        assert!(!has_anchor(text, "new"));
    }

    #[test]
    fn a_link_needs_its_file_and_its_heading() {
        let page = Workspace::locate().unwrap().path("README.md");
        let text = "[a](LICENSE) [b](#test) [c](https://example.org) [d](#no-such-heading) [e](docs/none.md)";
        let broken: Vec<_> = targets(text)
            .filter(|target| !exists(&page, target))
            .collect();
        assert_eq!(broken, ["#no-such-heading", "docs/none.md"]);
        assert_eq!(
            anchor("## Beside `go`, tonic").as_deref(),
            Some("beside-go-tonic")
        );
    }
}
