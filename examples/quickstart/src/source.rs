//! The file as the source of the model. If it is invalid, proxies keep the previous configuration, and the fleet page says why.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::time::Duration;

use portolan::translator::{BoxError, Feed, ModelSource};
use tokio::time::{sleep, timeout};

use crate::services::{Problems, Services};
use crate::watch::FileWatch;

/// How often the source reads an unchanged file. The fleet page warns of a source that is silent.
const READ_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) struct ServicesFile {
    pub(crate) path: PathBuf,
    /// The content at the start of the program.
    pub(crate) first: Services,
}

impl ModelSource for ServicesFile {
    type Model = Services;

    async fn watch(&mut self, feed: &mut Feed<Services>) -> Result<Infallible, BoxError> {
        let watch = FileWatch::new(&self.path).inspect_err(|error| {
            eprintln!(
                "cannot watch {}, so changes take some seconds: {error}",
                self.path.display()
            );
        });
        let mut last = Ok(self.first.clone());
        publish(feed, &last).await;
        loop {
            // Read before the first wait, since the file can change before the watch starts. Compare with the last content,
            // since editors can write a file several times per save.
            let read = read_settled(&self.path).await;
            if read == last {
                feed.confirm();
            } else {
                print_change(&self.path, &read);
                publish(feed, &read).await;
                last = read;
            }
            match &watch {
                Ok(watch) => timeout(READ_INTERVAL, watch.changed())
                    .await
                    .unwrap_or_default(),
                Err(_) => sleep(READ_INTERVAL).await,
            }
        }
    }
}

async fn publish(feed: &mut Feed<Services>, read: &Result<Services, Problems>) {
    let model = read.as_ref().cloned().map_err(Problems::to_string);
    feed.update(move || model).await;
}

fn print_change(path: &Path, read: &Result<Services, Problems>) {
    match read {
        Ok(services) => {
            println!("{} changed", path.display());
            describe(services);
        }
        Err(problems) => {
            for problem in problems.iter() {
                eprintln!("error: {problem}");
            }
            eprintln!("proxies keep the previous configuration");
        }
    }
}

/// Reads the file. Retries an invalid file once, since an editor may still be writing it.
async fn read_settled(path: &Path) -> Result<Services, Problems> {
    match Services::read(path) {
        Ok(services) => Ok(services),
        Err(_) => {
            sleep(Duration::from_millis(50)).await;
            Services::read(path)
        }
    }
}

pub(crate) fn describe(services: &Services) {
    println!("listener on port {}", services.port);
    for (name, endpoints) in &services.endpoints {
        let endpoints: Vec<_> = endpoints.iter().map(ToString::to_string).collect();
        println!("  service {name}: {}", endpoints.join(", "));
    }
    for route in &services.routes {
        println!("  route {} -> {}", route.prefix, route.service);
    }
}
