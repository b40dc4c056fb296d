//! The JSON of `portolan plan` has the released names and types. Changing a documented line of `released_plan.txt` needs an
//! upgrade step.

use std::collections::BTreeSet;
use std::fs;

use serde_json::Value;
use tempfile::TempDir;

use crate::explain::{gateway, run};

/// Adds lines such as `.edits[].kind string`. A value that is null here has the type `any`.
fn add_names(path: &str, value: &Value, names: &mut BTreeSet<String>) {
    let kind = match value {
        Value::Null => "any",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(items) => {
            for item in items {
                add_names(&format!("{path}[]"), item, names);
            }
            "array"
        }
        Value::Object(fields) => {
            for (name, field) in fields {
                // The keys of this object are texts for people.
                let name = if path == ".cluster_values" { "*" } else { name };
                add_names(&format!("{path}.{name}"), field, names);
            }
            "object"
        }
    };
    names.insert(format!("{path} {kind}"));
    names.insert(format!("{path} any"));
}

/// Two groups get a changed route, a script, a changed cluster and a new cluster with an error.
fn change_of_each_section() -> TempDir {
    let root = gateway("cluster: web", "cluster: api, timeout: 50s");
    let script = "http_filters: [{ name: lua, typed_config: { '@type': type.googleapis.com/envoy.extensions.filters.http.lua.v3.Lua, inline_code: run() } }, ";
    let clusters = "- { name: api, connect_timeout: 2s }\n- { name: added, connect_timeout: 0s }";
    for (file, from, to) in [
        ("new/listener.yaml", "http_filters: [", script),
        ("new/clusters.yaml", "- name: api", clusters),
    ] {
        let path = root.path().join(file);
        fs::write(&path, fs::read_to_string(&path).unwrap().replace(from, to)).unwrap();
    }
    for folder in ["old/east", "old/west", "new/east", "new/west"] {
        let folder = root.path().join(folder);
        fs::create_dir(&folder).unwrap();
        fs::write(folder.join("own.yaml"), "clusters: [{ name: own }]").unwrap();
    }
    root
}

#[test]
fn the_json_of_a_plan_has_the_released_names() {
    let root = change_of_each_section();
    let mut names = BTreeSet::new();
    for flags in ["--json", "--json --harmless-filter lua"] {
        let (_, text) = run(&root, &format!("plan old new {flags}"));
        // A warning about the error follows the JSON.
        let mut values = serde_json::Deserializer::from_str(&text).into_iter::<Value>();
        add_names("", &values.next().unwrap().unwrap(), &mut names);
    }
    let released = include_str!("released_plan.txt").lines();
    let (kept, missing): (Vec<_>, Vec<_>) = released.partition(|line| names.contains(*line));
    assert!(
        missing.is_empty() && !kept.is_empty(),
        "missing: {missing:#?}"
    );
}
