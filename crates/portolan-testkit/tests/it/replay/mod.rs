//! Replays the requests of real clients against a session. It must end no stream, answer every request, re-send no
//! NACKed resource, and send endpoints after every changed cluster. Each client must end with the resources that it had
//! when it was recorded.

mod player;
mod trace;

use std::path::{Path, PathBuf};

use self::player::Player;

fn traces() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("traces")
}

fn play(path: &Path) -> Player {
    let mut player = Player::new(trace::read(path));
    player.play();
    player
}

#[test]
fn recorded_clients_end_with_the_resources_of_the_recording() {
    let files = std::fs::read_dir(traces()).expect("there are traces");
    let paths = files.map(|file| file.expect("a directory can be listed").path());
    let traces: Vec<_> = paths
        .filter(|p| p.extension().is_some_and(|e| e == "jsonl"))
        .collect();
    assert!(traces.len() > 50, "{} traces", traces.len());
    let (mut findings, mut compared, mut rejections) = (Vec::new(), 0, 0);
    for path in traces {
        let name = path
            .file_stem()
            .expect("traces have names")
            .to_string_lossy()
            .into_owned();
        let player = play(&path);
        compared += player.compared;
        rejections += player.rejections;
        findings.extend(
            player
                .findings
                .iter()
                .map(|finding| format!("{name}: {finding}")),
        );
    }
    assert!(findings.is_empty(), "{}", findings.join("\n"));
    assert!(compared > 2_000, "only {compared} names were compared");
    assert!(rejections > 40, "only {rejections} rejections were checked");
}

#[test]
fn endpoints_are_re_sent_where_the_recorded_envoy_waited_for_them() {
    // When these clients were recorded, they waited for endpoints that the server did not re-send.
    for name in [
        "envoy_ads_sotw",
        "envoy_ads_sotw_unified",
        "envoy_ads_delta",
        "envoy_ads_delta_unified",
        "extras_paused_sotw",
        "extras_paused_delta",
        "extras_pipeline_sotw",
        "extras_pipeline_sotw_unified",
        "extras_pipeline_delta",
    ] {
        let player = play(&traces().join(format!("{name}.jsonl")));
        assert!(player.resent_endpoints > 0, "{name}");
    }
}
