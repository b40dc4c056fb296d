//! Lists the visible items of a crate, one per line, from the JSON output of rustdoc, which includes the hidden items.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use public_api::Builder;
use serde_json::Value;

fn main() -> Result<()> {
    let path = PathBuf::from(std::env::args_os().nth(1).context("which file?")?);
    print!("{}", listing(&path)?);
    Ok(())
}

fn listing(path: &Path) -> Result<String> {
    let text = fs::read_to_string(path).with_context(|| path.display().to_string())?;
    let mut json: Value = serde_json::from_str(&text)?;
    let index = json["index"].as_object_mut().context("no index of items")?;
    index.retain(|_, item| !is_hidden(item));
    let visible = path.with_extension("visible.json");
    fs::write(&visible, json.to_string())?;
    let listing = Builder::from_rustdoc_json(&visible)
        .omit_blanket_impls(true)
        .omit_auto_trait_impls(true)
        .omit_auto_derived_impls(true)
        .build()?;
    Ok(listing.to_string())
}

fn is_hidden(item: &Value) -> bool {
    let mut attributes = item["attrs"].as_array().into_iter().flatten();
    attributes.any(|attribute| attribute["other"] == "#[doc(hidden)]")
}
