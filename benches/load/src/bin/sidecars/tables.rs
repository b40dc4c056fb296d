use std::time::Duration;

use crate::Args;
use crate::figures::{Phase, Row, Run, median};
use crate::setup::Setup;

/// Prints the medians. The difference between two rows is the cost of a feature.
pub(crate) fn print(rows: &[Row], args: &Args) {
    let sidecars_in = |row: &Row, phase| match phase {
        Phase::Edit | Phase::LateWrites => args.subscribers(row.setup) as f64,
        _ => f64::from(args.sidecars),
    };
    phase_table("CPU time, divided by Go's", rows, |row, phase| {
        ratio_to_go(row, phase, rows, args)
    });
    phase_table("CPU time", rows, |row, phase| row.cpu(phase).map(time));
    let title = "CPU time for each sidecar in µs, and its range";
    phase_table(title, rows, |row, phase| {
        let micros = |seconds: f64| (seconds * 1e6 / sidecars_in(row, phase)).round();
        let middle = micros(row.cpu(phase)?);
        let least = micros(row.costs(phase).map(|cost| cost.cpu).min()?.as_secs_f64());
        let most = micros(row.costs(phase).map(|cost| cost.cpu).max()?.as_secs_f64());
        Some(format!("{middle} ({least}–{most})"))
    });
    phase_table("allocations for each sidecar", rows, |row, phase| {
        let costs = row.counted.as_ref()?.costs_of(phase);
        let allocations = median(costs.map(|cost| cost.allocations as f64))?;
        Some(format!("{:.0}", allocations / sidecars_in(row, phase)))
    });
    phase_table("time to the last ACK", rows, |row, phase| {
        median_time(row.costs(phase).map(|cost| cost.time))
    });
    phase_table("bytes sent", rows, |row, phase| {
        median(row.costs(phase).map(|cost| cost.bytes as f64)).map(bytes)
    });
    phase_table("bytes written to the store", rows, |row, phase| {
        written(row, phase).map(bytes)
    });
    print_constant_changes(rows, args);
    print_further_times(rows);
    print_sizes(rows);
}

fn ratio_to_go(row: &Row, phase: Phase, rows: &[Row], args: &Args) -> Option<String> {
    let group_size = args.group_size(row.setup);
    let is_peer =
        |other: &&Row| other.setup.is_tuned_go() && args.group_size(other.setup) == group_size;
    let peer = rows.iter().find(is_peer)?;
    let phase_of_go = match phase {
        Phase::OrderlyRestart => Phase::Restart,
        phase => phase,
    };
    Some(format!("{:.2}", row.cpu(phase)? / peer.cpu(phase_of_go)?))
}

/// `None` without a store.
fn written(row: &Row, phase: Phase) -> Option<f64> {
    if row.setup < Setup::Store {
        return None;
    }
    median(row.costs(phase).map(|cost| cost.written as f64))
}

fn print_constant_changes(rows: &[Row], args: &Args) {
    let rate = args.rate;
    let head = format!(
        "{rate} endpoint edits per second | CPU time for each | divided by Go's | delay: median | p99 | written to the store for each"
    );
    let edits = f64::from(args.constant_edits());
    table(&head, rows, |row| {
        let delays = row.timed.iter().filter_map(|run| run.constant);
        vec![
            row.cpu(Phase::Constant).map(|total| time(total / edits)),
            ratio_to_go(row, Phase::Constant, rows, args),
            median_time(delays.clone().map(|delays| delays.median)),
            median_time(delays.map(|delays| delays.p99)),
            written(row, Phase::Constant).map(|total| bytes(total / edits)),
        ]
    });
}

fn print_further_times(rows: &[Row]) {
    let head = "further times | restart until all are served | orderly stop | edits meanwhile: median | slowest | CPU time of an idle second";
    table(head, rows, |row| {
        let busy_edits = row.timed.iter().flat_map(|run| &run.busy_edits).copied();
        vec![
            median_time(row.timed.iter().filter_map(|run| run.reconnect)),
            median_time(row.timed.iter().filter_map(|run| run.stop)),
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

/// Prints a table with a column for each phase that has a figure.
fn phase_table(title: &str, rows: &[Row], cell: impl Fn(&Row, Phase) -> Option<String>) {
    let mut phases = Phase::COLUMNS.to_vec();
    phases.retain(|&phase| rows.iter().any(|row| cell(row, phase).is_some()));
    let names: Vec<_> = phases.iter().map(|phase| phase.name()).collect();
    let head = format!("{title} | {}", names.join(" | "));
    table(&head, rows, |row| {
        phases.iter().map(|&phase| cell(row, phase)).collect()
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
