use std::collections::BTreeMap;

/// The results of tests that prove rules or faults.
#[derive(Debug, Default)]
pub(super) struct Executed {
    pub(super) tests: usize,
    passed: BTreeMap<String, usize>,
    failed: BTreeMap<String, usize>,
}

impl Executed {
    /// Reads the output of a test program.
    pub(super) fn read(&mut self, output: &str) {
        for line in output.lines() {
            let Some(line) = line.strip_prefix("test ") else {
                continue;
            };
            let Some((name, outcome)) = line.rsplit_once(" ... ") else {
                continue;
            };
            let ids = ids(name);
            let counts = match outcome.trim() {
                "ok" => &mut self.passed,
                "FAILED" => &mut self.failed,
                _ => continue,
            };
            self.tests += usize::from(!ids.is_empty());
            for id in ids {
                *counts.entry(id).or_default() += 1;
            }
        }
    }

    /// Number of passed tests for an id.
    pub(super) fn passed(&self, id: &str) -> usize {
        self.passed.get(id).copied().unwrap_or_default()
    }

    pub(super) fn failed(&self) -> impl Iterator<Item = &String> {
        self.failed.keys()
    }
}

/// The ids at the start of a test's own name, for example `C-078` and `C-119` for `sotw::c078_c119_names_count`.
fn ids(name: &str) -> Vec<String> {
    let own = name.rsplit("::").next().unwrap_or(name);
    let words = own.split(['_', '/', ' ']);
    words.map_while(id).collect()
}

fn id(word: &str) -> Option<String> {
    let (letter, digits) = word.split_at_checked(1)?;
    let id = match letter {
        "c" => format!("C-{digits}"),
        "b" => format!("B{digits}"),
        _ => return None,
    };
    super::is_id(&id).then_some(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ids_are_at_the_start_of_the_test_name() {
        assert_eq!(ids("sotw::c078_c119_names_count"), ["C-078", "C-119"]);
        assert_eq!(ids("shelf::c001/sotw/ads c002 is no more"), ["C-001"]);
        assert_eq!(ids("faults::sotw::b01_no_loop"), ["B01"]);
        assert!(ids("calls::client_c001").is_empty());
        assert!(ids("c01_short").is_empty());
    }

    #[test]
    fn only_tests_that_ran_are_counted() {
        let mut executed = Executed::default();
        executed.read(
            "running 3 tests\ntest a::c001_x ... ok\ntest a::c002_x ... ignored\n\
             test a::c001/sotw/ads x     ... ok\ntest b ... ok\ntest a::c003_x ... FAILED\n",
        );
        assert_eq!((executed.passed("C-001"), executed.tests), (2, 3));
        assert_eq!(executed.passed("C-002"), 0);
        assert_eq!(executed.failed().collect::<Vec<_>>(), ["C-003"]);
    }
}
