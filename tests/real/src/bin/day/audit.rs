//! Compares the statements of the control plane with the nodes.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use portolan_tests::{TestError, ensure};
use serde_json::Value;
use tokio::time::sleep;

use crate::findings::Kind;
use crate::gateway::{GROUP, Gateway, Setting};
use crate::ledger::{Ledger, Probe};
use crate::proxies::{NODES, Proxy, items};
use crate::tenant::{Facet, Mistake};
use crate::world::{World, documents};

/// A statement and the probes are not simultaneous, so only a contradiction that lasts for this time is a finding.
pub(crate) const PATIENCE: Duration = Duration::from_secs(3);
pub(crate) const POLL: Duration = Duration::from_millis(400);

/// A kind, the tenant if there is one, and the details.
type Contradiction = (Kind, Option<usize>, String);

impl World {
    /// Checks the status of these tenants, which are reserved and so do not change, and the status of the fleet.
    pub(crate) async fn audit(&self, tenants: &[usize]) -> Result<(), TestError> {
        let mut lasting = self.contradictions(tenants).await?;
        let kinds: BTreeSet<_> = lasting.iter().map(|(kind, ..)| *kind).collect();
        self.event(&format!("an audit, with the doubts {kinds:?}"));
        let deadline = Instant::now() + PATIENCE * self.args.slack;
        let mut is_last = false;
        while !lasting.is_empty() && !is_last {
            sleep(POLL).await;
            is_last = Instant::now() > deadline;
            let tenants: BTreeSet<_> = lasting.iter().filter_map(|(_, id, _)| *id).collect();
            let mut found = self.contradictions(&Vec::from_iter(tenants)).await?;
            found.retain(|new| lasting.iter().any(|old| (old.0, old.1) == (new.0, new.1)));
            lasting = found;
        }
        let ledger = &mut *self.ledger();
        for (kind, id, text) in lasting {
            ledger
                .findings
                .add(kind, id.map_or("", |id| &ledger.tenants[id].name), &text);
        }
        Ok(())
    }

    async fn contradictions(&self, tenants: &[usize]) -> Result<Vec<Contradiction>, TestError> {
        let gateway = self.gateway.read().await;
        // A rollout is not among the problems. It can end between the two requests, but not begin.
        let is_rolling_out =
            !gateway.admin(&format!("steering/{GROUP}")).await?["rollout"].is_null();
        let mut fleet = gateway.admin("fleet?fresh").await?;
        let named = |&id: &usize| (id, self.ledger().tenants[id].name.clone());
        let mut statuses = gateway
            .statuses(tenants.iter().map(named).collect())
            .await?;
        drop(gateway);
        self.falsify(&mut fleet, &mut statuses);
        let look = async |node| {
            for &id in tenants {
                self.probe(node, id, Probe::Root).await;
                self.probe(node, id, Probe::Handshake).await;
            }
        };
        let boxed = |node| Box::pin(look(node));
        tokio::join!(boxed(0), boxed(1), boxed(2), boxed(3));
        let mut found = Vec::new();
        for (id, status) in statuses {
            let ledger = self.ledger();
            let of_tenant = of_status(&ledger, id, &status).into_iter();
            let of_fleet = of_fleet(&ledger, id, &fleet).filter(|_| !is_rolling_out);
            found.extend(
                of_tenant
                    .chain(of_fleet)
                    .map(|(kind, text)| (kind, Some(id), text)),
            );
        }
        for node in 0..NODES {
            let text = self.of_node(node, &fleet).await?;
            found.extend(text.map(|text| (Kind::FalseFleet, None, text)));
        }
        Ok(found)
    }

    /// Compares the state of a node with its counters.
    async fn of_node(&self, node: usize, fleet: &Value) -> Result<Option<String>, TestError> {
        let (state, proxy) = (state(fleet, node), self.proxies[node].lock().await);
        let has_mistake = self.ledger().tenants.iter().any(|it| it.mistake.is_some());
        let is_true = match state {
            "nacking" => has_mistake && proxy.count("update_rejected").await? > 0,
            "latest" | "behind" => true,
            _ => proxy.count("control_plane.connected_state").await? == 0,
        };
        Ok((!is_true).then(|| format!("node {node} is not {state:?}: {}", fleet["nodes"])))
    }

    /// Each node must have the resources that a new Envoy gets from a new control plane for the final model.
    pub(crate) async fn compare_with_fresh(&self, within: Duration) -> Result<(), TestError> {
        self.event("the day ends");
        let deadline = Instant::now() + within;
        let model = documents(&self.ledger());
        let tenants = model.len();
        let gateway = Gateway::start(&self.args.gateway, Setting::Defaults, model).await?;
        let fresh = Proxy::start(&self.args.envoy, 0, gateway.xds).await?;
        let expected = fresh.resources().await?;
        ensure(
            expected.len() > 2 * tenants,
            "the dump of the fresh Envoy lacks resources",
        )?;
        drop((fresh, gateway));
        for (node, proxy) in self.proxies.iter().enumerate() {
            loop {
                let is_last = Instant::now() > deadline;
                let actual = proxy.lock().await.resources().await?;
                let names = actual.keys().chain(expected.keys());
                let different: BTreeSet<_> = names
                    .filter(|name| actual.get(*name) != expected.get(*name))
                    .collect();
                if different.is_empty() {
                    break;
                }
                if is_last {
                    let text = format!("node {node} differs in {different:?}");
                    self.ledger().findings.add(Kind::Diverged, "", &text);
                    break;
                }
                sleep(3 * POLL).await;
            }
        }
        Ok(())
    }
}

/// Whether the last probes of a node have shown the newest version.
fn has(ledger: &Ledger, node: usize, id: usize, facet: Facet) -> bool {
    let seen = ledger.seen(node, id, facet);
    seen.is_some_and(|version| ledger.tenants[id].replaced(facet, version).is_none())
}

/// The contradictions in the status of a tenant.
fn of_status(ledger: &Ledger, id: usize, status: &Value) -> Vec<(Kind, String)> {
    let tenant = &ledger.tenants[id];
    // A tenant whose health check hangs can have its routes without a response that shows them.
    let hangs = tenant.mistake == Some(Mistake::HangingHealthCheck);
    let Some(routes) = tenant.current().filter(|_| !hangs) else {
        return Vec::new();
    };
    let mut found = Vec::new();
    let count = |facet| {
        (0..NODES)
            .filter(|node| has(ledger, *node, id, facet))
            .count()
    };
    // A node need not subscribe to an object to count as ACKed, and probes only show the objects that the routes use.
    let is_served = count(Facet::Routes) == NODES;
    for (facet, object, is_visible) in [
        (
            Facet::Routes,
            &status["hosts"]["www"],
            tenant.mistake != Some(Mistake::WrongKey),
        ),
        (
            Facet::Pod,
            &status["endpoints"][format!("web{}", routes.backend)],
            is_served,
        ),
        (
            Facet::Certificate,
            &status["certificates"]["www"],
            tenant.tls && (is_served || tenant.mistake == Some(Mistake::WrongKey)),
        ),
    ] {
        let (acked, nodes) = (object["acked"].as_u64().unwrap_or(0) as usize, count(facet));
        let text = format!(
            "{nodes} nodes have the newest {facet:?}, whose status is {}",
            object["text"]
        );
        if is_visible && acked > nodes {
            found.push((Kind::FalseAck, text));
        } else if is_visible
            && nodes == NODES
            && acked < nodes
            && tenant.mistake.is_none()
            && !ledger.held
        {
            found.push((Kind::MissingAck, text));
        }
    }

    let kinds = status
        .as_object()
        .into_iter()
        .flat_map(|kinds| kinds.values());
    let mut objects = kinds
        .filter_map(Value::as_object)
        .flat_map(|objects| objects.values());
    let is_faulty = |object: &Value| object["failed"] == true || object["nacked"] != 0;
    if tenant.mistake.is_some() {
        if !objects.any(|object| is_faulty(object) || object["withheld"] == true) {
            found.push((Kind::Unreported, format!("the status is {status}")));
        }
    } else if !ledger.held {
        let mut others = ledger
            .tenants
            .iter()
            .filter(|other| other.name != tenant.name);
        let (text, faulty) = (status.to_string(), objects.find(|object| is_faulty(object)));
        if faulty.is_some() || others.any(|other| text.contains(&other.name)) {
            found.push((
                Kind::Blamed,
                format!("the status is {}", faulty.unwrap_or(status)),
            ));
        }
    }
    found
}

/// Without a problem, a node that is `latest` has the model.
fn of_fleet(ledger: &Ledger, id: usize, fleet: &Value) -> Option<(Kind, String)> {
    let tenant = &ledger.tenants[id];
    let hangs = tenant.mistake == Some(Mistake::HangingHealthCheck);
    if hangs
        || items(&fleet["problems"])
            .any(|problem| problem["warning"] != true || tenant.mistake.is_some())
    {
        return None;
    }
    let has_certificate = tenant.tls && tenant.current().is_some();
    let has_model = |node| {
        tenant.mistake.is_none()
            && has(ledger, node, id, Facet::Routes)
            && (!has_certificate || has(ledger, node, id, Facet::Certificate))
    };
    let node = (0..NODES).find(|node| state(fleet, *node) == "latest" && !has_model(*node))?;
    Some((
        Kind::FalseFleet,
        format!("node {node} lacks the model, but is latest, and the fleet has no problem"),
    ))
}

fn state(fleet: &Value, node: usize) -> &str {
    let id = node.to_string();
    let listed = items(&fleet["nodes"]).find(|listed| listed["id"] == *id);
    listed
        .and_then(|listed| listed["state"].as_str())
        .unwrap_or("missing")
}
