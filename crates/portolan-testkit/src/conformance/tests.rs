use std::path::Path;
use std::time::Duration;

use portolan_core::Snapshot;
use portolan_core::well_known::ROUTE;
use portolan_engine::Event;
use portolan_engine::internal::Request;

use super::memory::Versions;
use super::step::Expected;
use super::text::Line;
use super::{Case, ReceivedResource, ReceivedResponse, Run, ServerUnderTest, cases, runs};
use crate::{TestSource, fixture};

/// Runs the script of one case; `Ok` or the reason of the failure.
fn played(script: &str) -> Result<(), String> {
    let text = format!("case C-001: it\n{script}");
    let case = Case::parse(&text).map_err(|error| error.to_string())?;
    for run in runs(case) {
        let simulated = run.simulate(&TestSource::new);
        simulated.map_err(|failure| failure.reason)?;
    }
    Ok(())
}

fn fails(script: &str) -> String {
    played(script).expect_err("the case passed")
}

#[test]
fn all_cases_parse_and_have_unique_names() {
    let mut names: Vec<_> = runs(cases()).iter().map(ToString::to_string).collect();
    let count = names.len();
    names.sort();
    names.dedup();
    assert_eq!(names.len(), count);
}

#[test]
fn a_failure_has_the_line_the_difference_and_a_transcript() {
    let failure = fails("sotw\nput EDS a\n> EDS [a]\n< EDS v1 n1 [b]");
    let version = failure.split_once("version ").unwrap().1;
    let version = version.split_once(',').unwrap().0;
    let expected = format!(
        "line 5: expected `< EDS v1 n1 [b]`: received EDS {{\"a\"}}
  transcript:
    put EDS a
    > EDS [a]
    < EDS v1 n1 [b]
      received on stream 1, version {version}, nonce 1: EDS {{\"a\"}}"
    );
    assert_eq!(failure, expected);
}

#[test]
fn a_case_knows_its_file() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    for case in cases() {
        assert!(root.join(case.file).is_file(), "{}", case.file);
    }
}

#[test]
fn a_difference_from_the_script_fails_the_run() {
    let subscribed = "sotw\nput EDS a\n> EDS [a]\n";
    let with = |rest: &str| fails(&format!("{subscribed}{rest}"));
    assert_eq!(played(&format!("{subscribed}< EDS v1 n1 [a]")), Ok(()));
    assert!(with("").contains("after this line: received on stream 1: EDS {\"a\"}"));
    assert!(with("quiet").starts_with("line 5: "));
    assert!(with("wait 1s").starts_with("line 5: "));
    assert!(with("< EDS v1 n1 [b]").contains("received EDS {\"a\"}"));
    assert!(with("< EDS v1 n1 [a]\n< EDS v1 n2 [a]").contains("no response was received"));
    assert!(with("< EDS \"v9\" n1 [a]").contains("the version is"));
    assert!(with("< EDS v1 n1 [a]\n! invalid_argument").contains("the stream is open"));
    assert!(with("< EDS v1 n1 [a]\n* acked EDS n1").contains("no event \"acked\""));
    let unexpected = with("< EDS v1 n1 [a]\n> ACK EDS n1\n* no acked");
    assert!(unexpected.contains("unexpected event"), "{unexpected}");
    let nacked = "< EDS v1 n1 [a]\n> NACK EDS n1 err=3:\"no\"\n* nacked EDS n1";
    assert_eq!(
        played(&format!("{subscribed}{nacked} err=3:\"no\"")),
        Ok(())
    );
    assert!(with(&format!("{nacked} err=13:\"no\"")).contains("the event is"));
    assert!(with(&format!("{nacked} err=3:\"yes\"")).contains("the event is"));
}

#[test]
fn a_label_stands_for_one_version_or_nonce() {
    let changed = "sotw\nput EDS a\n> EDS [a]\n< EDS v1 n1 [a]\n> ACK EDS n1\nput EDS a@2\n";
    let with = |rest: &str| fails(&format!("{changed}{rest}"));
    assert!(with("< EDS v1 n2 [a@2]").contains("v1 is another version"));
    assert!(with("< EDS v2 n1 [a@2]").contains("n1 is another response"));
    assert!(with("< EDS v2 n2 [a@2]\n> ACK EDS n3").contains("no nonce n3"));
    assert!(with("< EDS v2 n2 [a@2]\n> EDS [a] v=v3").contains("no version v3"));
    let same = "sotw\nput EDS a b\n> EDS [a]\n< EDS v1 n1 [a]\n> EDS [a b]\n< EDS v2 n2 [b]";
    assert!(fails(same).contains("the version is still v1"));
}

#[test]
fn resources_in_delta_must_have_their_published_versions() {
    let mut versions = Versions::default();
    let published = fixture::route("a", ["c"]).revision(2).build();
    versions.record(&published);
    let mut line = Line::new("RDS n1 [a@2]");
    let expected = Expected::parse(&mut line).unwrap();
    let mut check = |version: &str| {
        let body = published.body().to_vec();
        let mut response = ReceivedResponse::new(ROUTE, "v", "n");
        let resource = ReceivedResource::new("a", Some(version.to_owned()), body);
        response.resources.push(resource);
        versions.check(&expected, &response)
    };
    assert_eq!(check(published.version().as_str()), Ok(()));
    assert!(check("another").unwrap_err().contains("has version"));
    assert!(check("").unwrap_err().contains("has version"));
}

#[test]
fn an_on_demand_resource_is_not_expected_for_a_wildcard() {
    let put = "delta\nput CDS a{} od{on-demand}\n> CDS\n";
    assert_eq!(played(&format!("{put}< CDS n1 [a]")), Ok(()));
    assert!(fails(&format!("{put}< CDS n1 [a od]")).contains("received CDS"));
}

#[test]
fn a_parse_error_names_the_line_and_the_reason() {
    let refused = |text: &str| Case::parse(text).map(drop).unwrap_err().to_string();
    for (text, reason) in [
        ("put CDS a", "line 1: a case must begin with"),
        ("case 7: it", "\"7\" is not a rule"),
        ("case C-001: it\nput CDS a", "no script has begun"),
        ("case C-001: it\nsotw\nfly", "no step begins with \"fly\""),
        (
            "case C-001: it\nsotw\nwait soon",
            "\"soon\" is not a number",
        ),
        ("case C-001: it\nsotw\n> EDS [a", "']' is missing"),
        (
            "case C-001: it\nsotw\n> EDS ?[a]",
            "a request has no part \"?\"",
        ),
        (
            "case C-001: it\nsotw\n< EDS v1 n1 [a] b",
            "\"b\" is unexpected",
        ),
        (
            "case C-001: it\nsotw\n* seen EDS n1",
            "there is no event \"seen\"",
        ),
        (
            "case C-001: it\nsotw\nput CDS",
            "there is no resource to put",
        ),
    ] {
        let error = refused(text);
        assert!(error.contains(reason), "{error}");
    }
    assert!(fails("sotw\nremove EDS a\nquiet").contains("\"a\" does not exist"));
    assert!(fails("delta\n> EDS [a]").contains("a delta request"));
}

#[test]
fn a_case_for_several_types_is_run_for_each() {
    let text = "case C-001: it\nfor CDS RDS\nonly ads\nsotw\nput T a\n> T [*]\n< T v1 n1 [a]";
    let cases = Case::parse(text).unwrap();
    let shown = |case| runs([case]).iter().map(ToString::to_string).collect();
    let names: Vec<String> = cases.into_iter().flat_map::<Vec<_>, _>(shown).collect();
    assert_eq!(names, ["c001/sotw/ads it (CDS)", "c001/sotw/ads it (RDS)"]);
    let empty_for_one = "for CDS RDS\nsotw\nput CDS a\n> T []\n< T v1 n1 [a]";
    assert!(fails(empty_for_one).contains("no response was received"));
}

#[test]
fn extra_resources_and_changed_bodies_fail_the_run() {
    let with = |put: &str| played(&format!("sotw\n{put}\n> CDS []\n< CDS v1 n1 [a]"));
    assert_eq!(with("put CDS a b{on-demand}"), Ok(()));
    assert!(with("put CDS a b{}").unwrap_err().contains("received CDS"));
    // The resource was published last with another body than the response has.
    let subscribed =
        "sotw\nput CDS a\n> CDS []\n< CDS v1 n1 [a]\n> ACK CDS n1\nhold\nput CDS a@2\nquiet\n";
    let changed = fails(&format!(
        "{subscribed}put CDS a@2{{}}\nrelease\n< CDS v2 n2 [a@2]"
    ));
    assert!(changed.contains("has another body"), "{changed}");
}

#[test]
fn transitions_are_safe_by_default() {
    let play = |options: &str| {
        let first =
            "put CDS a{}\nput RDS r{to=a}\n> CDS []\n< CDS v1 n1 [a]\n> RDS [r]\n< RDS v1 n2 [r]\n";
        let acked = "> ACK CDS n1\n> ACK RDS n2\n";
        let moved = "put CDS b{}\nput RDS r@2{to=b}\n< CDS v2 n3 [a b]\n< RDS v2 n4 [r@2]";
        played(&format!("only ads\n{options}sotw\n{first}{acked}{moved}"))
    };
    assert_eq!(play("with transitions=ordered\n"), Ok(()));
    assert!(play("").unwrap_err().contains("no response was received"));
}

/// A server that never responds, with clients that cannot stop reading.
struct SilentServer;

impl ServerUnderTest for SilentServer {
    fn publish(&mut self, _: Snapshot) {}
    fn unpublish(&mut self) {}
    fn open(&mut self, _: usize) {}
    fn restart(&mut self, _: Option<Snapshot>) {}
    fn send(&mut self, _: usize, _: Request) {}
    fn settle(&mut self, _: Duration) {}

    fn received(&mut self, _: usize) -> Vec<ReceivedResponse> {
        Vec::new()
    }

    fn ended(&mut self, _: usize) -> Option<String> {
        None
    }

    fn events(&mut self, _: usize) -> Option<Vec<Event>> {
        None
    }
}

#[test]
fn a_server_without_slow_readers_fails_the_runs_that_need_them() {
    let text = "case C-001: it\nsotw\nhold\nrelease\ndelta\n> EDS +[a]\nquiet";
    let runs = runs(Case::parse(text).unwrap());
    assert!(runs.iter().any(Run::has_slow_reader) && !runs.iter().all(Run::has_slow_reader));
    for run in runs {
        let played = run.play(&mut SilentServer);
        assert_eq!(played.is_err(), run.has_slow_reader(), "{run}: {played:?}");
    }
}

#[test]
fn maybe_empty_accepts_only_silence_or_an_empty_response_of_its_type() {
    let resumed = "delta\nput CDS a{}\n> CDS irv[a]\n";
    assert!(fails(resumed).contains("received on stream 1: CDS {}"));
    assert_eq!(played(&format!("{resumed}maybe_empty CDS")), Ok(()));
    let silent = format!("with user_agent=envoy\n{resumed}");
    assert_eq!(played(&silent), Ok(()));
    assert_eq!(played(&format!("{silent}maybe_empty CDS")), Ok(()));
    assert!(fails(&format!("{resumed}maybe_empty LDS")).contains("CDS {}"));
    assert!(fails("delta\nput CDS a{}\n> CDS\nmaybe_empty CDS").contains("CDS {\"a\"}"));
    assert!(fails("sotw\npublish\n> CDS []\nmaybe_empty CDS").contains("only a delta"));
}
