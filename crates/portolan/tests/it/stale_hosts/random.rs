//! Random batches of edits of hosts, shared rules and mistakes, judged by the requests that the snapshots admit.

use portolan::prelude::*;
use portolan::tracked::Tables;
use portolan::translator::Change;
use proptest::collection::{btree_set, vec};
use proptest::option::weighted;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use super::gateway::{
    Clients, Gateway, MISTAKES, Mistake, SHARED, SITES, domains_of, edit_shared, edit_site, status,
};

/// Groups with one host, two hosts, and all of them.
const GROUPS: [&str; 3] = ["1", "2", "4"];
const DOMAINS: [&str; 4] = ["a.test", "b.test", "c.test", "*"];
const SERVER_NAMES: [&str; 3] = ["a.test", "b.test", "*"];
const CLIENTS: [&str; 2] = ["bob", "eve"];

#[derive(Clone, Debug)]
enum Step {
    Blocks(&'static str, Clients),
    Mistake(&'static str, Option<Mistake>),
    DeleteHost(&'static str),
    /// `None` deletes the chain.
    Chain(&'static str, Option<Clients>),
    /// Replaces all chains by one.
    MergeChains(Clients),
    /// Moves the rules of all chains into the hosts.
    RulesIntoHosts,
    RulesInHosts(Clients),
    StatPrefix(u8),
    NewGroup,
}

fn step() -> impl Strategy<Value = Step> {
    let clients = || btree_set(select(&CLIENTS[..]), 0..=2);
    let domain = || select(&DOMAINS[..]);
    let chain = (select(&SERVER_NAMES[..]), weighted(0.6, clients()));
    let mistake = (domain(), weighted(0.6, select(&MISTAKES[..])));
    prop_oneof![
        3 => (domain(), clients()).prop_map(|(domain, clients)| Step::Blocks(domain, clients)),
        6 => mistake.prop_map(|(domain, mistake)| Step::Mistake(domain, mistake)),
        1 => domain().prop_map(Step::DeleteHost),
        4 => chain.prop_map(|(name, clients)| Step::Chain(name, clients)),
        1 => clients().prop_map(Step::MergeChains),
        2 => Just(Step::RulesIntoHosts),
        1 => clients().prop_map(Step::RulesInHosts),
        2 => any::<u8>().prop_map(Step::StatPrefix),
        1 => Just(Step::NewGroup),
    ]
}

fn apply(step: &Step, model: &mut Tables) {
    match step.clone() {
        Step::Blocks(domain, clients) => edit_site(model, domain, |site| site.blocked = clients),
        Step::Mistake(domain, mistake) => edit_site(model, domain, |site| site.mistake = mistake),
        Step::DeleteHost(domain) => model.remove(SITES, domain),
        Step::Chain(name, Some(clients)) => {
            edit_shared(model, |shared| _ = shared.chains.insert(name, clients))
        }
        Step::Chain(name, None) => edit_shared(model, |shared| {
            if shared.chains.len() > 1 {
                shared.chains.remove(name);
            }
        }),
        Step::MergeChains(clients) => {
            edit_shared(model, |shared| shared.chains = [("*", clients)].into())
        }
        Step::RulesIntoHosts => edit_shared(model, |shared| {
            for clients in shared.chains.values_mut() {
                shared.in_hosts.append(clients);
            }
        }),
        Step::RulesInHosts(clients) => edit_shared(model, |shared| shared.in_hosts = clients),
        Step::StatPrefix(number) => edit_shared(model, |shared| shared.stat_prefix = number),
        Step::NewGroup => {}
    }
}

fn mistake_of(model: &Tables, domain: &str) -> Option<Mistake> {
    model.get(SITES, domain)?.mistake
}

/// The newest model for a batch. The last good rule of a denied host was never published, so no rule fails after a denial.
fn after(before: &Tables, steps: &[Step]) -> Tables {
    let mut model = before.clone();
    for step in steps {
        apply(step, &mut model);
    }
    for domain in DOMAINS {
        if mistake_of(before, domain) == Some(Mistake::Denied)
            && mistake_of(&model, domain) == Some(Mistake::RuleFails)
        {
            edit_site(&mut model, domain, |site| {
                site.mistake = Some(Mistake::Fails)
            });
        }
    }
    model
}

/// The host that the model selects for a request.
fn host_of<'a>(model: &'a Tables, group: &str, domain: &str) -> Option<&'a str> {
    let hosts = domains_of(group, model.entries(SITES, "").map(|(domain, _)| domain));
    let find = |wanted: &str| hosts.iter().copied().find(|host| *host == wanted);
    find(domain).or_else(|| find("*"))
}

/// Whether the model would admit a request if it had no mistakes.
fn model_admits(
    model: &Tables,
    group: &str,
    server_name: &str,
    domain: &str,
    client: &str,
) -> bool {
    let shared = model.get(SHARED, "").unwrap();
    let chain = shared
        .chains
        .get(server_name)
        .or_else(|| shared.chains.get("*"));
    let site = host_of(model, group, domain).and_then(|host| model.get(SITES, host));
    let (Some(chain), Some(site)) = (chain, site) else {
        return false;
    };
    ![chain, &shared.in_hosts, &site.blocked]
        .iter()
        .any(|blocked| blocked.contains(client))
}

/// A client whose server name has no chain tries the other names.
fn was_admitted(published: &Snapshot, server_name: &str, domain: &str, client: &str) -> bool {
    match status(published, server_name, domain, client) {
        Some(status) => status == 200,
        None => SERVER_NAMES
            .iter()
            .any(|name| status(published, name, domain, client) == Some(200)),
    }
}

/// Compares the requests of a group before and after a batch.
fn judge(group: &str, published: &Snapshot, next: &Snapshot, model: &Tables, steps: &[Step]) {
    let is_new_group = !GROUPS.contains(&group);
    let is_harmless = steps
        .iter()
        .all(|step| matches!(step, Step::StatPrefix(_) | Step::Blocks(..)));
    for domain in DOMAINS {
        let host = host_of(model, group, domain);
        if is_new_group && host != Some(domain) {
            // A new group does not know the deleted hosts.
            continue;
        }
        let is_stale = host.is_some_and(|host| mistake_of(model, host).is_some());
        for server_name in SERVER_NAMES {
            for client in CLIENTS {
                let request = format!("group {group}: {client} for {domain} by {server_name}");
                let status_in = |snapshot| status(snapshot, server_name, domain, client);
                let is_admitted = status_in(next) == Some(200);
                let is_intended = model_admits(model, group, server_name, domain, client);
                if !is_stale {
                    assert_eq!(is_admitted, is_intended, "{request} is delayed");
                } else if is_admitted && !is_intended {
                    assert!(
                        was_admitted(published, server_name, domain, client),
                        "{request} is let in"
                    );
                    let shared = &model.get(SHARED, "").unwrap().chains;
                    let chain = shared.get(server_name).or_else(|| shared.get("*")).unwrap();
                    assert!(!chain.contains(client), "{request} misses a shared rule");
                }
                if is_stale && is_harmless && host == Some(domain) && !is_new_group {
                    assert_eq!(status_in(next), status_in(published), "{request} is closed");
                }
            }
        }
    }
}

async fn run(batches: Vec<Vec<Step>>) {
    let gateway = Gateway::start(&GROUPS).await;
    let publisher = gateway.0.publisher();
    for (number, steps) in batches.iter().enumerate() {
        let before = gateway.model();
        let model = after(&before, steps);
        let published = GROUPS.map(|group| gateway.snapshot(group));
        publisher
            .queue_edit(Change::config(), |old| *old = model.clone())
            .unwrap();
        let new_group = steps.iter().any(|step| matches!(step, Step::NewGroup));
        let new_group = new_group.then(|| format!("4 {number}"));
        if let Some(group) = &new_group {
            publisher.serve_group(group);
        }
        for (group, _) in publisher.flush().await.unwrap().failed() {
            let hosts = domains_of(group, model.entries(SITES, "").map(|(domain, _)| domain));
            assert!(
                hosts.iter().all(|host| mistake_of(&model, host).is_some()),
                "{group} is denied"
            );
            publisher.confirm_deletion(group).await.unwrap();
        }
        for (group, published) in GROUPS.iter().zip(&published) {
            judge(group, published, &gateway.snapshot(group), &model, steps);
        }
        if let Some(group) = &new_group {
            judge(
                group,
                &published[2],
                &gateway.snapshot(group),
                &model,
                steps,
            );
        }
    }
}

fn config() -> ProptestConfig {
    let default = ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    if std::env::var_os("PROPTEST_CASES").is_some() {
        return default;
    }
    ProptestConfig {
        cases: portolan_cases::count(256),
        rng_seed: RngSeed::Fixed(7),
        ..default
    }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn no_mistake_admits_a_refused_client_or_delays_the_rules_of_others(batches in vec(vec(step(), 1..4), 1..12)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        runtime.unwrap().block_on(run(batches));
    }
}
