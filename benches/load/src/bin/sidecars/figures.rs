//! The measurements of a row, and their medians.

use std::path::PathBuf;
use std::time::Duration;

use crate::constant::Delays;
use crate::meter::Measure;
use crate::setup::Setup;

/// A server with its measurements so far.
#[derive(Debug)]
pub(crate) struct Row {
    pub(crate) name: String,
    pub(crate) setup: Setup,
    program: PathBuf,
    pub(crate) timed: Vec<Run>,
    /// The run that counts allocations. Its times are of no use.
    pub(crate) counted: Option<Run>,
}

/// The measurements from one start to the end of its restarts.
#[derive(Debug, Default)]
pub(crate) struct Run {
    pub(crate) costs: Vec<Cost>,
    /// The time of the restart until all sidecars have ACKed the changed endpoints.
    pub(crate) reconnect: Option<Duration>,
    /// The time from the command to stop until the process has ended.
    pub(crate) stop: Option<Duration>,
    /// The CPU time per second without changes.
    pub(crate) idle: Option<Duration>,
    /// The times of the edits during a change of all routes.
    pub(crate) busy_edits: Vec<Duration>,
    pub(crate) constant: Option<Delays>,
    pub(crate) after_start: Size,
    pub(crate) after_changes: Size,
    pub(crate) after_restart: Option<Size>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Start,
    /// Includes the re-send in SotW or with rollouts, and the empty responses in delta.
    Restart,
    /// Only with rollouts, because the other servers restart in the same way after a stop and after a kill.
    OrderlyRestart,
    Edit,
    /// The ten minutes after the endpoint edits, in which the store writes the index of each edited group once.
    LateWrites,
    Routes,
    NewService,
    RouteEdit,
    /// Includes the removal of the old cluster, except in its `time`.
    Move,
    EditInMove,
    /// All edits of the constant endpoint changes together.
    Constant,
}

/// One measurement of a phase. All figures but `time` include the server's work after the last ACK.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cost {
    pub(crate) phase: Phase,
    /// The time until the last ACK.
    pub(crate) time: Duration,
    pub(crate) cpu: Duration,
    pub(crate) bytes: usize,
    /// The bytes that the store has written.
    pub(crate) written: u64,
    /// 0 unless the run counts them.
    pub(crate) allocations: usize,
}

/// In MiB.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Size {
    /// The resident memory of the server.
    pub(crate) memory: u64,
    pub(crate) peak_memory: u64,
    pub(crate) store: u64,
}

impl Row {
    pub(crate) fn new(name: String, setup: Setup, program: PathBuf) -> Self {
        Self {
            name,
            setup,
            program,
            timed: Vec::new(),
            counted: None,
        }
    }

    pub(crate) fn program(&self, measure: Measure) -> PathBuf {
        let mut program = self.program.clone();
        if measure == Measure::Allocations {
            program.as_mut_os_string().push("-counting");
        }
        program
    }

    /// The measurements of a phase in all timed runs.
    pub(crate) fn costs(&self, phase: Phase) -> impl Iterator<Item = &Cost> {
        self.timed.iter().flat_map(move |run| run.costs_of(phase))
    }

    /// The median CPU time of a phase, in seconds.
    pub(crate) fn cpu(&self, phase: Phase) -> Option<f64> {
        median(self.costs(phase).map(|cost| cost.cpu.as_secs_f64()))
    }
}

impl Run {
    pub(crate) fn costs_of(&self, phase: Phase) -> impl Iterator<Item = &Cost> {
        self.costs.iter().filter(move |cost| cost.phase == phase)
    }
}

impl Phase {
    /// The columns of most tables. The constant changes have a table of their own.
    pub(crate) const COLUMNS: [Self; 10] = [
        Self::Start,
        Self::Restart,
        Self::OrderlyRestart,
        Self::Edit,
        Self::LateWrites,
        Self::Routes,
        Self::NewService,
        Self::RouteEdit,
        Self::Move,
        Self::EditInMove,
    ];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Start => "first start",
            Self::Restart => "restart",
            Self::OrderlyRestart => "orderly restart",
            Self::Edit => "endpoint edit",
            Self::LateWrites => "late index writes",
            Self::Routes => "change of all routes",
            Self::NewService => "new service",
            Self::RouteEdit => "edit of one route",
            Self::Move => "move to a new cluster",
            Self::EditInMove => "endpoint edit while a move waits",
            Self::Constant => "constant changes",
        }
    }
}

/// `None` without values.
pub(crate) fn median(values: impl Iterator<Item = f64>) -> Option<f64> {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    let last = values.len().checked_sub(1)?;
    // Both are the same value if the count is odd.
    Some(values[last / 2].midpoint(values[last.div_ceil(2)]))
}
