//! TLS with certificates that can be renewed while the server runs.

mod expired_handshakes;
mod files;
mod incoming;
mod key_type;

use std::fmt;
use std::sync::{Arc, RwLock};
use std::time::{Duration, SystemTime};

use portolan_core::internal::unpoisoned;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tokio_rustls::TlsAcceptor;

use self::expired_handshakes::ExpiredHandshakes;
use self::files::Loaded;
pub use self::files::{TlsError, TlsFiles};
pub use self::incoming::TlsIncoming;

/// How often the files are read.
const INTERVAL: Duration = Duration::from_secs(10);

/// The TLS configuration of a server, read from [`TlsFiles`]. Clones share the configuration.
///
/// Each new connection uses the newest valid files. Open connections and their streams are not affected by a renewal.
#[derive(Clone)]
pub struct Tls(Arc<TlsState>);

struct TlsState {
    files: TlsFiles,
    loaded: RwLock<Loaded>,
    expired_handshakes: ExpiredHandshakes,
}

impl Tls {
    fn new(files: TlsFiles, loaded: Loaded) -> Self {
        Self(Arc::new(TlsState {
            files,
            loaded: RwLock::new(loaded),
            expired_handshakes: ExpiredHandshakes::default(),
        }))
    }

    /// Reads the files now and returns whether they changed. The server does the same every 10 seconds.
    ///
    /// # Errors
    /// Returns an error if the files are invalid or the certificate has expired. The previous files then remain in use.
    pub fn reload(&self) -> Result<bool, TlsError> {
        let loaded = self.0.files.read()?;
        let mut current = unpoisoned(self.0.loaded.write());
        if current.fingerprint == loaded.fingerprint {
            return Ok(false);
        }
        *current = loaded;
        Ok(true)
    }

    /// When the server's current certificate expires.
    #[must_use]
    pub fn expires(&self) -> SystemTime {
        self.read(|loaded| loaded.expires)
    }

    pub(crate) fn chain(&self) -> Arc<[u8]> {
        self.read(|loaded| Arc::clone(&loaded.chain))
    }

    pub(crate) fn client_authorities(&self) -> Option<Arc<[u8]>> {
        self.read(|loaded| loaded.client_authorities.clone())
    }

    pub(crate) fn expired_handshakes_since(&self) -> Option<SystemTime> {
        self.0.expired_handshakes.since()
    }

    fn acceptor(&self, may_serve_http1: bool) -> TlsAcceptor {
        TlsAcceptor::from(self.read(|loaded| {
            if may_serve_http1 {
                Arc::clone(&loaded.http2_and_http1)
            } else {
                Arc::clone(&loaded.http2)
            }
        }))
    }

    fn read<T>(&self, read: impl FnOnce(&Loaded) -> T) -> T {
        let loaded = unpoisoned(self.0.loaded.read());
        read(&loaded)
    }

    /// Reads the files again and again. Logs each error once until it changes.
    async fn watch(self) {
        let mut last_error = String::new();
        loop {
            sleep(INTERVAL).await;
            let tls = self.clone();
            let Ok(reloaded) = spawn_blocking(move || tls.reload()).await else {
                continue;
            };
            match reloaded {
                Ok(renewed) => {
                    last_error.clear();
                    if renewed {
                        tracing::info!("TLS certificates renewed");
                    }
                }
                Err(error) => {
                    let error = error.to_string();
                    if error != last_error {
                        tracing::warn!(error, "TLS certificates not renewed");
                        last_error = error;
                    }
                }
            }
        }
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls")
            .field("files", &self.0.files)
            .field("expires", &self.expires())
            .finish()
    }
}
