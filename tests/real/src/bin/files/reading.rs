//! Envoy reads each generated file itself. Another Envoy receives the encoded resources that we read from these files.
//! Their config dumps must be equal.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use fastrand::Rng;
use portolan::core::well_known::CLUSTER;
use portolan::resources::build;
use portolan::types::FILE_DESCRIPTOR_SET;
use portolan::types::envoy::config::core::v3::config_source::ConfigSourceSpecifier;
use portolan_files::{FileFormat, Problem, Reader, SubscriptionFiles, merge};
use portolan_tests::{Envoy, TestError, ensure, eventually, note};
use prost_reflect::DescriptorPool;
use serde_json::Value;
use tempfile::TempDir;

use crate::generate::Generator;
use crate::{TIMEOUT, render, start};

/// Envoy drops an unknown name of an enum value, and in some messages one of two fields of a oneof. We refuse both.
const REFUSED_ON_PURPOSE: [&str; 2] = ["unrecognized enum value", "exclude each other"];

/// The warning for a merge key in a map, which Envoy takes as the name of an entry.
const DIFFERS_ON_PURPOSE: &str = "Envoy would not expand it";

/// An Envoy that follows one file of clusters.
struct Reference {
    envoy: Envoy,
    file: PathBuf,
}

pub(crate) async fn run(envoy: &Path, seeds: Range<u64>) -> Result<(), TestError> {
    let directory = TempDir::new()?;
    let pool = DescriptorPool::decode(FILE_DESCRIPTOR_SET)?;
    let of_yaml = Reference::start(envoy, directory.path().join("direct.yaml")).await?;
    let of_json = Reference::start(envoy, directory.path().join("direct.json")).await?;
    let (mut expected, mut contents, mut wrong) = (BTreeMap::new(), Vec::new(), 0);
    for seed in seeds.clone() {
        let (name, mut rng) = (format!("seed-{seed}"), Rng::with_seed(seed));
        let (rng, pool) = (&mut rng, &pool);
        let tree = Generator { rng, pool }.file(&name);
        let (reference, bytes) = match seed % 4 {
            0 => (&of_json, render::json(rng, &tree).into_bytes()),
            _ => (&of_yaml, render::yaml(rng, &tree)),
        };
        let ours = Reader::new().read(&reference.file, &bytes);
        let Some(cluster) = reference.read(&bytes).await?.remove(&name) else {
            continue;
        };
        // The files for the second Envoy would have a path in place of these sources.
        let dump = cluster.to_string();
        if dump.contains(r#""ads":{"#) || dump.contains(r#""self":{"#) {
            continue;
        }
        let text = String::from_utf8_lossy(&bytes).into_owned();
        let differs = |warning: &Problem| warning.text().contains(DIFFERS_ON_PURPOSE);
        match ours {
            Ok(content) if content.warnings().iter().any(differs) => {}
            Ok(content) => {
                contents.push(content);
                expected.insert(name, (cluster, text));
            }
            Err(error)
                if REFUSED_ON_PURPOSE
                    .iter()
                    .any(|it| error.to_string().contains(it)) => {}
            Err(error) => {
                println!("{name}: only Envoy accepts it: {error}\n{text}\n");
                wrong += 1;
            }
        }
    }

    let merged = merge(&contents);
    let files = SubscriptionFiles::new(directory.path())?.with_format(FileFormat::Binary);
    files.write(merged.snapshot())?;
    let second = start(envoy, files.bootstrap(build::node("ours", "files"))).await?;
    let served = eventually("our clusters", TIMEOUT, || async {
        let clusters = clusters(&second).await?;
        let is_complete =
            clusters.len() == merged.snapshot().set(&CLUSTER).map_or(0, |it| it.len());
        let clusters = is_complete.then_some(clusters);
        clusters.ok_or_else(|| TestError::from(second.log()))
    });
    let served = served.await?;
    for (name, (cluster, text)) in &expected {
        let ours = served.get(name).unwrap_or(&Value::Null);
        if ours != cluster {
            println!("{name}: Envoy reads\n{cluster}\nand receives\n{ours}\nfrom\n{text}\n");
            wrong += 1;
        }
    }
    let (all, compared) = (seeds.count(), expected.len());
    note(format!(
        "{all} generated files: {compared} accepted by Envoy and compared, {wrong} wrong"
    ));
    match wrong {
        0 if 4 * compared < all => Err("Envoy rejects too many generated files".into()),
        0 => Ok(()),
        _ => Err("files are not read as Envoy reads them; --seed N --files 1 repeats one".into()),
    }
}

impl Reference {
    async fn start(envoy: &Path, file: PathBuf) -> Result<Self, TestError> {
        fs::write(&file, r#"{"resources": []}"#)?;
        let mut bootstrap =
            SubscriptionFiles::new(&file)?.bootstrap(build::node("direct", "files"));
        let dynamic = bootstrap.dynamic_resources.get_or_insert_default();
        dynamic.lds_config = None;
        let clusters = dynamic.cds_config.get_or_insert_default();
        if let Some(ConfigSourceSpecifier::PathConfigSource(source)) =
            &mut clusters.config_source_specifier
        {
            source.path = file.display().to_string();
        }
        let envoy = start(envoy, bootstrap).await?;
        let reference = Self { envoy, file };
        reference.await_attempt(0).await?;
        Ok(reference)
    }

    /// The clusters that Envoy has after it has read these bytes.
    async fn read(&self, bytes: &[u8]) -> Result<BTreeMap<String, Value>, TestError> {
        let before = self.attempts().await?;
        let new = self.file.with_extension("new");
        fs::write(&new, bytes)?;
        fs::rename(&new, &self.file)?;
        self.await_attempt(before).await?;
        match clusters(&self.envoy).await {
            // Envoy cannot print all that it reads, for instance a duration with too many nanoseconds.
            Err(error) if error.is::<serde_json::Error>() => Ok(BTreeMap::new()),
            clusters => clusters,
        }
    }

    /// The admin interface runs on the thread that reads the file, so a counted attempt has ended.
    async fn await_attempt(&self, before: u64) -> Result<(), TestError> {
        let is_read = || async {
            let is_read = self.attempts().await? > before;
            ensure(is_read, "not read")
        };
        Ok(eventually("the file", TIMEOUT, is_read).await?)
    }

    async fn attempts(&self) -> Result<u64, TestError> {
        self.envoy.stat("cluster_manager.cds.update_attempt").await
    }
}

async fn clusters(envoy: &Envoy) -> Result<BTreeMap<String, Value>, TestError> {
    let dump = envoy
        .json("/config_dump?resource=dynamic_active_clusters")
        .await?;
    let entries = dump["configs"].as_array().into_iter().flatten();
    let clusters = entries.map(|entry| entry["cluster"].clone());
    let named = |cluster: Value| Some((cluster["name"].as_str()?.to_owned(), cluster));
    Ok(clusters.filter_map(named).collect())
}
