use super::sample::Requests;
use super::*;

const INTERVAL: Duration = Duration::from_secs(5);

/// The name of a cluster, and its issued, finished and failed requests.
type Load = Vec<(&'static str, u64, u64, u64)>;

fn sample(node: &str, load: &Load) -> Sample {
    let requests = |&(name, issued, finished, failed): &(&str, _, _, _)| {
        let requests = Requests {
            issued,
            finished,
            failed,
        };
        (name.into(), requests)
    };
    Sample {
        node: node.into(),
        received: Instant::now(),
        interval: INTERVAL,
        clusters: load.iter().map(requests).collect(),
        in_progress: 0,
    }
}

fn plain(total: u64, failed: u64) -> Option<Load> {
    Some(vec![("web", total, total, failed)])
}

/// One call of the check. `load` has the report of a node; the first `canaries` nodes are the canaries.
async fn call(
    check: &ErrorRateCheck,
    [canaries, nodes]: [usize; 2],
    mut load: impl FnMut(usize) -> Option<Load>,
) -> Result<(), String> {
    check.shared.is_following.store(true, Ordering::Relaxed);
    let ids: Vec<_> = (0..nodes).map(|node| format!("{node:03}")).collect();
    let report = async {
        sleep(INTERVAL / 2).await;
        loop {
            for (node, id) in ids.iter().enumerate() {
                load(node).inspect(|load| check.shared.add(sample(id, load)));
            }
            sleep(INTERVAL).await;
        }
    };
    let id = "0000000000000001".parse().unwrap();
    tokio::select! {
        biased;
        result = check.compare(id, &ids[..canaries], &ids[canaries..]) => result,
        never = report => never,
    }
}

/// Two canaries and two other nodes. The first reports of the canaries have the errors of an earlier change.
async fn run(check: &ErrorRateCheck, loads: [Option<Load>; 2]) -> Result<(), String> {
    let mut reports = 0;
    call(check, [2, 4], |node| {
        reports += 1;
        match reports {
            ..=2 => plain(1000, 1000),
            _ => loads[node / 2].clone(),
        }
    })
    .await
}

#[tokio::test(start_paused = true)]
async fn only_errors_or_silence_that_the_other_nodes_lack_fail_the_check() {
    let with = |name, failed| Some(vec![("web", 9900, 9900, 0), (name, 100, 100, failed)]);
    let hanging = |finished| Some(vec![("web", 1000, finished, 0)]);
    let most = u64::MAX;
    for (canary, other, error) in [
        (plain(1000, 0), plain(1000, 0), ""),
        (plain(1000, 100), plain(1000, 0), "200 of 2000 requests"),
        (plain(100, 100), None, "200 of 200 requests"),
        (plain(1000, 510), plain(1000, 500), ""),
        (plain(100_000, 1000), plain(100_000, 0), ""),
        (plain(30, 5), plain(30, 2), ""),
        (plain(0, 0), plain(1000, 0), "sent 0 upstream requests"),
        (plain(0, 0), plain(0, 0), ""),
        (plain(0, 0), plain(3, 0), "sent 0 upstream requests"),
        (plain(30, 0), plain(200, 0), "predicts 400"),
        (plain(150_000, 0), plain(1_000_000, 0), "sent 300000"),
        (plain(500, 0), plain(1000, 0), ""),
        (hanging(150), hanging(1000), "canaries did not finish"),
        (hanging(150), hanging(160), ""),
        (with("cart", 100), with("cart", 0), "\"cart\" failed"),
        (with("new", 100), with("old", 0), "\"new\" failed"),
        (with("cart", 100), with("cart", 100), ""),
        (with("new", 50), with("old", 50), ""),
        (with("cart", 100), None, ""),
        (None, plain(1000, 0), "no canary sent a load report"),
        (plain(most, most), plain(most, 0), "the canaries failed"),
    ] {
        let result = run(&ErrorRateCheck::new(), [canary.clone(), other.clone()]).await;
        let text = result.err().unwrap_or_default();
        assert!(
            text.contains(error) && text.is_empty() == error.is_empty(),
            "{canary:?} {other:?}: {text}"
        );
    }
    for idle in [None, plain(10, 0)] {
        let lenient = ErrorRateCheck::new().allow_idle_canaries();
        assert_eq!(run(&lenient, [idle, plain(1000, 0)]).await, Ok(()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_step_without_other_nodes_uses_their_rate_from_the_step_before() {
    let (check, usual) = (ErrorRateCheck::new(), || plain(1000, 200));
    assert_eq!(run(&check, [usual(), usual()]).await, Ok(()));
    assert_eq!(run(&check, [usual(), None]).await, Ok(()));
    assert!(run(&check, [plain(1000, 400), None]).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn the_tolerance_sets_the_excess_of_errors_that_fails_the_check() {
    for (check, percent, passes) in [
        (ErrorRateCheck::new(), 1, true),
        (ErrorRateCheck::new().with_tolerance(0.0), 1, false),
        (ErrorRateCheck::new(), 20, false),
        (ErrorRateCheck::new().with_tolerance(0.25), 20, true),
        (ErrorRateCheck::new().with_tolerance(0.25), 30, false),
        (ErrorRateCheck::new().with_tolerance(1.0), 100, true),
    ] {
        let result = run(&check, [plain(10_000, 100 * percent), plain(10_000, 0)]).await;
        assert_eq!(result.is_ok(), passes, "{percent} %: {result:?}");
    }
}

#[test]
#[should_panic(expected = "the tolerance is a share from 0 to 1, not 2")]
fn a_tolerance_in_percent_panics() {
    let _ = ErrorRateCheck::new().with_tolerance(2.0);
}

#[tokio::test(start_paused = true)]
async fn a_call_collects_the_minimum_of_requests_unless_the_maximum_wait_ends_first() {
    let waiting_for = |requests| ErrorRateCheck::new().with_min_requests(requests);
    // The canaries report 200 requests together after 7.5 s, and then in each interval.
    for (check, judged) in [
        (ErrorRateCheck::new(), 200),
        (waiting_for(0), 200),
        (waiting_for(600), 600),
        (waiting_for(u64::MAX), 1000),
        (waiting_for(u64::MAX).with_max_wait(3 * INTERVAL), 400),
    ] {
        let result = run(&check, [plain(100, 100), plain(100, 0)]).await;
        let error = result.expect_err("each request of the canaries fails");
        assert!(
            error.contains(&format!("{judged} of {judged} requests")),
            "{judged}: {error}"
        );
    }
}

/// A check that has had reports for a minute.
fn with_history(nodes: usize, mut load: impl FnMut(usize) -> Option<Load>) -> ErrorRateCheck {
    let check = ErrorRateCheck::new();
    for node in (0..12 * nodes).map(|it| it % nodes) {
        let load = load(node).unwrap();
        check.shared.add(sample(&format!("{node:03}"), &load));
    }
    check
}

#[tokio::test(start_paused = true)]
async fn a_canary_is_measured_by_its_usual_share_of_the_traffic() {
    for (usual, now, passes) in [(50, 100, true), (50, 15, false), (9000, 3000, false)] {
        // The traffic of the other nodes has doubled.
        let check = with_history(6, |node| plain(if node < 2 { usual } else { 1000 }, 0));
        let load = |node| plain(if node < 2 { now } else { 2000 }, 0);
        let result = call(&check, [2, 6], load).await;
        assert_eq!(result.is_ok(), passes, "{usual} {now}: {result:?}");
    }
}

const REPORTS: usize = 12;

/// The nodes `000` and `001` are canaries, and three other nodes keep their 1,000 requests. Before the call, the others have sent
/// [`REPORTS`] reports, and `001` the last `reports_of_second` ones. `canaries` has their requests at each second of the call.
/// Returns the result, and the seconds of the call.
async fn call_after_join(
    reports_of_second: usize,
    canaries: impl Fn(u64) -> [Option<u64>; 2],
) -> (Result<(), String>, u64) {
    let check = ErrorRateCheck::new();
    for report in 0..REPORTS {
        let has_second = report + reports_of_second >= REPORTS;
        for node in (0..5).filter(|node| has_second || *node != 1) {
            let usual = plain(1000, 0).unwrap();
            check.shared.add(sample(&format!("{node:03}"), &usual));
        }
        sleep(INTERVAL).await;
    }
    let began = Instant::now();
    let load = |node: usize| match canaries(began.elapsed().as_secs()).get(node) {
        Some(requests) => plain((*requests)?, 0),
        None => plain(1000, 0),
    };
    let result = call(&check, [2, 5], load).await;
    (result, began.elapsed().as_secs())
}

#[tokio::test(start_paused = true)]
async fn a_canary_that_drains_beside_its_successor_passes_when_it_has_left() {
    for drain in [10, 45, 60] {
        let canaries = |second| [(second < drain).then_some(20), Some(1000)];
        let (result, seconds) = call_after_join(0, canaries).await;
        assert_eq!(result, Ok(()), "{drain} s");
        assert!(seconds >= drain, "{seconds} s");
    }
}

#[tokio::test(start_paused = true)]
async fn missing_requests_fail_the_check_unless_a_replaced_canary_leaves() {
    // Without a successor, the first judgement takes 30 s if there are no requests, and otherwise 10 s.
    for (reports, canaries, latest) in [
        (REPORTS, [0, 0], 30),
        (REPORTS, [0, 300], 10),
        (0, [0, 0], 60),
        (0, [0, 100], 20),
        (0, [300, 1000], 20),
        (0, [0, 1000], 70),
        (3, [0, 1000], 40),
    ] {
        let (result, seconds) = call_after_join(reports, |_| canaries.map(Some)).await;
        let error = result.expect_err("requests are missing");
        assert!(error.contains("upstream requests"), "{error}");
        assert_eq!(seconds, latest, "{reports} {canaries:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_join_gives_canaries_that_stay_no_second_chance() {
    let canaries = |second| [Some(if second < 10 { 0 } else { 1000 }), Some(1000)];
    assert!(call_after_join(0, canaries).await.0.is_err());
}

/// SplitMix64.
struct Random(u64);

impl Random {
    fn uniform(&mut self) -> f64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (((mixed ^ (mixed >> 31)) >> 11) as f64 + 0.5) / (1_u64 << 53) as f64
    }

    fn normal(&mut self) -> f64 {
        (-2.0 * self.uniform().ln()).sqrt() * (std::f64::consts::TAU * self.uniform()).cos()
    }

    fn poisson(&mut self, mean: f64) -> u64 {
        if mean > 30.0 {
            return (mean + mean.sqrt() * self.normal()).round() as u64;
        }
        let (mut count, mut time) = (0, -self.uniform().ln());
        while time < mean {
            (count, time) = (count + 1, time - self.uniform().ln());
        }
        count
    }

    /// Four clusters with 0.1 % to 20 % of errors. The traffic of a node varies by 15 % between its reports.
    fn load(&mut self, requests: f64) -> Option<Load> {
        let requests = requests * (0.15 * self.normal()).exp();
        let clusters = [
            ("a", 0.7, 0.001),
            ("b", 0.2, 0.01),
            ("c", 0.08, 0.05),
            ("d", 0.02, 0.2),
        ];
        let load = clusters.map(|(name, share, rate)| {
            let failed = self.poisson(requests * share * rate);
            let all = failed + self.poisson(requests * share * (1.0 - rate));
            (name, all, all, failed)
        });
        Some(load.into())
    }
}

/// The steps out of `steps` that fail in one of three calls, if the canaries keep this share of their requests. The nodes have 1 to
/// 1,000 requests per second, and differ from each other by a factor of 1.65 (one standard deviation).
async fn alarms(steps: u64, has_history: bool, kept: f64) -> u64 {
    let mut alarms = 0;
    for seed in 0..steps {
        let mut random = Random(seed);
        let size @ [canaries, nodes] = [[1, 4], [2, 4], [3, 12], [5, 25]][seed as usize % 4];
        let mean = 5.0 * 1000_f64.powf(random.uniform());
        let rates: Vec<_> = (0..nodes)
            .map(|_| mean * (0.5 * random.normal()).exp())
            .collect();
        let known = if has_history { nodes } else { 0 };
        let check = with_history(known, |node| random.load(rates[node]));
        for _ in 0..3 {
            let load = |node| random.load(rates[node] * if node < canaries { kept } else { 1.0 });
            if call(&check, size, load).await.is_err() {
                alarms += 1;
                break;
            }
        }
    }
    alarms
}

#[tokio::test(start_paused = true)]
async fn healthy_canaries_with_uneven_traffic_pass_and_those_that_lose_most_requests_fail() {
    let healthy = [
        alarms(1000, true, 1.0).await,
        alarms(1000, false, 1.0).await,
    ];
    let broken = [
        alarms(200, true, 0.15).await,
        alarms(200, false, 0.15).await,
    ];
    let halved = alarms(200, true, 0.5).await;
    println!("with and without a history: false alarms in 1000 steps {healthy:?}");
    println!("alarms in 200 steps with 15 % of the requests {broken:?}, with 50 % {halved}");
    assert!(healthy[0] <= 2 && healthy[1] <= 10, "{healthy:?}");
    assert!(broken[0] >= 170, "{broken:?}");
}
