//! Configurations after public bug reports and the expected files of other control planes, written anew.
//!
//! ```text
//! == Server name *
//! after https://github.com/envoyproxy/gateway/issues/601
//! envoy rejects, found structure
//! <a file for `portolan check`>
//! ```
//!
//! The third line is as in [`case`](crate::case). The resources of `base.yaml` are in each configuration.

use portolan_files::{Content, Reader, merge};

use crate::case::{Case, verdicts};
use crate::configuration::with_certificate;

const BASE: &str = include_str!("reports/base.yaml");

const REPORTS: [&str; 4] = [
    include_str!("reports/clusters.txt"),
    include_str!("reports/forms.txt"),
    include_str!("reports/listeners.txt"),
    include_str!("reports/routes.txt"),
];

pub(crate) fn cases() -> Vec<Case> {
    let base = read("base.yaml", BASE);
    let blocks = REPORTS.iter().flat_map(|text| text.split("\n== ").skip(1));
    blocks.map(|block| case(&base, block)).collect()
}

fn case(base: &Content, block: &str) -> Case {
    let lines: Vec<_> = block.splitn(4, '\n').collect();
    let [name, source, expected, text] = lines[..] else {
        panic!("incomplete: {block}");
    };
    assert!(source.starts_with("after "), "{name} has no source");
    let (envoys, ours) = verdicts(expected).unwrap_or_else(|| panic!("{name}: {expected:?}"));
    let merged = merge(&[base.clone(), read(name, text)]);
    assert!(merged.conflicts().is_empty(), "{:?}", merged.conflicts());
    Case {
        name: name.to_owned(),
        envoys,
        ours,
        snapshot: merged.snapshot().clone(),
        external: merged.absent_types().into_keys().collect(),
    }
}

fn read(name: &str, text: &str) -> Content {
    let text = with_certificate(text).replace("@LONG", &"x".repeat(5_000));
    let content = Reader::new().read(name, text.as_bytes());
    content.unwrap_or_else(|error| panic!("{error}"))
}
