//! No source files of the crate import each other in a cycle. An import of a re-exported item counts for the file that defines it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

type ModulePath = Vec<String>;

/// The imported paths of each module.
type Imports = BTreeMap<ModulePath, Vec<ModulePath>>;

#[test]
fn no_files_import_each_other_in_a_cycle() {
    let mut imports = Imports::new();
    read(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("src"),
        &[],
        &mut imports,
    );
    let mut graph = BTreeMap::new();
    for (module, paths) in &imports {
        let files = paths
            .iter()
            .filter_map(|path| defining_module(&imports, module, path));
        graph.insert(module.clone(), BTreeSet::from_iter(files));
    }
    assert!(graph[&split("session")].contains(&split("transition::planner")));

    // Without the files that import nothing or that nothing imports, only cycles and the paths between them remain.
    loop {
        let before = graph.clone();
        graph.retain(|module, imported| {
            let imports_any = imported.iter().any(|other| before.contains_key(other));
            imports_any && before.values().any(|others| others.contains(module))
        });
        if graph.len() == before.len() {
            break;
        }
    }
    assert!(
        graph.is_empty(),
        "these files are in a cycle: {:?}",
        graph.keys()
    );
}

fn read(directory: &Path, parent: &[String], imports: &mut Imports) {
    for entry in fs::read_dir(directory).expect("the sources exist") {
        let file = entry.expect("the sources are readable").path();
        let name = file
            .file_stem()
            .expect("a file has a name")
            .to_string_lossy();
        if name == "tests" {
            continue;
        }
        let mut module = parent.to_vec();
        if name != "mod" && name != "lib" {
            module.push(name.into_owned());
        }
        if file.is_dir() {
            read(&file, &module, imports);
        } else {
            let text = fs::read_to_string(&file).expect("the sources are text");
            imports.insert(module, imported_paths(&text));
        }
    }
}

/// The paths in the `use` declarations at the top level of a file.
fn imported_paths(text: &str) -> Vec<ModulePath> {
    let text = format!("\n{text}")
        .replace("\npub use ", "\nuse ")
        .replace("\npub(crate) use ", "\nuse ");
    let mut paths = Vec::new();
    for rest in text.split("\nuse ").skip(1) {
        let (tree, _) = rest.split_once(';').expect("a declaration ends");
        let tree = String::from_iter(tree.split_whitespace());
        let (prefix, items) = tree.split_once('{').unwrap_or(("", &tree));
        for item in items.split([',', '}']).filter(|item| !item.is_empty()) {
            paths.push(split(&format!("{prefix}{item}")));
        }
    }
    paths
}

/// Returns `None` for a path into another crate.
fn defining_module(imports: &Imports, importer: &[String], path: &[String]) -> Option<ModulePath> {
    let mut module = match path[0].as_str() {
        "crate" => Vec::new(),
        "super" => importer[..importer.len() - 1].to_vec(),
        "self" => importer.to_vec(),
        // The crate root names its modules without a prefix.
        _ if importer.is_empty() => vec![path[0].clone()],
        _ => return None,
    };
    for name in &path[1..] {
        module.push(name.clone());
        if imports.contains_key(&module) {
            continue;
        }
        module.pop();
        if let Some(reexport) = imports
            .get(&module)?
            .iter()
            .find(|path| path.last() == Some(name))
        {
            return defining_module(imports, &module, reexport);
        }
        break;
    }
    Some(module)
}

fn split(path: &str) -> ModulePath {
    path.split("::").map(str::to_owned).collect()
}
