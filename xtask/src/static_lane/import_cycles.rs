//! A part of the gate `layers`: no files of a crate import each other in a cycle. An import of a re-exported item counts for the
//! file that defines it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::workspace::Workspace;

/// The other crates have cycles, such as a type and its builder, or functions that call each other.
const CRATES: [&str; 5] = [
    "portolan-engine",
    "portolan-replicas",
    "portolan-resources",
    "portolan-steering",
    "portolan-testkit",
];

type ModulePath = Vec<String>;

/// The imported paths of each module.
type Imports = BTreeMap<ModulePath, Vec<ModulePath>>;

pub(crate) fn check(workspace: &Workspace) -> Result<()> {
    for name in CRATES {
        let mut imports = Imports::new();
        read(
            &workspace.path(&format!("crates/{name}/src")),
            &[],
            &mut imports,
        )?;
        let files = files_in_cycles(&imports);
        ensure!(
            files.is_empty(),
            "{name}: these files import each other in a cycle: {files:?}"
        );
    }
    Ok(())
}

fn files_in_cycles(imports: &Imports) -> Vec<String> {
    let mut graph = BTreeMap::new();
    for (module, paths) in imports {
        let files = paths
            .iter()
            .filter_map(|path| defining_module(imports, module, path));
        graph.insert(
            module.clone(),
            BTreeSet::from_iter(files.filter(|file| file != module)),
        );
    }
    // Without the files that import nothing or that nothing imports, only cycles and the paths between them remain.
    loop {
        let before = graph.clone();
        graph.retain(|module, imported| {
            let imports_any = imported.iter().any(|other| before.contains_key(other));
            imports_any && before.values().any(|others| others.contains(module))
        });
        if graph.len() == before.len() {
            return graph.keys().map(|module| module.join("::")).collect();
        }
    }
}

fn read(directory: &Path, parent: &[String], imports: &mut Imports) -> Result<()> {
    for entry in fs::read_dir(directory).with_context(|| directory.display().to_string())? {
        let file = entry?.path();
        let name = file.file_stem().unwrap_or_default().to_string_lossy();
        if name == "tests" {
            continue;
        }
        let mut module = parent.to_vec();
        if name != "mod" && name != "lib" {
            module.push(name.into_owned());
        }
        if file.is_dir() {
            read(&file, &module, imports)?;
        } else {
            imports.insert(module, imported_paths(&fs::read_to_string(&file)?));
        }
    }
    Ok(())
}

/// The paths in the `use` declarations at the top level of a file, and the paths within the crate that its other code has.
fn imported_paths(text: &str) -> Vec<ModulePath> {
    let without_tests = text
        .split("#[cfg(test)]\nmod tests {")
        .next()
        .unwrap_or_default();
    let mut lines = without_tests
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"));
    let mut paths = Vec::new();
    while let Some(line) = lines.next() {
        let starts = ["use ", "pub use ", "pub(crate) use ", "pub(super) use "];
        let Some(tree) = starts.iter().find_map(|start| line.strip_prefix(start)) else {
            // The path of a visibility is no import.
            let code = match line.split_once("pub(in ") {
                Some((_, rest)) => rest.split_once(')').map_or(rest, |(_, code)| code),
                None => line,
            };
            let words = code.split(|c: char| !c.is_alphanumeric() && c != '_' && c != ':');
            let is_own = |word: &&str| {
                ["crate::", "super::", "self::"]
                    .iter()
                    .any(|start| word.starts_with(start))
            };
            paths.extend(words.filter(is_own).map(split));
            continue;
        };
        let mut tree = tree.to_owned();
        while !tree.ends_with(';')
            && let Some(more) = lines.next()
        {
            tree.push_str(more);
        }
        tree.retain(|c| !c.is_whitespace() && c != ';');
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
        // A path such as `self::zone` is among the paths of its own file, and must not resolve to itself.
        if let Some(reexport) = imports
            .get(&module)?
            .iter()
            .find(|other| other.last() == Some(name) && other.as_slice() != path)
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

#[cfg(test)]
mod tests {
    use super::*;

    fn cycles(second_file: &str) -> Vec<String> {
        let files = [
            ("a", "pub(crate) use self::first::First;"),
            (
                "a::first",
                "use crate::{\n    other::Other,\n    second::Second,\n};",
            ),
            ("other", ""),
            ("second", second_file),
        ];
        let imports = files.map(|(module, text)| (split(module), imported_paths(text)));
        files_in_cycles(&Imports::from(imports))
    }

    #[test]
    fn a_cycle_is_found_through_a_reexport_and_through_a_path_in_the_code() {
        for text in ["use crate::a::First;", "fn f(_: super::a::first::First) {}"] {
            assert_eq!(cycles(text), ["a::first", "second"], "{text}");
        }
    }

    #[test]
    fn a_path_to_an_item_of_the_same_file_is_no_cycle() {
        assert_eq!(cycles("fn f() { self::g() }"), [""; 0]);
    }

    #[test]
    fn a_visibility_imports_nothing() {
        assert_eq!(cycles("pub(in crate::a::first) fn f() {}"), [""; 0]);
        assert_eq!(
            cycles("pub(in crate::other) fn f(_: crate::a::First) {}").len(),
            2
        );
    }

    #[test]
    fn comments_and_tests_import_nothing() {
        let text = "/// crate::a::First\n#[cfg(test)]\nmod tests {\n    use crate::a::First;\n}";
        assert_eq!(cycles(text), [""; 0]);
    }
}
