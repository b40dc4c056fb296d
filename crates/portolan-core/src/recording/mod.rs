//! The macros of the `metrics` facade, for each of its supported versions.
//!
//! Each version of the facade has a global recorder of its own, and an exporter installs only one of them. So all crates record through
//! this module. A macro of the facade itself would reach only version 0.25.

mod both_versions;

pub use metrics as facade;
use metrics::Recorder;

pub use crate::{
    __portolan_counter as counter, __portolan_describe_counter as describe_counter,
    __portolan_describe_gauge as describe_gauge,
    __portolan_describe_histogram as describe_histogram, __portolan_gauge as gauge,
    __portolan_histogram as histogram,
};

/// Calls a function with a recorder that passes everything on to the installed ones.
pub fn with_recorder<T>(record: impl FnOnce(&dyn Recorder) -> T) -> T {
    metrics::with_recorder(|recorder| record(&both_versions::BothVersions(recorder)))
}

/// Runs a macro of the facade with the recorder of [`with_recorder`].
pub fn redirect<T>(call_macro: impl FnOnce() -> T) -> T {
    with_recorder(|recorder| metrics::with_local_recorder(recorder, call_macro))
}

#[doc(hidden)]
#[macro_export]
macro_rules! __portolan_counter {
    ($($argument:tt)*) => {
        $crate::recording::redirect(|| $crate::recording::facade::counter!($($argument)*))
    };
}

#[doc(hidden)]
#[macro_export]
macro_rules! __portolan_gauge {
    ($($argument:tt)*) => {
        $crate::recording::redirect(|| $crate::recording::facade::gauge!($($argument)*))
    };
}

#[doc(hidden)]
#[macro_export]
macro_rules! __portolan_histogram {
    ($($argument:tt)*) => {
        $crate::recording::redirect(|| $crate::recording::facade::histogram!($($argument)*))
    };
}

#[doc(hidden)]
#[macro_export]
macro_rules! __portolan_describe_counter {
    ($($argument:tt)*) => {
        $crate::recording::redirect(|| $crate::recording::facade::describe_counter!($($argument)*))
    };
}

#[doc(hidden)]
#[macro_export]
macro_rules! __portolan_describe_gauge {
    ($($argument:tt)*) => {
        $crate::recording::redirect(|| $crate::recording::facade::describe_gauge!($($argument)*))
    };
}

#[doc(hidden)]
#[macro_export]
macro_rules! __portolan_describe_histogram {
    ($($argument:tt)*) => {
        $crate::recording::redirect(|| $crate::recording::facade::describe_histogram!($($argument)*))
    };
}
