use std::path::Path;

use clap::ValueEnum;

/// A server and its features. From `bare` to `all`, each setup adds one feature to the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Setup {
    /// go-control-plane with mutual TLS.
    Go,
    /// The same with 20 sidecars in each group.
    GoGroups,
    /// The features of `go`: only a `SnapshotCache` and the server, with mutual TLS.
    Cache,
    /// Portolan with its defaults.
    Bare,
    Tls,
    Checks,
    Store,
    Rollouts,
    Quarantine,
    Metrics,
    /// Adds an open fleet page, and so has all features.
    All,
    /// All features, with 20 sidecars in each group.
    Groups,
    /// All features, with the program of `--baseline`.
    Baseline,
}

impl Setup {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Go => "go-control-plane, mutual TLS",
            Self::GoGroups => "go-control-plane, 20 sidecars in each group",
            Self::Cache => "Portolan, only cache and server, mutual TLS",
            Self::Bare => "Portolan, defaults",
            Self::Tls => "+ mutual TLS",
            Self::Checks => "+ all checks",
            Self::Store => "+ store",
            Self::Rollouts => "+ rollouts",
            Self::Quarantine => "+ quarantine",
            Self::Metrics => "+ metrics",
            Self::All => "+ fleet page (all features)",
            Self::Groups => "all features, 20 sidecars in each group",
            Self::Baseline => "all features, baseline",
        }
    }

    /// The number of sidecars in each group.
    pub(crate) const fn group_size(self) -> usize {
        match self {
            Self::GoGroups | Self::Groups => 20,
            _ => 1,
        }
    }

    pub(crate) fn has_tls(self) -> bool {
        self != Self::Bare
    }

    /// The arguments of the server, with the directories for its certificates and its store.
    pub(crate) fn arguments(self, certificates: &Path, state: &Path) -> Vec<String> {
        let tls = format!("--tls={}", certificates.display());
        match self {
            Self::Go | Self::GoGroups => return vec![tls],
            Self::Cache => return vec![tls, "--cache-only".to_owned()],
            _ => {}
        }
        let store = format!("--store={}", state.join("state.db").display());
        let flags = [
            (Self::Tls, tls.as_str()),
            (Self::Checks, "--checks"),
            (Self::Store, &store),
            (Self::Rollouts, "--rollouts"),
            (Self::Quarantine, "--quarantine"),
            (Self::Metrics, "--metrics"),
            (Self::All, "--page"),
        ];
        let own = flags.into_iter().filter(|(first, _)| *first <= self);
        own.map(|(_, flag)| flag.to_owned()).collect()
    }
}
