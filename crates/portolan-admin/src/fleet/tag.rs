//! The `ETag` of the fleet.
//!
//! It also covers the groups and their steering, which can change without a change of any node. One waiting request therefore shows a
//! client when to read any route again. State that the tag misses stays stale on an open page, and a value that changes with each reading
//! ends each wait.

use std::hash::{DefaultHasher, Hash, Hasher};

use http::HeaderValue;

use super::Fleet;
use crate::diagnoses::Diagnosis;
use crate::replica::Scope;

pub(super) fn of(body: &[u8], fleet: &Fleet, scope: Scope, diagnoses: &[Diagnosis]) -> HeaderValue {
    let mut hasher = DefaultHasher::new();
    // The first field of the body is the time of the reading, which must not change the tag.
    let after_time = body.splitn(2, |byte| *byte == b',').nth(1);
    after_time.hash(&mut hasher);
    // Another replica reads only the body.
    if scope == Scope::Fleet {
        hash_other_routes(fleet, diagnoses, &mut hasher);
    }
    let tag = format!("W/\"{:016x}\"", hasher.finish());
    HeaderValue::try_from(tag).expect("a tag has only hexadecimal digits")
}

fn hash_other_routes(fleet: &Fleet, diagnoses: &[Diagnosis], hasher: &mut DefaultHasher) {
    // The next process can have other settings, and numbers its snapshots anew.
    fleet.started.hash(hasher);
    // The body names only the first groups and reasons of a problem.
    for diagnosis in diagnoses {
        (diagnosis.cause, &diagnosis.group, &diagnosis.reason).hash(hasher);
    }
    if let Some(groups) = &fleet.origins.groups {
        for (name, snapshot) in groups.snapshots() {
            (name, snapshot.id()).hash(hasher);
        }
    }
    if let Some(steering) = &fleet.origins.steering {
        crate::steering::hash_state(steering, hasher);
    }
}
