//! The measured process: a `ControlPlane` with one node group.
//!
//! It answers `ready` with `ok` when the real clients have their endpoints. It answers `step FIRST END RATE START` after these
//! changes, with the longest time in microseconds that each real client needed for its ACK.

use std::io::stdin;
use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, sleep};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use portolan::cache::{LinearCache, LinearCacheWriter};
use portolan::core::node_hash::Constant;
use portolan::core::well_known::ENDPOINT;
use portolan::prelude::*;
use portolan::translator::IncrementalTranslator;
use portolan::types::envoy::config::endpoint::v3::ClusterLoadAssignment;
use portolan_load::{Sparse, assignment, resource_name};
use portolan_tests::TestError;
use tokio::runtime::Runtime;

use crate::real::{NODES, TARGET};
use crate::schedule::{Order, Step};

/// The time between two changes for the real clients, and the longest wait for their ACK.
const PROBE_INTERVAL: Duration = Duration::from_millis(200);
const PATIENCE: Duration = Duration::from_secs(30);

/// The revision of each assignment follows from these numbers.
#[derive(Clone, Copy, Debug, Default)]
struct Model {
    changes: usize,
    probes: usize,
}

#[derive(Debug)]
struct Services {
    order: Order,
    /// The endpoint of the ten further services of the real clients, which connect to it.
    backend: SocketAddr,
    has_endpoints: bool,
}

impl Services {
    fn len(&self) -> usize {
        self.order.len() + Sparse::NAMES
    }

    fn assignment(&self, model: &Model, index: usize) -> ClusterLoadAssignment {
        let Some(probe) = index.checked_sub(self.order.len()) else {
            return assignment(index, self.order.revision(index, model.changes));
        };
        let weight = 1 + model.probes.saturating_sub(probe).div_ceil(Sparse::NAMES) as u32;
        let zone = build::weighted_zone("a", [(self.backend, weight)]);
        build::zoned_assignment(resource_name(index), [zone])
    }
}

impl Translator<Model, u8> for Services {
    type Error = ResourceError;

    fn translate(
        &self,
        model: &Model,
        _: &u8,
        out: &mut SnapshotBuilder,
    ) -> Result<(), ResourceError> {
        for index in 0..self.len() {
            out.add(&build::eds_cluster(resource_name(index)))?;
            if self.has_endpoints {
                out.add(&self.assignment(model, index))?;
            }
        }
        let route = |index| build::prefix_route(format!("/{index}/"), resource_name(index));
        let host = build::virtual_host(TARGET, ["*"], (self.order.len()..self.len()).map(route));
        out.add(&build::api_listener(
            TARGET,
            &build::http_connection_manager(TARGET),
        ))?
        .add(&build::route_configuration(TARGET, [host]))?;
        Ok(())
    }
}

impl IncrementalTranslator<Model, u8> for Services {
    type Error = ResourceError;
    type Detail = usize;

    fn translate_details(
        &self,
        model: &Model,
        _: &u8,
        indexes: &[&usize],
        out: &mut SnapshotBuilder,
    ) -> Result<(), ResourceError> {
        for index in indexes {
            out.upsert(self.assignment(model, **index).to_resource())?;
        }
        Ok(())
    }
}

struct Plane {
    plane: ControlPlane<Model, u8>,
    services: Arc<Services>,
    linear: Option<LinearCacheWriter>,
    model: Mutex<Model>,
}

pub(crate) fn run(address: SocketAddr, resources: usize, is_linear: bool) -> Result<(), TestError> {
    let (runtime, backend) = (Runtime::new()?, TcpListener::bind("127.0.0.1:0")?);
    let _context = runtime.enter();
    let services = Arc::new(Services {
        order: Order::new(resources),
        backend: backend.local_addr()?,
        has_endpoints: !is_linear,
    });
    let mut builder = ControlPlane::builder(Constant::new(0), Arc::clone(&services))
        .with_incremental_translator(Arc::clone(&services))
        .with_publish_loop(move |publish_loop| publish_loop.with_max_details(resources));
    let (model, mut linear) = (Model::default(), None);
    if is_linear {
        let (writer, reader) = LinearCache::new(ENDPOINT).split();
        let all = (0..services.len()).map(|index| services.assignment(&model, index).to_resource());
        let _ = writer.replace_all(all)?;
        (builder, linear) = (builder.with_source([ENDPOINT], reader), Some(writer));
    }
    let plane = builder.start();
    plane.publisher().serve_group(&0);
    runtime.block_on(plane.publish(model))?;
    let incoming = Incoming::bind(address)?;
    println!("{}", incoming.local_addr()?);
    runtime.spawn(plane.serve(incoming).until(std::future::pending::<()>()));
    let model = Mutex::new(model);
    let plane = Plane {
        plane,
        services,
        linear,
        model,
    };
    for line in stdin().lines() {
        match line?.split(' ').collect::<Vec<_>>()[..] {
            ["ready"] => plane.acks_after(UNIX_EPOCH).map(|_| println!("ok"))?,
            ["step", first, end, rate, start] => {
                let [envoy, grpc] = plane.step(&Step {
                    changes: first.parse()?..end.parse()?,
                    rate: rate.parse()?,
                    start: UNIX_EPOCH + Duration::from_micros(start.parse()?),
                })?;
                println!("{} {}", envoy.as_micros(), grpc.as_micros());
            }
            _ => return Err("unknown command".into()),
        }
    }
    Ok(())
}

impl Plane {
    fn step(&self, step: &Step) -> Result<[Duration; 2], TestError> {
        thread::scope(|scope| {
            let changing = scope.spawn(|| self.change(step));
            let mut longest = [Duration::ZERO; 2];
            while !changing.is_finished() {
                sleep(PROBE_INTERVAL);
                let start = SystemTime::now();
                self.publish(|model| {
                    model.probes += 1;
                    vec![self.services.order.len() + (model.probes - 1) % Sparse::NAMES]
                })?;
                let times = self.acks_after(start)?;
                longest = [0, 1].map(|at| longest[at].max(times[at]));
            }
            changing.join().map_err(|_| "the publisher panicked")??;
            Ok(longest)
        })
    }

    /// Publishes the changes that are due, every ten milliseconds.
    fn change(&self, step: &Step) -> Result<(), TestError> {
        let mut rest = step.changes.clone().peekable();
        while rest.peek().is_some() {
            sleep(Duration::from_millis(10));
            let now = SystemTime::now();
            let due = std::iter::from_fn(|| rest.next_if(|change| step.due(*change) <= now));
            let indexes: Vec<_> = due
                .map(|change| self.services.order.index(change))
                .collect();
            self.publish(|model| {
                model.changes += indexes.len();
                indexes
            })?;
        }
        Ok(())
    }

    /// `edit` returns the changed assignments.
    fn publish(&self, edit: impl FnOnce(&mut Model) -> Vec<usize>) -> Result<(), TestError> {
        let mut model = self.model.lock().unwrap_or_else(PoisonError::into_inner);
        let indexes = edit(&mut model);
        if let Some(linear) = &self.linear {
            let resource = |index: &usize| self.services.assignment(&model, *index).to_resource();
            let mut resources = indexes.iter().map(resource);
            let _ =
                linear.batch(|batch| resources.try_for_each(|it| batch.upsert(it).map(drop)))?;
            return Ok(());
        }
        let shared = Arc::new(*model);
        for index in indexes {
            let change = Change::endpoints().with_detail(index);
            self.plane
                .publisher()
                .update_with(Arc::clone(&shared), change)?;
        }
        Ok(())
    }

    /// Waits until each real client has ACKed endpoints after `start`, and returns the times since then.
    fn acks_after(&self, start: SystemTime) -> Result<[Duration; 2], TestError> {
        let deadline = SystemTime::now() + PATIENCE;
        let time = |id| {
            let node = self.plane.xds().status().node(id)?;
            let acked = node.streams().last()?.of_type(&ENDPOINT)?.accepted()?.at();
            acked.duration_since(start).ok()
        };
        loop {
            match NODES.map(time) {
                [Some(envoy), Some(grpc)] => return Ok([envoy, grpc]),
                times if SystemTime::now() > deadline => {
                    return Err(format!("an ACK is missing: {NODES:?} needed {times:?}").into());
                }
                _ => sleep(Duration::from_millis(10)),
            }
        }
    }
}
