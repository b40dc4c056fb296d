use std::time::Duration;

use crate::run::Figures;
use crate::setup::Setup;

const TIMES: &str = "\
| time to the last ACK | first start | restart | endpoint edit | change of all routes | edits meanwhile: median | slowest |
|---|--:|--:|--:|--:|--:|--:|";

const COSTS: &str = "\
| CPU time and memory | first start | restart | endpoint edit | change of all routes | idle second | peak memory | after the restart | store |
|---|--:|--:|--:|--:|--:|--:|--:|--:|";

/// The difference between two rows is the cost of a feature.
pub(crate) fn print(rows: &[(Setup, Figures)]) {
    println!("{TIMES}");
    for (setup, it) in rows {
        let busy = [it.busy_edits.len() / 2, it.busy_edits.len() - 1].map(|at| it.busy_edits[at]);
        let quiet = [it.start, it.restart, it.edit, it.routes].map(|cost| cost.time);
        let cells = Vec::from_iter(quiet.into_iter().chain(busy).map(cell));
        println!("| {} | {} |", setup.name(), cells.join(" | "));
    }
    println!("\n{COSTS}");
    for (setup, it) in rows {
        let cpu = [it.start, it.restart, it.edit, it.routes].map(|cost| cost.cpu);
        let sizes = it.memory.into_iter().chain([it.disk]);
        let times = cpu.into_iter().chain([it.idle]).map(cell);
        let cells = Vec::from_iter(times.chain(sizes.map(|size| format!("{size} MiB"))));
        println!("| {} | {} |", setup.name(), cells.join(" | "));
    }
}

fn cell(time: Duration) -> String {
    match time.as_millis() {
        milliseconds @ ..1000 => format!("{milliseconds} ms"),
        _ => format!("{:.1} s", time.as_secs_f64()),
    }
}
