//! `Debug` for messages with private keys and other secrets, which must not appear in logs.

use std::fmt;

use crate::envoy::config::core::v3::DataSource;
use crate::envoy::config::core::v3::data_source::Specifier;
use crate::envoy::config::core::v3::grpc_service::google_grpc::call_credentials::ServiceAccountJwtAccessCredentials;

impl fmt::Debug for DataSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DataSource")
            .field("watched_directory", &self.watched_directory)
            .field("specifier", &self.specifier)
            .finish()
    }
}

/// Writes only the length of inline data.
impl fmt::Debug for Specifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Filename(name) => write!(f, "Filename({name:?})"),
            Self::EnvironmentVariable(name) => write!(f, "EnvironmentVariable({name:?})"),
            Self::InlineBytes(data) => write!(f, "InlineBytes({} bytes)", data.len()),
            Self::InlineString(data) => write!(f, "InlineString({} bytes)", data.len()),
        }
    }
}

/// Writes only the names of the types.
macro_rules! without_fields {
    ($($message:ty),* $(,)?) => {
        $(impl fmt::Debug for $message {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_struct(<Self as prost::Name>::NAME).finish_non_exhaustive()
            }
        })*
    };
}

without_fields!(ServiceAccountJwtAccessCredentials);

#[cfg(feature = "extensions")]
without_fields!(
    crate::envoy::extensions::grpc_service::call_credentials::service_account_jwt_access::v3::ServiceAccountJwtAccessCredentials
);

#[cfg(any(
    feature = "clusters",
    feature = "extensions",
    feature = "http-filters",
    feature = "network-filters"
))]
without_fields!(crate::envoy::extensions::common::aws::v3::InlineCredentialProvider);

#[cfg(feature = "http-filters")]
without_fields!(crate::envoy::extensions::filters::http::aws_lambda::v3::Credentials);

#[cfg(feature = "http-filters")]
without_fields!(crate::envoy::extensions::filters::http::api_key_auth::v3::Credential);
