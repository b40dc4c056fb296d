//! Describes the public API of a crate from the JSON output of rustdoc, which includes the hidden items.
//!
//! Prints a JSON array of three texts with one item per line: the listing of the visible items, their promises, and the
//! promises of all items.

mod promises;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use public_api::Builder;
use serde_json::{Value, json};

fn main() -> Result<()> {
    let path = PathBuf::from(std::env::args_os().nth(1).context("which file?")?);
    println!("{}", json!(describe(&path)?));
    Ok(())
}

fn describe(path: &Path) -> Result<[String; 3]> {
    let text = fs::read_to_string(path).with_context(|| path.display().to_string())?;
    let mut json: Value = serde_json::from_str(&text)?;
    let all = promises::of(path, &json["index"])?;

    let index = json["index"].as_object_mut().context("no index of items")?;
    index.retain(|_, item| !is_hidden(item));
    let visible = path.with_extension("visible.json");
    fs::write(&visible, json.to_string())?;
    let listing = Builder::from_rustdoc_json(&visible)
        .omit_blanket_impls(true)
        .omit_auto_trait_impls(true)
        .omit_auto_derived_impls(true)
        .build()?;
    Ok([
        listing.to_string(),
        promises::of(&visible, &json["index"])?,
        all,
    ])
}

fn is_hidden(item: &Value) -> bool {
    let mut attributes = item["attrs"].as_array().into_iter().flatten();
    attributes.any(|attribute| attribute["other"] == "#[doc(hidden)]")
}
