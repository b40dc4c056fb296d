//! The services behind the gateway, and the edits that the benchmark makes to them.

use std::num::NonZeroUsize;

use portolan::prelude::BoxError;

#[derive(Clone)]
pub(crate) struct Model {
    pub(crate) services: Vec<Service>,
}

impl Model {
    pub(crate) fn new(services: NonZeroUsize) -> Self {
        let services =
            (0..services.get()).map(|index| Service::new(index, index.is_multiple_of(5), 0));
        Self {
            services: services.collect(),
        }
    }

    pub(crate) fn edit(&mut self, kind: &str, number: usize) -> Result<(), BoxError> {
        let count = self.services.len();
        // Edits stay within the first 200 services, so that larger models receive the same edits.
        let edited = number * 35 % 200 % count;
        match kind {
            "first" | "no-op" => {}
            "endpoint" => self.services[edited].endpoint_edit = number,
            "route" => self.services[edited].route_edit = number,
            "service" | "tls-service" => {
                let has_certificate = kind == "tls-service";
                self.services
                    .push(Service::new(count, has_certificate, number));
            }
            _ => return Err(format!("unknown edit: {kind}").into()),
        }
        Ok(())
    }
}

/// A service and the numbers of its latest edits. The numbers appear in the resources, where the proxies find them.
#[derive(Clone)]
pub(crate) struct Service {
    pub(crate) name: String,
    pub(crate) has_certificate: bool,
    /// Differs between all services. Only the varying patches use it.
    pub(crate) idle_seconds: usize,
    pub(crate) endpoint_edit: usize,
    pub(crate) route_edit: usize,
}

impl Service {
    fn new(index: usize, has_certificate: bool, edit: usize) -> Self {
        Self {
            name: format!("svc-{index:05}"),
            has_certificate,
            idle_seconds: 300 + index,
            endpoint_edit: edit,
            route_edit: edit,
        }
    }
}
