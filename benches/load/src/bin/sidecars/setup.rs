use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use clap::ValueEnum;

/// A server and its features. All require mutual TLS. From `defaults` to `all`, each setup adds one feature to the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Setup {
    /// go-control-plane.
    Go,
    /// The same with 20 sidecars in each group.
    GoGroups,
    /// As `go`, but without tuning: it rebuilds the snapshot of each group that a change affects.
    GoPlain,
    /// The features of `go`: only a `SnapshotCache` and the server.
    Cache,
    /// As `defaults`, but the translator builds all virtual hosts for each group.
    DefaultsUnshared,
    /// As `defaults`, but on a tonic server that does not gather frames.
    OwnServer,
    /// A `ControlPlane` with its defaults.
    Defaults,
    Checks,
    Store,
    Rollouts,
    Quarantine,
    Metrics,
    /// Adds an open fleet page, and so has all features.
    All,
    /// All features, with the translator of `defaults-unshared`.
    AllUnshared,
    /// All features, with 20 sidecars in each group.
    Groups,
    /// As `groups`, with `Sharing::AllGroups`.
    OneRollout,
}

impl Setup {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Go => "go-control-plane",
            Self::GoGroups => "go-control-plane, shared groups",
            Self::GoPlain => "go-control-plane, straightforward",
            Self::Cache => "Portolan, only cache and server",
            Self::DefaultsUnshared => "Portolan, defaults, unshared hosts",
            Self::OwnServer => "Portolan, defaults, own tonic server",
            Self::Defaults => "Portolan, defaults",
            Self::Checks => "+ all checks",
            Self::Store => "+ store",
            Self::Rollouts => "+ rollouts",
            Self::Quarantine => "+ quarantine",
            Self::Metrics => "+ metrics",
            Self::All => "+ fleet page (all features)",
            Self::AllUnshared => "all features, unshared hosts",
            Self::Groups => "all features, shared groups",
            Self::OneRollout => "all features, shared groups, one rollout",
        }
    }

    pub(crate) const fn is_go(self) -> bool {
        self.is_tuned_go() || matches!(self, Self::GoPlain)
    }

    pub(crate) const fn is_tuned_go(self) -> bool {
        matches!(self, Self::Go | Self::GoGroups)
    }

    pub(crate) const fn is_only_for_mesh(self) -> bool {
        self.is_unshared() || self.group_size() > 1 || matches!(self, Self::GoPlain)
    }

    const fn is_unshared(self) -> bool {
        matches!(self, Self::DefaultsUnshared | Self::AllUnshared)
    }

    /// The default number of sidecars in each group of a mesh.
    pub(crate) const fn group_size(self) -> usize {
        match self {
            Self::GoGroups | Self::Groups | Self::OneRollout => 20,
            _ => 1,
        }
    }

    /// The changes that fill the history: steering keeps 16 configurations, and a `ControlPlane` 8 publications. The servers without
    /// a history get as many as the latter, so that their heaps have the same age.
    pub(crate) fn history(self) -> usize {
        if self >= Self::Store { 16 } else { 8 }
    }

    pub(crate) fn has_rollouts(self) -> bool {
        self >= Self::Rollouts
    }

    /// The server is at rest if it hardly works for this time. Steering has timers, and waits for its disk.
    pub(crate) fn rest(self) -> Duration {
        Duration::from_millis(if self >= Self::Store { 1000 } else { 250 })
    }

    /// After this time, an endpoint edit is a lone one for the store. Up to 0.1.7, the store has then written its indexes.
    pub(crate) fn pause_between_edits(self) -> Duration {
        Duration::from_secs(if self >= Self::Store { 5 } else { 0 })
    }

    /// The arguments of the server, with the directories for its certificates and its store.
    pub(crate) fn arguments(self, certificates: &Path, state: &Path) -> Vec<String> {
        let store = format!("--store={}", state.join("state.db").display());
        let flags = [
            ("--plain", self == Self::GoPlain),
            ("--cache-only", self == Self::Cache),
            ("--unshared", self.is_unshared()),
            ("--own-server", self == Self::OwnServer),
            ("--checks", self >= Self::Checks),
            (&store, self >= Self::Store),
            ("--rollouts", self.has_rollouts()),
            ("--one-rollout", self == Self::OneRollout),
            // The API of the page reports the end of a rollout. The page itself is only open in `all`.
            ("--page", self >= Self::Rollouts),
            ("--quarantine", self >= Self::Quarantine),
            ("--metrics", self >= Self::Metrics),
        ];
        let mut arguments = vec![format!("--tls={}", certificates.display())];
        for (flag, is_set) in flags {
            if is_set {
                arguments.push(flag.to_owned());
            }
        }
        arguments
    }
}

/// A value of `--only`: `SETUP` or `SETUP@PROGRAM`.
#[derive(Clone, Debug)]
pub(crate) struct Selection {
    pub(crate) setup: Setup,
    pub(crate) program: Option<PathBuf>,
}

impl From<Setup> for Selection {
    fn from(setup: Setup) -> Self {
        Self {
            setup,
            program: None,
        }
    }
}

impl FromStr for Selection {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, program) = match text.split_once('@') {
            Some((name, program)) => (name, Some(program.into())),
            None => (text, None),
        };
        let Ok(setup) = Setup::from_str(name, false) else {
            let setups = Setup::value_variants().iter();
            let values = setups.filter_map(Setup::to_possible_value);
            let names: Vec<_> = values.map(|value| value.get_name().to_owned()).collect();
            return Err(format!("the rows are {}", names.join(", ")));
        };
        Ok(Self { setup, program })
    }
}
