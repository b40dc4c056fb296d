use std::time::Duration;

use crate::run::{Cost, Figures};
use crate::setup::Setup;

const PHASES: &str = "first start | restart | endpoint edit | change of all routes | new service";

/// The difference between two rows is the cost of a feature.
pub(crate) fn print(rows: &[(Setup, Figures)]) {
    let head = format!(
        "time to the last ACK | {PHASES} | restart without the re-send | edits meanwhile: median | slowest"
    );
    table(&head, rows, |it| {
        let busy = [it.busy_edits.len() / 2, it.busy_edits.len() - 1].map(|at| it.busy_edits[at]);
        let times = phases(it).map(|cost| cost.time).into_iter();
        times.chain([it.reconnect]).chain(busy).map(cell).collect()
    });
    table(&format!("CPU time | {PHASES} | idle second"), rows, |it| {
        let times = phases(it).map(|cost| cost.cpu).into_iter();
        times.chain([it.idle]).map(cell).collect()
    });
    table(&format!("bytes sent | {PHASES}"), rows, |it| {
        phases(it).map(|cost| bytes(cost.bytes)).into()
    });
    let head = "memory | 3 versions | 20 versions | store: 3 versions | 20 versions | peak memory | after the restart";
    table(head, rows, |it| {
        let (early, late) = (Some(it.after_3_versions), it.after_20_versions);
        let memory = [early, late].map(|size| size.map(|size| size.memory));
        let store = [early, late].map(|size| size.map(|size| size.store));
        let sizes = memory.into_iter().chain(store).chain(it.peaks.map(Some));
        sizes
            .map(|size| size.map_or_else(String::new, |size| format!("{size} MiB")))
            .collect()
    });
}

/// In the order of [`PHASES`].
const fn phases(it: &Figures) -> [Cost; 5] {
    [it.start, it.restart, it.edit, it.routes, it.new_service]
}

fn table(head: &str, rows: &[(Setup, Figures)], cells: impl Fn(&Figures) -> Vec<String>) {
    println!(
        "| {head} |\n|---|{}",
        "--:|".repeat(head.matches('|').count())
    );
    for (setup, figures) in rows {
        println!("| {} | {} |", setup.name(), cells(figures).join(" | "));
    }
    println!();
}

fn bytes(bytes: usize) -> String {
    match bytes {
        ..1_000_000 => format!("{:.1} kB", bytes as f64 / 1e3),
        _ => format!("{:.1} MB", bytes as f64 / 1e6),
    }
}

fn cell(time: Duration) -> String {
    match time.as_millis() {
        milliseconds @ ..1000 => format!("{milliseconds} ms"),
        _ => format!("{:.1} s", time.as_secs_f64()),
    }
}
