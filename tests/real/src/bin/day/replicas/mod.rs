//! A day with two replicas: tenants edit hosts concurrently through either replica, while the Envoys move between them.
//!
//! The API answers each edit with the verdict of the whole fleet, and undoes a rejected one. The judge compares each answer with the
//! responses of all nodes.

mod judge;
mod pair;
mod site;

use std::time::{Duration, Instant};

use fastrand::Rng;
use futures_util::future::try_join_all;
use portolan_tests::TestError;
use tokio::time::sleep;

use self::judge::Edit;
use self::pair::{Pair, TENANTS};
use self::site::Site;
use crate::Args;
use crate::churn::host::Mistake;
use crate::proxies::{DELTA_NODES, SOTW_NODES};

/// Of each tenant, in one pass.
const EDITS: usize = 8;

/// The pause between two moves of delta nodes. An old stream stays open for most of a minute.
const MOVE_PAUSE_MS: std::ops::Range<u64> = 1000..4000;

pub(crate) async fn run(args: &Args) -> Result<(), TestError> {
    let pair = Box::pin(Pair::start(args)).await?;
    let mut random = Rng::with_seed(args.seed);
    let mut for_moves = random.fork();
    let played = tokio::select! {
        played = Box::pin(play(&pair, args, &mut random)) => played,
        () = move_nodes(&pair, &mut for_moves) => unreachable!("the nodes never stop moving"),
    };
    pair.conclude(played)
}

async fn play(pair: &Pair, args: &Args, random: &mut Rng) -> Result<(), TestError> {
    pair.await_owners().await?;
    let started = Instant::now();
    for pass in 1.. {
        let lives = TENANTS.map(|tenant| Box::pin(life_of_a_site(pair, tenant, random.fork())));
        try_join_all(lives).await?;
        // The manual states a limit for a SotW Envoy that loses its stream while it warms.
        pair.move_one_of(SOTW_NODES, random);
        if args.is_last_pass(pass, started) {
            break;
        }
    }
    Ok(())
}

async fn move_nodes(pair: &Pair, random: &mut Rng) {
    loop {
        sleep(Duration::from_millis(random.u64(MOVE_PAUSE_MS))).await;
        pair.move_one_of(DELTA_NODES, random);
    }
}

/// Creates a site, edits it, and deletes it. Ends early after a finding, because the state of the site is then unknown.
async fn life_of_a_site(pair: &Pair, tenant: &str, mut random: Rng) -> Result<(), TestError> {
    let name = format!("app{:08x}", random.u32(..));
    // Sites without TLS share one route configuration, so their edits can conflict.
    let has_tls = random.bool();
    let first = Site::new(tenant, &name, has_tls, &pair.authority)?;
    let mut live: Option<Site> = None;
    for version in 1..=EDITS {
        let mistake = choose_mistake(has_tls, &mut random);
        let base = live.as_ref().unwrap_or(&first);
        let next = base.edited(version, mistake, &mut random, &pair.authority)?;
        let edit = Edit {
            site: &first,
            former: live.as_ref(),
            next: Some(&next),
        };
        if !pair.judge(&edit, &mut random).await? {
            return Ok(());
        }
        if mistake.is_none() {
            live = Some(next);
        }
    }
    let deletion = Edit {
        site: &first,
        former: live.as_ref(),
        next: None,
    };
    pair.judge(&deletion, &mut random).await?;
    Ok(())
}

/// A third of the edits has a mistake, and most of these pass the checks.
fn choose_mistake(has_tls: bool, random: &mut Rng) -> Option<Mistake> {
    match random.u8(..12) {
        0 => Some(Mistake::InvalidRegex),
        1 if has_tls => Some(Mistake::MustStaple),
        1..=3 => Some(Mistake::LargeRegex),
        _ => None,
    }
}
