//! The benchmark of the whole product with a few sidecars. The program checks that each change arrives.

#![cfg(target_os = "linux")]

fn tables(arguments: &[&str]) -> String {
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_sidecars"))
        .args(["--sidecars=5", "--edits=1", "--route-changes=1"])
        .arg("--constant-seconds=1")
        .args(arguments)
        .output()
        .expect("the program was built");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// The cells of each row of a table, without the name of the row.
fn rows<'a>(tables: &'a str, title: &str) -> Vec<Vec<&'a str>> {
    let head = format!("| {title} |");
    let table = tables.lines().skip_while(|line| !line.starts_with(&head));
    let mut rows = Vec::new();
    for line in table.skip(2).take_while(|line| !line.is_empty()) {
        let cells = line.split_terminator('|').skip(2);
        rows.push(cells.map(str::trim).collect());
    }
    rows
}

fn kilobytes(cell: &str) -> f64 {
    let (number, unit) = cell.split_once(' ').expect("a number with a unit");
    let number: f64 = number.parse().expect("a number");
    if unit == "MB" { number * 1e3 } else { number }
}

fn assert_each_phase_has_a_figure(tables: &str, title: &str, phases: usize) {
    let rows = rows(tables, title);
    assert_eq!(rows.len(), 1, "{tables}");
    assert_eq!(rows[0].len(), phases, "{tables}");
    assert!(
        !rows[0].contains(&"") && !rows[0].contains(&"0"),
        "{tables}"
    );
}

#[test]
fn delta_sidecars_ack_each_change_of_a_server_with_all_features() {
    let tables = tables(&["--only=all", "--quick", "--new-services=1", "--extras"]);
    assert_each_phase_has_a_figure(&tables, "CPU time", 6);
    assert_each_phase_has_a_figure(&tables, "time to the last ACK", 6);
    let sent = &rows(&tables, "bytes sent")[0];
    let [after_kill, after_stop] = [sent[1], sent[2]].map(kilobytes);
    assert!(after_stop < after_kill / 10.0, "{tables}");
    let written = rows(&tables, "5 endpoint edits per second")[0][4];
    assert!(written.ends_with("kB") && written != "0.0 kB", "{tables}");
}

#[test]
fn gateways_ack_each_change_in_delta_and_sotw() {
    let gateway = [
        "--gateway",
        "--quick",
        "--skip-versions",
        "--new-services=1",
        "--moves=1",
    ];
    for server in [
        &["--only=defaults"][..],
        &["--only=own-server"],
        &["--only=cache", "--sotw"],
    ] {
        let tables = tables(&[&gateway[..], server].concat());
        assert_eq!(rows(&tables, "CPU time")[0].len(), 8, "{tables}");
        let delays = &rows(&tables, "10 endpoint edits per second")[0][2..4];
        assert!(!delays.contains(&""), "{tables}");
    }
}

#[test]
fn with_vhds_a_move_and_a_restart_send_little() {
    let tables = tables(&[
        "--gateway",
        "--vhds",
        "--only=defaults",
        "--quick",
        "--skip-versions",
        "--new-services=1",
        "--moves=1",
    ]);
    let [_, restart, _, _, _, route_edit, moved, _] = rows(&tables, "bytes sent")[0][..] else {
        panic!("a phase is missing: {tables}");
    };
    for sent in [restart, route_edit, moved] {
        assert!(kilobytes(sent) < 50.0, "{tables}");
    }
}

#[test]
fn the_counting_server_reports_the_allocations_of_each_phase() {
    let tables = tables(&["--only=cache", "--starts=0", "--skip-versions"]);
    assert_each_phase_has_a_figure(&tables, "allocations for each sidecar", 5);
}

#[test]
fn sotw_sidecars_ack_each_change_of_a_server_with_its_defaults() {
    let tables = tables(&[
        "--only=defaults",
        "--quick",
        "--sotw",
        "--constant-services=3",
    ]);
    assert_each_phase_has_a_figure(&tables, "CPU time", 5);
}

#[test]
fn rows_alternate_and_a_row_can_name_its_server() {
    let server = env!("CARGO_BIN_EXE_sidecar-server");
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_sidecars"))
        .arg(format!("--only=defaults-unshared,cache@{server}"))
        .args([
            "--sidecars=2",
            "--starts=2",
            "--verbose",
            "--constant-seconds=0",
        ])
        .args(["--edits=0", "--route-changes=0", "--new-services=0"])
        .args(["--skip-versions", "--skip-restart", "--skip-allocations"])
        .output()
        .expect("the program was built");
    assert!(output.status.success(), "{output:?}");
    let log = String::from_utf8_lossy(&output.stderr);
    let starts = log.lines().filter(|line| line.contains("first start"));
    let names_its_server: Vec<_> = starts.map(|line| line.contains(server)).collect();
    assert_eq!(names_its_server, [false, true, false, true], "{log}");
}
