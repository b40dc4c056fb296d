//! Runs the cases of an end-to-end program with `libtest-mimic`, so that it has the flags and the output of `cargo test`.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::sync::{Arc, Mutex, PoisonError};

use libtest_mimic::{Arguments, Trial};

use crate::TestError;

static NOTES: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Prints a line after the results of the current cases, for example a measurement.
pub fn note(line: impl Into<String>) {
    let mut notes = NOTES.lock().unwrap_or_else(PoisonError::into_inner);
    notes.push(line.into());
}

/// The flags that select cases. A program flattens them into its own.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Selection {
    /// Run only cases with this text in their name. If given several times, all must match.
    #[arg(long, value_name = "TEXT")]
    only: Vec<String>,
    #[command(flatten)]
    libtest: Arguments,
}

impl Selection {
    /// Whether the flags select a case with this name.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        let case = Trial::test(name, || Ok(()));
        self.only.iter().all(|text| name.contains(text)) && !self.libtest.is_filtered_out(&case)
    }

    /// Whether the cases are only listed.
    #[must_use]
    pub fn is_list(&self) -> bool {
        self.libtest.list
    }
}

/// Collects cases, and runs them in batches.
#[derive(Debug)]
#[must_use]
pub struct Runner {
    selection: Selection,
    cases: Vec<Trial>,
    passed: u64,
    failed: u64,
    /// The cases that have started and not passed.
    not_passed: Arc<Mutex<BTreeSet<String>>>,
}

impl Runner {
    /// A runner without cases.
    pub fn new(selection: &Selection) -> Self {
        Self {
            selection: selection.clone(),
            cases: Vec::new(),
            passed: 0,
            failed: 0,
            not_passed: Arc::default(),
        }
    }

    /// Adds a case. It has a runtime of its own, so its tasks and their processes end with it.
    pub fn add(
        &mut self,
        name: impl Into<String>,
        case: impl AsyncFnOnce() -> Result<(), TestError> + Send + 'static,
    ) {
        self.add_blocking(name, || {
            tokio::runtime::Runtime::new()?.block_on(Box::pin(case()))
        });
    }

    /// Adds a case that needs no runtime, or starts one itself.
    pub fn add_blocking(
        &mut self,
        name: impl Into<String>,
        case: impl FnOnce() -> Result<(), TestError> + Send + 'static,
    ) {
        let name = name.into();
        if !self.selection.has(&name) {
            return;
        }
        let not_passed = Arc::clone(&self.not_passed);
        self.cases.push(Trial::test(name.clone(), move || {
            let names = || not_passed.lock().unwrap_or_else(PoisonError::into_inner);
            names().insert(name.clone());
            case()?;
            names().remove(&name);
            Ok(())
        }));
    }

    /// Runs the cases that were added since the last batch, this many at once unless `--test-threads` is given.
    pub fn run(&mut self, at_once: usize) {
        if self.cases.is_empty() {
            return;
        }
        let mut arguments = self.selection.libtest.clone();
        arguments.test_threads.get_or_insert(at_once);
        let conclusion = libtest_mimic::run(&arguments, std::mem::take(&mut self.cases));
        self.passed += conclusion.num_passed;
        self.failed += conclusion.num_failed;
        let mut notes = NOTES.lock().unwrap_or_else(PoisonError::into_inner);
        notes.drain(..).for_each(|line| println!("{line}"));
    }

    /// Runs the last batch. The program fails if a case of any batch failed, or if no case ran.
    pub fn finish(mut self, at_once: usize) -> ExitCode {
        self.run(at_once);
        match (self.passed, self.failed) {
            (1.., 0) => return ExitCode::SUCCESS,
            _ if self.selection.is_list() => return ExitCode::SUCCESS,
            (0, 0) => eprintln!("error: no case ran"),
            (passed, failed) => eprintln!("error: {failed} of {} cases failed", passed + failed),
        }
        // A log that keeps only its end would otherwise lack the failures of the earlier batches.
        for name in self.failed_cases() {
            eprintln!("    {name}");
        }
        ExitCode::FAILURE
    }

    fn failed_cases(&self) -> Vec<String> {
        let names = self.not_passed.lock();
        let names = names.unwrap_or_else(PoisonError::into_inner);
        names.iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_succeeds_only_if_a_case_ran_and_none_failed() {
        let log = tempfile::NamedTempFile::new().unwrap();
        for (only, expected) in [
            ("passes", ExitCode::SUCCESS),
            ("fails", ExitCode::FAILURE),
            ("panics", ExitCode::FAILURE),
            ("", ExitCode::FAILURE),
            ("a typo", ExitCode::FAILURE),
        ] {
            let mut selection = Selection::default();
            selection.only.push(only.to_owned());
            selection.libtest.logfile = Some(log.path().display().to_string());
            let mut runner = Runner::new(&selection);
            runner.add("fails", async || Err("as intended".into()));
            runner.add("panics", async || panic!("as intended"));
            runner.run(2);
            let mut failed = vec!["fails", "panics"];
            failed.retain(|name| name.contains(only));
            assert_eq!(runner.failed_cases(), failed);
            runner.add("passes", async || Ok(()));
            assert_eq!(runner.finish(1), expected, "{only:?}");
        }
    }
}
