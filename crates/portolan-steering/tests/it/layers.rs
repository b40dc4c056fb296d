//! No source files of the crate import each other in a cycle.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

/// The text of each module by its path, without comments and tests.
fn read(directory: &Path, parent: &[String], modules: &mut BTreeMap<Vec<String>, String>) {
    for file in fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().path())
    {
        let mut path = parent.to_vec();
        let name = file.file_stem().unwrap().to_str().unwrap();
        path.extend((name != "mod" && name != "lib").then(|| name.to_owned()));
        if file.is_dir() {
            read(&file, &path, modules);
        } else if name != "tests" {
            let text = fs::read_to_string(&file).unwrap();
            let code = text
                .split("#[cfg(test)]\nmod tests {")
                .next()
                .unwrap()
                .lines();
            modules.insert(
                path,
                Vec::from_iter(code.filter(|line| !line.trim_start().starts_with("//"))).join("\n"),
            );
        }
    }
}

#[test]
fn no_files_import_each_other_in_a_cycle() {
    let mut modules = BTreeMap::new();
    read(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("src"),
        &[],
        &mut modules,
    );
    let mut imports = BTreeMap::new();
    for (path, text) in &modules {
        let words = text.split(|c: char| !c.is_alphanumeric() && c != '_' && c != ':');
        let imported = words.filter_map(|word| {
            let (first, rest) = word.split_once("::")?;
            let start = match first {
                "crate" => &[][..],
                "super" => &path[..path.len() - 1],
                "self" => path,
                _ => return None,
            };
            let full: Vec<_> = start
                .iter()
                .cloned()
                .chain(rest.split("::").map(str::to_owned))
                .collect();
            (0..=full.len())
                .rev()
                .map(|len| full[..len].to_vec())
                .find(|module| modules.contains_key(module))
        });
        imports.insert(
            path.clone(),
            Vec::from_iter(imported.filter(|module| module != path)),
        );
    }
    assert!(imports[&vec!["builder".to_owned()]].contains(&vec!["settings".to_owned()]));
    while let Some(leaf) = imports
        .keys()
        .find(|module| imports[*module].iter().all(|it| !imports.contains_key(it)))
    {
        imports.remove(&leaf.clone());
    }
    assert!(
        imports.is_empty(),
        "these files are in or above a cycle: {:?}",
        imports.keys()
    );
}
