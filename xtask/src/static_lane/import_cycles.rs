//! A part of the gate `layers`: no files of a crate import each other in a cycle. An import of a re-exported item counts for the
//! file that defines it. In two further crates, the same holds for the top-level modules.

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

/// The crates whose top-level modules form no cycle, apart from these imports. Each has the importing module and the item.
const LAYERED_CRATES: [(&str, &[(&str, &str)]); 2] = [
    (
        "portolan-server",
        &[
            // A builder creates its type, and `Serve` runs it.
            ("builder", "XdsServer"),
            ("transport", "XdsServer"),
            // `RequestInfo` borrows the decoded request, which holds a reservation of the limits.
            ("callbacks", "Inbound"),
            // The server's state includes what streams remember about each other.
            ("stream", "Shared"),
        ],
    ),
    (
        "portolan-translator",
        &[
            // The trait has a hidden method by which the loop recognizes a tracked translator.
            ("translator", "Tracking"),
            // The handle validates models and reads the status. `tracked` and `model_source` add methods to it.
            ("publisher", "PublishStatus"),
            ("publisher", "Stages"),
            ("publisher", "StatusStore"),
        ],
    ),
];

type ModulePath = Vec<String>;

/// The imported paths of each module.
type Imports = BTreeMap<ModulePath, Vec<ModulePath>>;

/// The modules that each module imports.
type Graph = BTreeMap<ModulePath, BTreeSet<ModulePath>>;

pub(crate) fn check(workspace: &Workspace) -> Result<()> {
    for name in CRATES {
        let files = files_in_cycles(&imports_of(workspace, name)?);
        ensure!(
            files.is_empty(),
            "{name}: these files import each other in a cycle: {files:?}"
        );
    }
    for (name, exceptions) in LAYERED_CRATES {
        check_modules(&imports_of(workspace, name)?, exceptions).context(name)?;
    }
    Ok(())
}

fn imports_of(workspace: &Workspace, name: &str) -> Result<Imports> {
    let mut imports = Imports::new();
    let directory = workspace.path(&format!("crates/{name}/src"));
    read(&directory, &[], &mut imports)?;
    Ok(imports)
}

fn check_modules(imports: &Imports, exceptions: &[(&str, &str)]) -> Result<()> {
    let mut graph = Graph::new();
    let mut unused = BTreeSet::from_iter(exceptions);
    for (file, paths) in imports {
        let Some(importer) = file.first() else {
            continue;
        };
        for path in paths {
            let is_excepted = |(module, item): &&(&str, &str)| {
                module == importer && path.iter().any(|name| name == item)
            };
            if let Some(exception) = exceptions.iter().find(is_excepted) {
                unused.remove(exception);
            } else if let Some(imported) = top_level_module(imports, file, path)
                && imported != importer
            {
                let edges = graph.entry(vec![importer.clone()]).or_default();
                edges.insert(vec![imported.clone()]);
            }
        }
    }
    ensure!(unused.is_empty(), "these exceptions are unused: {unused:?}");
    let modules = in_cycles(graph);
    ensure!(
        modules.is_empty(),
        "these modules import each other in a cycle: {modules:?}; move the shared item into the lowest one"
    );
    Ok(())
}

/// Returns `None` for a path that stays in the importer's top-level module, or that leads into another crate.
fn top_level_module<'a>(
    imports: &'a Imports,
    importer: &[String],
    path: &'a [String],
) -> Option<&'a String> {
    let levels_up = path.iter().take_while(|name| *name == "super").count();
    let name = if path[0] == "crate" {
        path.get(1)?
    } else if levels_up == importer.len() {
        path.get(levels_up)?
    } else {
        return None;
    };
    let root = imports.get(&ModulePath::new())?;
    match root.iter().find(|reexport| reexport.last() == Some(name)) {
        Some(reexport) => reexport.iter().find(|name| *name != "crate"),
        None => Some(name),
    }
}

fn files_in_cycles(imports: &Imports) -> Vec<String> {
    let mut graph = Graph::new();
    for (module, paths) in imports {
        let files = paths
            .iter()
            .filter_map(|path| defining_module(imports, module, path));
        graph.insert(
            module.clone(),
            BTreeSet::from_iter(files.filter(|file| file != module)),
        );
    }
    in_cycles(graph)
}

fn in_cycles(mut graph: Graph) -> Vec<String> {
    // Without the modules that import nothing or that nothing imports, only cycles and the paths between them remain.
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
        if name.ends_with("tests") {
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

    fn module_error(low_file: &str, exceptions: &[(&str, &str)]) -> Option<String> {
        let files = [("high", "use crate::low::Low;"), ("low::inner", low_file)];
        let mut imports =
            Imports::from(files.map(|(file, text)| (split(file), imported_paths(text))));
        imports.insert(Vec::new(), imported_paths("pub use crate::high::High;"));
        let error = check_modules(&imports, exceptions).err()?;
        Some(error.to_string())
    }

    #[test]
    fn modules_form_a_cycle_even_if_their_files_do_not() {
        assert_eq!(module_error("use super::Low;", &[]), None);
        for text in [
            "use crate::High;",
            "use crate::high::High;",
            "use super::super::high::High;",
        ] {
            let error = module_error(text, &[]).unwrap();
            assert!(error.contains(r#"["high", "low"]"#), "{error}");
        }
    }

    #[test]
    fn an_exception_covers_one_item_and_must_be_used() {
        let exceptions = [("low", "High")];
        assert_eq!(module_error("use crate::High;", &exceptions), None);
        assert!(module_error("use crate::high::{High, Other};", &exceptions).is_some());
        assert!(module_error("", &exceptions).unwrap().contains("unused"));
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
