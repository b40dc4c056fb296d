use std::path::Path;

use clap::ValueEnum;

/// A server and its features. After `bare`, each setup adds one feature to the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Setup {
    /// go-control-plane with mutual TLS.
    Go,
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
}

impl Setup {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Go => "go-control-plane, mutual TLS",
            Self::Bare => "Portolan",
            Self::Tls => "+ mutual TLS",
            Self::Checks => "+ all checks",
            Self::Store => "+ store",
            Self::Rollouts => "+ rollouts",
            Self::Quarantine => "+ quarantine",
            Self::Metrics => "+ metrics",
            Self::All => "+ fleet page (all features)",
        }
    }

    pub(crate) fn has_tls(self) -> bool {
        self != Self::Bare
    }

    /// The arguments of the server, with the directories for its certificates and its store.
    pub(crate) fn arguments(self, certificates: &Path, state: &Path) -> Vec<String> {
        let tls = format!("--tls={}", certificates.display());
        if self == Self::Go {
            return vec![tls];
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
