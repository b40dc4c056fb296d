//! Replicas of different releases exchange this JSON during an upgrade. An expectation may gain a field, but must not lose one.

use std::future::ready;
use std::sync::Mutex;

use portolan::tracked::PartState::{Live, Nacked, Pending, Withheld};
use portolan::tracked::{Answer, Fleet, Question, Verdict};
use serde_json::{Value, from_value, json, to_value};

use super::bed::{DEADLINE, Database, Replica, SITE};

fn answer(reply: &str, message: Option<&str>) -> Value {
    json!({
        "is_current": true,
        "is_used": true,
        "is_published": true,
        "published_pieces": 1,
        "error": null,
        "withheld": null,
        "streams": [{"node": "a", "client": "envoy", "has_listeners": true, "age_ms": 0, "reply": reply, "message": message}],
    })
}

/// The verdict of a replica that always gives this answer, and its questions.
async fn verdict(answer: Value) -> (Verdict, Vec<Value>) {
    let answers = [from_value::<Answer>(answer).unwrap()];
    let questions = Mutex::new(Vec::new());
    let ask = |answer: &Answer, question: Question| {
        questions.lock().unwrap().push(to_value(question).unwrap());
        ready(Some(answer.clone()))
    };
    let verdict = Fleet::at_least(1)
        .verdict("shop", &answers, DEADLINE, ask)
        .await;
    (verdict, questions.into_inner().unwrap())
}

#[tokio::test(start_paused = true)]
async fn a_replica_reads_and_writes_the_pinned_json() {
    let database = Database::new();
    let replica = Replica::start(&database).await;
    let _proxy = replica.envoy("a").await;
    let question = json!({"key": "shop", "reads_sources": true, "of_a_later_release": 1});
    let question: Question = from_value(question).unwrap();
    for (row, expected) in [
        ("/shop", answer("acked", None)),
        ("/invalid", answer("nacked", Some("the path is wrong"))),
    ] {
        database.put("shop", row);
        replica.read().await;
        let mut found = to_value(replica.plane.publisher().answer(SITE, &question).await).unwrap();
        let age = &mut found["streams"][0]["age_ms"];
        assert!(age.as_u64() >= Some(1000), "{age}");
        *age = json!(0);
        assert_eq!(found, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_caller_reads_and_writes_the_pinned_json() {
    let (_, questions) = verdict(answer("pending", None)).await;
    let question = |reads_sources: bool| json!({"key": "shop", "reads_sources": reads_sources});
    assert_eq!(questions[..2], [question(true), question(false)]);
    for (reply, state) in [
        ("acked", Live),
        ("pending", Pending),
        ("withheld", Pending),
        ("blocked", Withheld),
        ("nacked", Nacked),
        ("of_a_later_release", Pending),
    ] {
        let mut answer = answer(reply, None);
        answer["of_a_later_release"] = json!(1);
        assert_eq!(verdict(answer).await.0.state, state, "{reply}");
    }
    assert_eq!(verdict(json!({})).await.0.state, Withheld);
    assert_eq!(
        to_value(verdict(answer("acked", None)).await.0).unwrap(),
        json!({
            "state": "live", "is_partly_applied": false, "is_conflict": false, "acked": ["a"], "nacked": [], "pending": [], "reason": null,
        })
    );
}
