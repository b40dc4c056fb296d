//! Checks the links in the built pages. mdBook derives anchors in its own way, so `links.rs` does not cover them.

use anyhow::{Context, Result, ensure};

use super::resolve;

/// Returns the number of relative links and images in `pages`, or an error with the broken ones.
pub(super) fn check_links(
    pages: &[String],
    read: impl Fn(&str) -> Option<Vec<u8>>,
) -> Result<usize> {
    let text = |path: &str| Some(String::from_utf8_lossy(&read(path)?).into_owned());
    let (mut count, mut broken) = (0, Vec::new());
    for page in pages {
        let html = text(page).with_context(|| format!("mdbook did not write {page}"))?;
        let (_, content) = html.split_once("<main>").unwrap_or(("", &html));
        for link in links(content).filter(|link| !link.contains(':')) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let has_anchor =
                |target: String| anchor.is_empty() || target.contains(&format!(" id=\"{anchor}\""));
            count += 1;
            if !text(&resolve(page, file)).is_some_and(has_anchor) {
                broken.push(format!("{page}: {link}"));
            }
        }
    }
    ensure!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
    Ok(count)
}

fn links(html: &str) -> impl Iterator<Item = &str> {
    let attributes = [" href=\"", " src=\"", " srcset=\""];
    let values = attributes.map(|attribute| html.split(attribute).skip(1));
    values
        .into_iter()
        .flatten()
        .filter_map(|rest| rest.split('"').next())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(page: &'static str) -> Result<usize> {
        check_links(&["docs/a.html".to_owned()], |path| match path {
            "docs/a.html" => Some(page.into()),
            "b.html" => Some(r#"<h2 id="x">"#.into()),
            _ => None,
        })
    }

    #[test]
    fn a_link_needs_its_file_and_its_anchor() {
        let valid = r##"<a id="y" href="../b.html#x"><a href="#y"><a href="https://example.org">"##;
        assert_eq!(check(valid).unwrap(), 2);
        let invalid = r#"<a href="../b.html#y"><a href="../../b.html"><img src="c.svg">"#;
        assert_eq!(
            check(invalid).unwrap_err().to_string(),
            "broken links:\ndocs/a.html: ../b.html#y\ndocs/a.html: ../../b.html\ndocs/a.html: c.svg"
        );
    }
}
