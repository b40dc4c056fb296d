//! The certificates and the password for etcd, which are read again for each connection.

use std::fs;
use std::path::{Path, PathBuf};

use etcd_client::{ConnectOptions, Identity, TlsOptions};

use super::EtcdArgs;
use crate::remote::tls::{certified_key, roots};

/// The last valid content of the files. A file that is deleted or half written therefore causes no outage.
pub(super) struct Credentials {
    tls: Option<Tls>,
    login: Option<Login>,
    /// An outage has many attempts to connect, and they log each problem once.
    logged: Vec<String>,
}

struct Tls {
    ca_file: Option<PathBuf>,
    /// Has only the authorities.
    trust: TlsOptions,
    client: Option<ClientCertificate>,
}

struct ClientCertificate {
    cert_file: PathBuf,
    key_file: PathBuf,
    identity: Identity,
}

struct Login {
    user: String,
    file: PathBuf,
    password: String,
}

impl Credentials {
    /// At the start, each file must be valid.
    pub(super) fn load(args: &EtcdArgs) -> Result<Self, String> {
        let tls = Tls::load(args)?;
        let mut login = None;
        if let (Some(user), Some(file)) = (&args.etcd_user, &args.etcd_password_file) {
            login = Some(Login {
                user: user.clone(),
                file: file.clone(),
                password: read_password(file)?,
            });
        }
        Ok(Self {
            tls,
            login,
            logged: Vec::new(),
        })
    }

    pub(super) fn read_again(&mut self) {
        let mut problems = Vec::new();
        if let Some(tls) = &mut self.tls {
            if !tls.ca_file.as_deref().is_some_and(is_stream) {
                match read_trust(tls.ca_file.as_deref()) {
                    Ok(trust) => tls.trust = trust,
                    Err(problem) => problems.push(problem),
                }
            }
            if let Some(client) = &mut tls.client {
                // This needs no test for a stream: `read_identity` reads each file twice, so a stream never works.
                match read_identity(&client.cert_file, &client.key_file) {
                    Ok(identity) => client.identity = identity,
                    Err(problem) => problems.push(problem),
                }
            }
        }
        if let Some(login) = &mut self.login
            && !is_stream(&login.file)
        {
            match read_password(&login.file) {
                // A file is also empty while a program writes it.
                Ok(password) if password.is_empty() && !login.password.is_empty() => {
                    let file = login.file.display();
                    problems.push(format!("--etcd-password-file {file}: the file is empty"));
                }
                Ok(password) => login.password = password,
                Err(problem) => problems.push(problem),
            }
        }
        for error in &problems {
            if !self.logged.contains(error) {
                tracing::warn!(%error, "credentials for etcd not renewed, the previous ones stay in use");
            }
        }
        self.logged = problems;
    }

    pub(super) fn options(&self) -> ConnectOptions {
        let mut options = ConnectOptions::new();
        if let Some(tls) = &self.tls {
            options = options.with_tls(match &tls.client {
                Some(client) => tls.trust.clone().identity(client.identity.clone()),
                None => tls.trust.clone(),
            });
        }
        if let Some(login) = &self.login {
            options = options.with_user(&login.user, &login.password);
        }
        options
    }
}

impl Tls {
    /// `None` for endpoints with `http`.
    fn load(args: &EtcdArgs) -> Result<Option<Self>, String> {
        let urls = args.etcd.iter();
        let with_https = urls.filter(|url| url.scheme_str() == Some("https")).count();
        if with_https == 0 && args.etcd_ca.is_none() && args.etcd_cert.is_none() {
            return Ok(None);
        }
        if with_https < args.etcd.len() {
            return Err("--etcd: with TLS, each URL must start with https://".to_owned());
        }
        let trust = read_trust(args.etcd_ca.as_deref())?;
        let mut client = None;
        if let (Some(cert), Some(key)) = (&args.etcd_cert, &args.etcd_key) {
            client = Some(ClientCertificate {
                cert_file: cert.clone(),
                key_file: key.clone(),
                identity: read_identity(cert, key)?,
            });
        }
        Ok(Some(Self {
            ca_file: args.etcd_ca.clone(),
            trust,
            client,
        }))
    }
}

/// Whether the file can be read only once, like the pipe of `<(command)` in a shell.
fn is_stream(file: &Path) -> bool {
    fs::metadata(file).is_ok_and(|metadata| !metadata.is_file() && !metadata.is_dir())
}

fn read_trust(ca_file: Option<&Path>) -> Result<TlsOptions, String> {
    Ok(TlsOptions::new().trust_anchors(roots("--etcd-ca", ca_file)?.roots))
}

fn read_identity(cert: &Path, key: &Path) -> Result<Identity, String> {
    // The client would only notice a wrong file when it connects, and would not name the file.
    certified_key(["--etcd-cert", "--etcd-key"], cert, key)?;
    Ok(Identity::from_pem(
        read("--etcd-cert", cert)?,
        read("--etcd-key", key)?,
    ))
}

fn read_password(file: &Path) -> Result<String, String> {
    let line = read("--etcd-password-file", file)?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}

fn read(flag: &str, file: &Path) -> Result<String, String> {
    fs::read_to_string(file).map_err(|error| format!("{flag} {}: {error}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_emptied_file_keeps_the_previous_password() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let login = Login {
            user: "xds".to_owned(),
            file: file.path().to_owned(),
            password: "first".to_owned(),
        };
        let mut credentials = Credentials {
            tls: None,
            login: Some(login),
            logged: Vec::new(),
        };
        for (content, expected, problems) in [("", "first", 1), ("second\n", "second", 0)] {
            fs::write(&file, content).unwrap();
            credentials.read_again();
            assert_eq!(credentials.login.as_ref().unwrap().password, expected);
            assert_eq!(credentials.logged.len(), problems);
        }
    }
}
