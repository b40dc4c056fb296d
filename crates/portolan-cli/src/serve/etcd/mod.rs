//! The flags for replicas that share their decisions and their page through etcd.
//!
//! A build without the feature `etcd` has the same flags, so that its help is complete and its error names the feature.

#[cfg(not(feature = "etcd"))]
mod absent;
#[cfg(feature = "etcd")]
mod credentials;
#[cfg(feature = "etcd")]
mod replicas;

use std::ffi::OsStr;
use std::path::PathBuf;

use clap::builder::TypedValueParser;
use clap::error::ErrorKind;
use http::Uri;

#[cfg(not(feature = "etcd"))]
pub(super) use self::absent::Replicas;
#[cfg(feature = "etcd")]
pub(super) use self::replicas::Replicas;

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Replicas")]
pub(super) struct EtcdArgs {
    /// Share rollouts, rollbacks and quarantines with the other replicas through the etcd members at these URLs. The command must
    /// be built with the feature `etcd`.
    #[arg(long, value_name = "URLS", value_delimiter = ',', value_parser = Unquoted(endpoint))]
    etcd: Vec<Uri>,
    /// The start of all keys in etcd. Replicas of one control plane have the same prefix.
    #[arg(
        long,
        value_name = "PREFIX",
        default_value = "/portolan/",
        requires = "etcd"
    )]
    etcd_prefix: String,
    /// For https: trust the authorities in this PEM file instead of those of the system.
    #[arg(long, value_name = "FILE", requires = "etcd")]
    etcd_ca: Option<PathBuf>,
    /// For https: present the certificate chain in this PEM file. Each new connection reads the files for etcd again.
    #[arg(long, value_name = "FILE", requires_all = ["etcd", "etcd_key"])]
    etcd_cert: Option<PathBuf>,
    /// The private key of --etcd-cert.
    #[arg(long, value_name = "FILE", requires = "etcd_cert")]
    etcd_key: Option<PathBuf>,
    /// Log in to etcd as this user, whose role needs `readwrite` on the prefix.
    #[arg(long, value_name = "NAME", requires_all = ["etcd", "etcd_password_file"])]
    etcd_user: Option<String>,
    /// The file with the password of --etcd-user.
    #[arg(long, value_name = "FILE", requires = "etcd_user")]
    etcd_password_file: Option<PathBuf>,
    /// The URL at which the other replicas reach --admin of this one, such as `http://xds-0.xds:18001`. Each page then shows the
    /// whole fleet. All replicas need the same --admin-token-file.
    #[arg(long, value_name = "URL", requires_all = ["etcd", "admin"], value_parser = Unquoted(page_url))]
    admin_url: Option<Uri>,
}

impl EtcdArgs {
    /// `None` without `--etcd`. It does not contact etcd, because an outage must not prevent the start.
    pub(super) fn load(self, has_page: bool) -> Result<Option<Replicas>, String> {
        if self.etcd.is_empty() {
            return Ok(None);
        }
        let lacks_url = has_page && self.admin_url.is_none();
        let replicas = Replicas::new(self)?;
        // The page would report a command as done although it knows only some of the nodes.
        if lacks_url {
            return Err(
                "--etcd with --admin needs --admin-url, at which the other replicas reach the page of this one".to_owned(),
            );
        }
        Ok(Some(replicas))
    }
}

/// A parser whose error leaves out the value, because an invalid URL can have a password.
#[derive(Clone)]
struct Unquoted(fn(&str) -> Result<Uri, &'static str>);

impl TypedValueParser for Unquoted {
    type Value = Uri;

    fn parse_ref(
        &self,
        command: &clap::Command,
        flag: Option<&clap::Arg>,
        value: &OsStr,
    ) -> Result<Uri, clap::Error> {
        let Self(parse) = self;
        parse(value.to_str().unwrap_or_default()).map_err(|reason| {
            let flag = flag.map(ToString::to_string).unwrap_or_default();
            let text = format!("invalid value for '{flag}': {reason}\n");
            clap::Error::raw(ErrorKind::ValueValidation, text).with_cmd(command)
        })
    }
}

fn endpoint(text: &str) -> Result<Uri, &'static str> {
    origin(text, &["http", "https"])
        .ok_or("expected a URL such as https://etcd-0.etcd:2379, without a user or a path")
}

fn page_url(text: &str) -> Result<Uri, &'static str> {
    let url = origin(text, &["http"]).ok_or("expected a URL such as http://xds-0.xds:18001")?;
    if matches!(url.host(), Some("0.0.0.0" | "[::]")) {
        return Err("expected the name or the address of this replica");
    }
    Ok(url)
}

/// A URL with one of these schemes, and without a user, a path or a query.
fn origin(text: &str, schemes: &[&str]) -> Option<Uri> {
    let url: Uri = text.parse().ok()?;
    let authority = url.authority()?;
    let has_bad_port = authority.as_str() != authority.host() && authority.port_u16().is_none();
    let is_origin = schemes.contains(&url.scheme_str()?)
        && !authority.host().is_empty()
        && !authority.as_str().contains('@')
        && !has_bad_port
        && url.path() == "/"
        && url.query().is_none();
    is_origin.then_some(url)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_for_a_url_does_not_quote_its_password() {
        let command = clap::Command::new("serve").arg(clap::Arg::new("admin").long("admin"));
        let command = <EtcdArgs as clap::Args>::augment_args(command);
        let line = ["serve", "--etcd", "http://user:swordfish@etcd:2379"];
        let error = command.try_get_matches_from(line).unwrap_err().to_string();
        assert!(error.contains("'--etcd <URLS>': expected a URL"), "{error}");
        assert!(!error.contains("swordfish"), "{error}");
    }

    #[test]
    fn a_url_has_only_a_scheme_a_host_and_a_port() {
        for valid in ["http://etcd:2379", "https://[::1]:2379/", "https://etcd"] {
            assert!(endpoint(valid).is_ok(), "{valid}");
        }
        for invalid in [
            "",
            "etcd:2379",
            "unix://etcd",
            "http://:2379",
            "http://etcd:99999",
            "http://user:password@etcd:2379",
            "http://etcd:2379/v3",
        ] {
            assert!(endpoint(invalid).is_err(), "{invalid}");
        }
        assert!(page_url("https://xds-0:18001").is_err());
        assert!(page_url("http://0.0.0.0:18001").is_err());
    }
}
