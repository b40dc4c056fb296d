//! A day with churn and distance: tenants constantly create, edit and delete hosts, and wait for the verdict on each change.
//!
//! On the loopback interface, Envoy answers a new secret almost as soon as its listener, which hides an early verdict. These
//! Envoys therefore connect through a relay. Each pass has a phase with mistakes, and a phase with only valid hosts.

pub(crate) mod host;
mod judge;
mod platform;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use fastrand::Rng;
use portolan_tests::TestError;
use tokio::task::JoinSet;
use tokio::time::sleep;

use self::host::{Edit, Host, Mistake};
use self::platform::{Platform, TENANTS};
use crate::Args;

/// The time for which a mistake stays in the model, while the other tenants go on.
const LINGER: Duration = Duration::from_millis(700);

/// In each pass. An early verdict depends on a race, so one host could miss it.
const HOSTS_WITH_REJECTED_CERTIFICATES: usize = 3;

const EDITS: [Edit; 3] = [Edit::Reroute, Edit::Renew, Edit::Move];

pub(crate) async fn run(args: &Args) -> Result<(), TestError> {
    let platform = Arc::new(Box::pin(Platform::start(args)).await?);
    let played = Box::pin(play(&platform, args)).await;
    let platform = Arc::into_inner(platform).ok_or("a tenant is still running")?;
    platform.conclude(played)
}

async fn play(platform: &Arc<Platform>, args: &Args) -> Result<(), TestError> {
    let mut random = Rng::with_seed(args.seed);
    platform.await_owners().await?;
    let started = Instant::now();
    for pass in 1.. {
        phase_with_mistakes(platform, &mut random).await?;
        valid_phase(platform, &mut random).await?;
        if args.is_last_pass(pass, started) {
            break;
        }
    }
    Ok(())
}

/// All tenants work concurrently until they have made each mistake.
///
/// Only one of them uploads certificates that Envoy rejects. In SotW, two of these would share a response, which is a stated limit.
async fn phase_with_mistakes(platform: &Arc<Platform>, random: &mut Rng) -> Result<(), TestError> {
    platform.event("", "a phase with mistakes");
    let [uploader, others @ ..] = TENANTS;
    let mut mistakes = Mistake::PASS.to_vec();
    random.shuffle(&mut mistakes);
    let mistakes = Arc::new(Mutex::new(mistakes));
    let is_uploading = Arc::new(AtomicBool::new(true));
    let mut tenants = JoinSet::new();
    for tenant in others {
        let platform = Arc::clone(platform);
        let mistakes = Arc::clone(&mistakes);
        let is_uploading = Arc::clone(&is_uploading);
        let mut random = random.fork();
        tenants.spawn(async move {
            let next = || {
                mistakes
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .pop()
            };
            while let Some(mistake) = next() {
                Box::pin(careless_host(&platform, tenant, mistake, &mut random)).await?;
            }
            while is_uploading.load(Ordering::Relaxed) {
                Box::pin(brief_host(&platform, tenant, &mut random)).await?;
            }
            Ok::<_, TestError>(())
        });
    }
    let uploaded = Box::pin(upload_certificates(platform, uploader, random)).await;
    is_uploading.store(false, Ordering::Relaxed);
    let results = tenants.join_all().await;
    uploaded?;
    results.into_iter().collect()
}

async fn upload_certificates(
    platform: &Platform,
    tenant: &str,
    random: &mut Rng,
) -> Result<(), TestError> {
    for _ in 0..HOSTS_WITH_REJECTED_CERTIFICATES {
        careless_host(platform, tenant, Mistake::MustStaple, random).await?;
    }
    Ok(())
}

/// The life of a valid host that is never edited.
async fn brief_host(platform: &Platform, tenant: &str, random: &mut Rng) -> Result<(), TestError> {
    let host = Host::new(tenant, &host_name(random), None, &platform.authority)?;
    platform.put_valid(&host).await?;
    let _shared = platform.rejected_routes.read().await;
    platform.delete(&host).await
}

/// The life of a host that has the same mistake in its first version and in a later one.
async fn careless_host(
    platform: &Platform,
    tenant: &str,
    mistake: Mistake,
    random: &mut Rng,
) -> Result<(), TestError> {
    let authority = &platform.authority;
    let _exclusive = match mistake {
        Mistake::LargeRegex => Some(platform.rejected_routes.write().await),
        _ => None,
    };
    let first = Host::new(tenant, &host_name(random), Some(mistake), authority)?;
    make_mistake(platform, &first, None).await?;

    let mut host = if random.bool() {
        first.edited(mistake.edit(), None, authority)?
    } else {
        delete_careless_host(platform, &first, mistake).await?;
        Host::new(tenant, &host_name(random), None, authority)?
    };
    platform.put_valid(&host).await?;
    host = host.edited(EDITS[random.usize(..EDITS.len())], None, authority)?;
    platform.put_valid(&host).await?;

    let invalid = host.edited(mistake.edit(), Some(mistake), authority)?;
    make_mistake(platform, &invalid, Some(&host)).await?;
    if random.bool() {
        host = invalid.edited(mistake.edit(), None, authority)?;
        platform.put_valid(&host).await?;
    }
    delete_careless_host(platform, &host, mistake).await
}

async fn delete_careless_host(
    platform: &Platform,
    host: &Host,
    mistake: Mistake,
) -> Result<(), TestError> {
    let _shared = match mistake {
        // This host already holds the lock.
        Mistake::LargeRegex => None,
        _ => Some(platform.rejected_routes.read().await),
    };
    platform.delete(host).await
}

async fn make_mistake(
    platform: &Platform,
    invalid: &Host,
    last_live: Option<&Host>,
) -> Result<(), TestError> {
    if platform.put_invalid(invalid).await? {
        sleep(LINGER).await;
        platform.revisit(invalid, last_live).await?;
    }
    Ok(())
}

/// One change at a time, so that all streams can settle after each.
async fn valid_phase(platform: &Platform, random: &mut Rng) -> Result<(), TestError> {
    platform.event("", "a phase with only valid hosts");
    let tenant = TENANTS[random.usize(..TENANTS.len())];
    let mut host = Host::new(tenant, &host_name(random), None, &platform.authority)?;
    platform.put_valid(&host).await?;
    platform.await_settled_streams(tenant).await?;
    for edit in EDITS {
        host = host.edited(edit, None, &platform.authority)?;
        platform.put_valid(&host).await?;
        platform.await_settled_streams(tenant).await?;
    }
    platform.delete(&host).await?;
    platform.await_settled_streams(tenant).await
}

/// The checks report a collision at the later filter chain, so the names sort on both sides of [`host::OWNER`].
fn host_name(random: &mut Rng) -> String {
    let prefix = if random.bool() { "app" } else { "web" };
    format!("{prefix}{:08x}", random.u32(..))
}
