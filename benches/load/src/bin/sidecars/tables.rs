use std::time::Duration;

use portolan_load::mesh::SUBSCRIBERS;

use crate::Args;
use crate::figures::{Phase, Row, Run, median};

/// Prints the medians. The difference between two rows is the cost of a feature.
pub(crate) fn print(rows: &[Row], args: &Args) {
    let sidecars_in = |phase| match phase {
        Phase::Edit => f64::from(args.sidecars).min(SUBSCRIBERS as f64),
        _ => f64::from(args.sidecars),
    };
    phase_table("CPU time, divided by Go's", rows, |row, phase| {
        let group_size = row.setup.group_size();
        let is_peer = |other: &&Row| other.setup.is_go() && other.setup.group_size() == group_size;
        let peer = rows.iter().find(is_peer)?;
        Some(format!("{:.2}", row.cpu(phase)? / peer.cpu(phase)?))
    });
    phase_table("CPU time", rows, |row, phase| row.cpu(phase).map(time));
    let title = "CPU time for each sidecar in µs, and its range";
    phase_table(title, rows, |row, phase| {
        let micros = |seconds: f64| (seconds * 1e6 / sidecars_in(phase)).round();
        let middle = micros(row.cpu(phase)?);
        let least = micros(row.costs(phase).map(|cost| cost.cpu).min()?.as_secs_f64());
        let most = micros(row.costs(phase).map(|cost| cost.cpu).max()?.as_secs_f64());
        Some(format!("{middle} ({least}–{most})"))
    });
    phase_table("allocations for each sidecar", rows, |row, phase| {
        let costs = row.counted.as_ref()?.costs_of(phase);
        let allocations = median(costs.map(|cost| cost.allocations as f64))?;
        Some(format!("{:.0}", allocations / sidecars_in(phase)))
    });
    phase_table("time to the last ACK", rows, |row, phase| {
        median_time(row.costs(phase).map(|cost| cost.time))
    });
    phase_table("bytes sent", rows, |row, phase| {
        median(row.costs(phase).map(|cost| cost.bytes as f64)).map(bytes)
    });
    print_further_times(rows);
    print_sizes(rows);
}

fn print_further_times(rows: &[Row]) {
    let head = "further times | restart without the re-send | edits meanwhile: median | slowest | CPU time of an idle second";
    table(head, rows, |row| {
        let busy_edits = row.timed.iter().flat_map(|run| &run.busy_edits).copied();
        vec![
            median_time(row.timed.iter().filter_map(|run| run.reconnect)),
            median_time(busy_edits.clone()),
            busy_edits.max().map(|slowest| time(slowest.as_secs_f64())),
            median_time(row.timed.iter().filter_map(|run| run.idle)),
        ]
    });
}

fn print_sizes(rows: &[Row]) {
    let head = "MiB | memory: after the start | after the changes | peak | peak of the restart | store: after the start | after the changes";
    let columns: [fn(&Run) -> Option<u64>; 6] = [
        |run| Some(run.after_start.memory),
        |run| Some(run.after_changes.memory),
        |run| Some(run.after_changes.peak_memory),
        |run| Some(run.after_restart?.peak_memory),
        |run| Some(run.after_start.store),
        |run| Some(run.after_changes.store),
    ];
    table(head, rows, |row| {
        let mut cells = Vec::new();
        for column in columns {
            let sizes = row.timed.iter().filter_map(column).map(|size| size as f64);
            cells.push(median(sizes).map(|size| format!("{size:.0}")));
        }
        cells
    });
}

/// Prints a table with a column for each phase.
fn phase_table(title: &str, rows: &[Row], cell: impl Fn(&Row, Phase) -> Option<String>) {
    let head = format!("{title} | {}", Phase::ALL.map(Phase::name).join(" | "));
    table(&head, rows, |row| {
        Phase::ALL.map(|phase| cell(row, phase)).into()
    });
}

/// Leaves out each row without a figure, and the table if no row remains.
fn table(head: &str, rows: &[Row], cells_of: impl Fn(&Row) -> Vec<Option<String>>) {
    let mut lines = String::new();
    for row in rows {
        let cells = cells_of(row);
        if cells.iter().any(Option::is_some) {
            let cells: Vec<_> = cells.into_iter().map(Option::unwrap_or_default).collect();
            lines += &format!("| {} | {} |\n", row.name, cells.join(" | "));
        }
    }
    if !lines.is_empty() {
        let alignments = "--:|".repeat(head.matches('|').count());
        println!("| {head} |\n|---|{alignments}\n{lines}");
    }
}

fn bytes(bytes: f64) -> String {
    if bytes < 1e6 {
        format!("{:.1} kB", bytes / 1e3)
    } else {
        format!("{:.1} MB", bytes / 1e6)
    }
}

fn median_time(times: impl Iterator<Item = Duration>) -> Option<String> {
    median(times.map(|time| time.as_secs_f64())).map(time)
}

fn time(seconds: f64) -> String {
    if seconds < 1.0 {
        format!("{:.0} ms", seconds * 1e3)
    } else {
        format!("{seconds:.2} s")
    }
}
