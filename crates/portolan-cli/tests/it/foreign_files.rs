//! The files of other tools among the resources.

use std::fs;

use tempfile::TempDir;

use crate::explain::{gateway, run};

const COMPOSE: &str = "services: {proxy: {image: envoy}}";

fn gateway_with(name: &str, text: &str) -> TempDir {
    let root = gateway("", "");
    let path = root.path().join("new").join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
    root
}

/// The command fails with one proposal, and passes with the proposed flag.
fn assert_proposes(root: &TempDir, line: &str, flag: &str) {
    let (code, text) = run(root, line);
    assert_eq!(
        (code, text.matches(&format!("{flag}\n")).count()),
        (2, 1),
        "{line}: {text}"
    );
    let (code, text) = run(root, &format!("{line} {}", flag.replace('\'', "")));
    assert_eq!(code, 0, "{line} {flag}: {text}");
}

#[test]
fn the_error_for_a_file_of_another_tool_proposes_exclude() {
    for (name, text) in [
        ("docker-compose.yml", COMPOSE),
        ("compose.yml", "services: {}\nsecrets: {key: {file: a}}"),
        ("package.json", r#"{"name": "shop", "scripts": {}}"#),
        ("k8s/all.yaml", "kind: A\n---\nspec: {'@type': b}"),
        ("kustomization.yaml", "resources: [a.yaml, b.yaml]"),
        ("values.yaml", "image: envoy\nresources: {limits: {}}"),
        ("ci.yml", "on: push\njobs: {}"),
        ("playbook.yml", "- hosts: a\n- hosts: b"),
        ("template.yaml", "{{- if .Values.on }}\nkind: A\n{{- end }}"),
    ] {
        assert_proposes(
            &gateway_with(name, text),
            "check new",
            &format!("--exclude {name}"),
        );
    }
}

#[test]
fn the_proposed_glob_matches_odd_names_and_nested_folders() {
    for (name, flag) in [
        ("a[1].yml", "--exclude 'a[[]1[]].yml'"),
        ("-a.yml", "--exclude=-a.yml"),
        ("chart/templates/a.yml", "--exclude chart/templates"),
    ] {
        assert_proposes(&gateway_with(name, COMPOSE), "check new", flag);
    }
}

#[test]
fn exclude_is_proposed_only_where_it_helps() {
    let root = gateway_with("compose.yml", COMPOSE);
    for line in [
        "explain new http://shop.example/",
        "plan old new",
        "check new --type Cluster",
        "check ./new/clusters.yaml ./new/compose.yml",
    ] {
        assert_proposes(&root, line, "--exclude compose.yml");
    }
    for line in [
        "check new/compose.yml",
        "explain new/compose.yml http://shop.example/",
        "bootstrap --id a --from new/compose.yml",
    ] {
        let (_, text) = run(&root, line);
        assert!(
            text.contains("expected a resource") && !text.contains("--exclude"),
            "{text}"
        );
    }
}

#[test]
fn a_mistake_in_a_file_for_envoy_does_not_propose_exclude() {
    for text in [
        "clusters: [{name: a, color: red}]",
        "clusters: [{name: a",
        "static_resources: {}\ncolor: red",
        "resources: [{name: a}]",
        "clusters: [{name: a}]\n---\nname: b",
    ] {
        let (code, text) = run(&gateway_with("more.yaml", text), "check new");
        assert!(code == 2 && !text.contains("--exclude"), "{text}");
    }
}
