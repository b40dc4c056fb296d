//! Validates the resources with a real Envoy.

use std::error::Error;
use std::path::PathBuf;

use portolan::consistency::Severity;
use portolan::core::well_known::CLUSTER;
use portolan::envoy_gate::{EnvoyGate, EnvoyGateError, Verdict};
use portolan_files::Merged;

use crate::files::External;
use crate::findings::Counts;
use crate::print::{say, short};

/// Prints the error of Envoy, if any.
pub(crate) fn validate(
    binary: PathBuf,
    merged: &Merged,
    external: &[External],
    counts: &mut Counts,
) -> Result<(), EnvoyGateError> {
    let clusters = external.iter().filter(|(url, _)| *url == CLUSTER);
    let names = clusters.filter_map(|(_, name)| name.as_ref());
    let gate = names.fold(EnvoyGate::new(binary), |gate, name| gate.with_cluster(name));
    if let Verdict::Rejected(rejection) = gate.validate(merged.snapshot())? {
        let at_fault = rejection.type_url().zip(rejection.name());
        let place = at_fault.map(|(url, name)| {
            let place = merged.place(url, name);
            let place = place.map(|place| format!("{place}: ")).unwrap_or_default();
            (place, format!("{} {name:?}: ", short(url)))
        });
        let (place, resource) = place.unwrap_or_default();
        let says = rejection.message();
        say(format_args!("{place}error[envoy]: {resource}{says}"));
        counts.add(Severity::Error);
    }
    Ok(())
}

/// An error with its causes, in one line.
pub(crate) fn with_causes(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text += &format!(": {error}");
        cause = error.source();
    }
    text
}
