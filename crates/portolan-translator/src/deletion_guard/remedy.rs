//! The advice at the end of the guard's errors. It must name only calls that would work.

use portolan_core::internal::LogPhrase;

use crate::{EndpointLoss, GateError, MassDeletion};

/// How the caller can publish a denied deletion.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Remedy {
    /// The loop has recorded the denial, so the caller can confirm it.
    Confirm,
    /// A validation records nothing, so only a new update can allow the deletion.
    Allow,
    /// The program has added the guard as an ordinary gate, which no call overrides.
    None,
}

impl Remedy {
    /// Changes the advice in an error of the guard. Returns other errors unchanged.
    pub(crate) fn replace_in(self, error: GateError) -> GateError {
        if let Some(deletion) = error.reason().downcast_ref::<MassDeletion>() {
            let mut deletion = deletion.clone();
            deletion.remedy = self;
            return GateError::new(deletion);
        }
        if let Some(loss) = error.reason().downcast_ref::<EndpointLoss>() {
            let mut loss = loss.clone();
            loss.remedy = self;
            return GateError::new(loss);
        }
        error
    }

    /// The end of the message. `confirm` is the error's text for [`Confirm`](Self::Confirm).
    pub(super) fn advice(self, confirm: LogPhrase) -> String {
        match self {
            Self::Confirm => format!("; {}", confirm.text()),
            Self::Allow => {
                "; to publish it, update the model with `Change::allow_mass_deletion`".to_owned()
            }
            Self::None => String::new(),
        }
    }
}

/// The message of a denial that the caller can confirm, and separately its advice. `None` for all other errors.
pub(crate) fn split_off_advice(error: &GateError) -> Option<(String, LogPhrase)> {
    if let Some(deletion) = error.reason().downcast_ref::<MassDeletion>()
        && matches!(deletion.remedy, Remedy::Confirm)
    {
        let mut deletion = deletion.clone();
        deletion.remedy = Remedy::None;
        return Some((deletion.to_string(), LogPhrase::ConfirmOrAllowDeletion));
    }
    if let Some(loss) = error.reason().downcast_ref::<EndpointLoss>()
        && matches!(loss.remedy, Remedy::Confirm)
    {
        let mut loss = loss.clone();
        loss.remedy = Remedy::None;
        return Some((loss.to_string(), LogPhrase::ConfirmDeletion));
    }
    None
}
