//! `with_fields`, `with_yaml` and `typed_config`.

mod errors;
mod extensions;
mod round_trip;
mod rules;
mod sockets;

use portolan_files::PatchError;
use portolan_resources::build;
use portolan_types::Any;
use portolan_types::envoy::config::cluster::v3::Cluster;
use portolan_types::envoy::config::listener::v3::{Filter, filter};

const EXTENSIONS: &str = "type.googleapis.com/envoy.extensions";

fn cluster() -> Cluster {
    build::eds_cluster("db")
}

/// A message that the schema does not have.
fn own_any() -> Any {
    Any {
        type_url: "type.googleapis.com/shop.Own".to_owned(),
        value: vec![16, 2, 8, 1].into(),
    }
}

fn config_of(filter: Filter) -> Any {
    match filter.config_type {
        Some(filter::ConfigType::TypedConfig(config)) => config,
        other => panic!("{other:?}"),
    }
}

/// The text of the error, without the place of the call.
#[track_caller]
fn error_of<M: std::fmt::Debug>(result: Result<M, PatchError>) -> String {
    let text = result.unwrap_err().to_string();
    let (_, rest) = text.split_once(": invalid patch of ").unwrap();
    rest.to_owned()
}

#[track_caller]
fn assert_error<M: std::fmt::Debug>(result: Result<M, PatchError>, parts: &[&str]) {
    let text = error_of(result);
    for part in parts {
        assert!(text.contains(part), "no {part:?} in: {text}");
    }
}
