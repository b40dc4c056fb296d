//! Finds or makes the run of a part for one model.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use portolan_core::internal::catch_panic;
use portolan_core::{Resource, Snapshot};

use super::graph::{Graph, Instance, InstanceId};
use super::reader::Record;
use super::reads::Expiry;
use super::rows::Value;
use super::run::{Outcome, Run, Types};
use super::{Map, PartError, Reader, Tables};
use crate::model_source::with_causes;
use crate::{BoxError, NoSuchGroup};

/// How deep calls of `include_value` can be nested. Each level uses the stack.
const MAX_DEPTH: usize = 64;

/// The work of one job.
pub(super) struct Evaluation {
    pub(super) graph: Arc<Graph>,
    pub(super) tables: Tables,
    pub(super) revision: u64,
    /// The function of the group.
    root: InstanceId,
    /// The runs of this job. A part keeps no run alive, and it refers only to that of the newest model.
    made: RefCell<Map<InstanceId, Arc<Run>>>,
    stack: RefCell<Vec<Frame>>,
}

/// A part that is running, or whose values are being verified.
struct Frame {
    part: InstanceId,
    /// The part is in a cycle, or nested too deeply.
    fault: Option<PartError>,
}

/// The value, the resources and the settings of a call.
type Output = (Box<dyn Value>, Vec<Resource>, Option<Snapshot>);

impl Evaluation {
    pub(super) fn new(
        graph: &Arc<Graph>,
        tables: &Tables,
        revision: u64,
        root: &Instance,
    ) -> Rc<Self> {
        Rc::new(Self {
            graph: Arc::clone(graph),
            tables: tables.clone(),
            revision,
            root: root.id(),
            made: RefCell::default(),
            stack: RefCell::default(),
        })
    }

    /// The run of a part for this model.
    pub(super) fn run_of(self: &Rc<Self>, part: &Arc<Instance>) -> Arc<Run> {
        if let Some(made) = self.made.borrow().get(&part.id()) {
            return Arc::clone(made);
        }
        self.stack.borrow_mut().push(Frame {
            part: part.id(),
            fault: None,
        });
        let run = loop {
            let seen = part.latest();
            let latest = seen.upgrade();
            if let Some(valid) = latest.as_ref().filter(|run| self.is_valid(run)) {
                break Arc::clone(valid);
            }
            if let Some(running) = part.begin(&seen) {
                let run = Arc::new(self.call(part, latest.as_ref()));
                running.finish(&run);
                self.made.borrow_mut().insert(part.id(), Arc::clone(&run));
                break run;
            }
        };
        self.stack.borrow_mut().pop();
        run
    }

    /// The run of a part for the part on top of the stack. After an error that part fails, even if it handles the error:
    /// its result would otherwise depend on the part at which the job entered the cycle.
    pub(super) fn value_of(self: &Rc<Self>, part: &Arc<Instance>) -> Result<Arc<Run>, PartError> {
        let mut stack = self.stack.borrow_mut();
        let (from, fault) = match stack.iter().position(|frame| frame.part == part.id()) {
            Some(start) => (start, part.error("it needs its own value")),
            None if stack.len() > MAX_DEPTH => {
                let message = format!("values are nested more than {MAX_DEPTH} deep");
                (stack.len() - 1, part.error(message))
            }
            None => {
                drop(stack);
                return Ok(self.run_of(part));
            }
        };
        for frame in &mut stack[from..] {
            frame.fault = Some(fault.clone());
        }
        Err(fault)
    }

    /// The values are verified in the order of the calls, so that no part runs which the function would no longer use.
    fn is_valid(self: &Rc<Self>, run: &Run) -> bool {
        if !run.has_reads_of(self.revision) {
            return false;
        }
        if run.verified_at.load(Ordering::Relaxed) == self.revision {
            return true;
        }
        let mut values = run.values();
        let is_valid = values.all(|(part, seen)| {
            self.value_of(part)
                .is_ok_and(|now| now.outcome.equals(seen))
        });
        if is_valid {
            run.verified_at.store(self.revision, Ordering::Relaxed);
        }
        is_valid
    }

    fn call(self: &Rc<Self>, part: &Arc<Instance>, before: Option<&Arc<Run>>) -> Run {
        let reader = Reader::new(Rc::clone(self));
        let output = catch_panic(|| {
            self.output(part, &reader)
                .map_err(|error| self.error_of(part, error))
        });
        let output = output.unwrap_or_else(|panic| Err(part.error(format!("panicked: {panic}"))));
        let fault = self.stack.borrow().last().and_then(|top| top.fault.clone());
        let failed_after = before.filter(|_| output.is_err() || fault.is_some());
        let last_good = failed_after.and_then(last_good_of);
        let last_good = last_good.filter(|good| reader.has_objects_of(good));
        let Record {
            mut reads,
            mut uses,
            names,
            stands_in_for,
            lacks_last_good,
        } = reader.into_record();
        // The other members of a cycle are not among the reads.
        reads.is_volatile = fault.is_some();
        let (outcome, resources, settings) = match fault.map_or(output, Err) {
            Ok((value, resources, settings)) => (Outcome(Ok(value)), resources, settings),
            Err(error) => {
                uses.retain(|used| used.seen.is_some());
                (Outcome(Err(error)), Vec::new(), None)
            }
        };
        let types = resources.iter().map(|r| Types::of(r.type_url()));
        let types = types.fold(Types::default(), |all, one| all | one);
        let expiry = Expiry::new(part);
        let run = Run {
            part: Arc::clone(part),
            graph: Arc::clone(&self.graph),
            made_at: self.revision,
            watched_from: (self.graph).watch(&reads, &expiry, &self.tables, self.revision),
            expiry,
            verified_at: AtomicU64::new(self.revision),
            reads,
            uses: uses.into(),
            names: names.into(),
            stands_in_for: stands_in_for.map(Box::new),
            lacks_last_good,
            last_good,
            spare: failed_after.and_then(spare_of),
            // Later comparisons with an equal value need only the pointer.
            outcome: match before.filter(|before| before.outcome.equals(&outcome)) {
                Some(before) => Arc::clone(&before.outcome),
                None => Arc::new(outcome),
            },
            instead: OnceLock::new(),
            resources: resources.into(),
            types,
            settings,
        };
        if types.intersects(Types::ENDPOINTS) || part.affects_endpoints() {
            part.set_affects_endpoints();
            run.values()
                .for_each(|(part, _)| part.set_affects_endpoints());
        }
        run
    }

    fn output(&self, part: &Instance, reader: &Reader) -> Result<Output, BoxError> {
        let mut out = Snapshot::builder().with_pool(&self.graph.pool);
        let value = (part.function.call)(&part.key, reader, &mut out)?;
        let (resources, settings) = out.into_entries();
        if settings.is_some() && part.id() != self.root {
            return Err("only the function of the group can set labels and the coverage".into());
        }
        Ok((value, resources, settings))
    }

    fn error_of(&self, part: &Instance, error: BoxError) -> PartError {
        let error = match error.downcast::<PartError>() {
            Ok(passed_on) => return *passed_on,
            Err(error) => error,
        };
        let own = part.error(with_causes(&*error));
        // Groups share their parts, so only the function of a group can end it.
        if part.id() == self.root && NoSuchGroup::is_in(&*error) {
            return own.ending_group();
        }
        own
    }
}

fn last_good_of(before: &Arc<Run>) -> Option<Arc<Run>> {
    match before.error() {
        Some(_) => before.last_good.clone(),
        None => Some(Arc::clone(before)),
    }
}

/// An old listener or route could lack a rule that the newer resources beside it rely on, so it is no spare.
fn spare_of(before: &Arc<Run>) -> Option<Arc<Run>> {
    if before.error().is_some() {
        return before.spare.clone();
    }
    let includes_nothing = before.uses.iter().all(|used| used.seen.is_some());
    (includes_nothing && !before.types.decides()).then(|| Arc::clone(before))
}
