mod readiness;
mod registration;
mod report;

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use futures_util::future::join_all;
use portolan_admin::Admin;
use portolan_core::GroupKey;
use portolan_core::internal::LogLimit;
use portolan_replicas::{Balancer, Replica};
use portolan_server::XdsServer;
use portolan_translator::{Follower, Publisher};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use self::readiness::Readiness;
use self::registration::Registration;
use self::report::Report;
use crate::pages::Pages;
use crate::{Etcd, EtcdSource};

/// Makes a control plane one of several replicas.
///
/// Each replica registers in etcd, with a lease of 10 s. Every second it reads the load and the lag of the others
/// directly, so that this also works without etcd. There is no leader.
///
/// - A replica accepts clients after it has published its first model. While another replica is ready, it waits 5 s
///   longer, so that the clients of its previous process fail over to a replica that knows their versions.
/// - A [`Balancer`] moves clients to the other replicas.
/// - If a replica loses its source and another replica does not, it hands over all clients. It accepts none until it
///   has caught up, because they would receive older resources.
/// - If all replicas lose their source, they continue to serve their last model.
///
/// ```no_run
/// use portolan_etcd::{Etcd, Membership};
/// use portolan_replicas::{Balancer, Replica};
/// use portolan_server::transport::{Incoming, shutdown_signal};
/// use tokio::net::TcpListener;
///
/// # use portolan_translator::{BoxError, Follower, Publisher};
/// # async fn serve(etcd: Etcd, xds: portolan_server::XdsServer, publisher: Publisher<(), String>, source: Follower)
/// #     -> Result<(), BoxError> {
/// let incoming = Incoming::bind("[::]:18000")?;
/// let balancer = Balancer::new(&xds, incoming.connections());
/// let reports = TcpListener::bind("[::]:18002").await?;
/// let membership = Membership::new(&etcd, "/replicas/", &Replica::new("xds-0.xds", 18000), reports)?;
/// xds.serve(incoming)
///     .with_routes(xds.routes().add_service(xds.health()))
///     .until(membership.run(&xds, &publisher, &source, balancer, shutdown_signal()))
///     .await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
#[must_use = "the replica registers with `run`"]
pub struct Membership {
    etcd: Etcd,
    prefix: String,
    own: Registration,
    reports: TcpListener,
    max_lag: Duration,
    registered: watch::Sender<Vec<Registration>>,
    pages: Pages,
}

impl Membership {
    /// Configures this replica. All replicas use the same `prefix`, and no other keys have it.
    ///
    /// The other replicas connect to the host of `replica` on the port of `reports`. This port only sends readiness, lag
    /// and the number of streams, without TLS. It should remain the same after a restart.
    ///
    /// # Errors
    /// Returns the error of the operating system if the listener has no address.
    pub fn new(
        etcd: &Etcd,
        prefix: impl Into<String>,
        replica: &Replica,
        reports: TcpListener,
    ) -> io::Result<Self> {
        Ok(Self {
            etcd: etcd.clone(),
            prefix: prefix.into(),
            own: Registration::new(replica, reports.local_addr()?.port()),
            reports,
            max_lag: Duration::from_secs(5),
            registered: watch::Sender::default(),
            pages: Pages::default(),
        })
    }

    /// Sets by how much the lag of an unavailable source can exceed that of another replica. The hand-over starts about
    /// 3 s later. Default: 5 s.
    pub fn with_max_lag(mut self, max_lag: Duration) -> Self {
        self.max_lag = max_lag;
        self
    }

    /// Adds the nodes of the other replicas to a fleet page. They reach this page at `url`, such as
    /// `http://xds-0.xds:18001`. Replicas on different machines need the same [token](Admin::with_token). For TLS between the pages,
    /// use [`Admin::with_replicas`] instead.
    pub fn share_admin(&mut self, admin: Admin, url: impl Into<String>) -> Admin {
        self.own.admin_url = Some(url.into());
        let admins = self.pages.listed.subscribe();
        admin
            .with_replica(self.own.name())
            .with_replicas(move || admins.borrow().clone())
    }

    /// Takes part until `signal` completes. Controls the [readiness](XdsServer::set_ready) of the server from this call on.
    /// `source` follows the model for `publisher`, and does not need to be in etcd.
    pub fn run<M, G: GroupKey>(
        self,
        xds: &XdsServer,
        publisher: &Publisher<M, G>,
        source: &Follower,
        balancer: Balancer,
        signal: impl Future,
    ) -> impl Future<Output = ()> {
        xds.set_ready(false);
        Box::pin(async move {
            let registrations = EtcdSource::new(&self.etcd, &self.prefix, Registration::read_all);
            let registered = self.registered.clone();
            let pages = self.pages.registered.clone();
            let replicas = Follower::spawn("replicas", registrations, move |all| {
                pages.send_replace(all.iter().filter_map(Registration::page).collect());
                registered.send_replace(all);
            });
            let ready = watch::Sender::new(false);
            let balance = async {
                // The model can have another source, so an outage of etcd must not prevent the start.
                let _ = timeout(Duration::from_secs(2), replicas.loaded()).await;
                self.balance(xds, publisher, source, balancer, &ready).await
            };
            let report = || Report {
                ready: *ready.borrow(),
                lag: source.status().lag(),
                streams: xds.streams(),
            };
            tokio::select! {
                _ = signal => {}
                never = self.pages.follow() => match never {},
                never = self.own.maintain(&self.etcd, &self.prefix) => match never {},
                never = Report::serve(&self.reports, report) => match never {},
                never = balance => match never {},
            }
        })
    }

    async fn balance<M, G: GroupKey>(
        &self,
        xds: &XdsServer,
        publisher: &Publisher<M, G>,
        source: &Follower,
        mut balancer: Balancer,
        ready: &watch::Sender<bool>,
    ) -> Infallible {
        let mut readiness = Readiness::new(self.max_lag);
        source.loaded().await;
        loop {
            let others = self.ready_others().await;
            let least_lag = others.iter().map(|(_, report)| report.lag).min();
            let status = source.status();
            let was_ready = *ready.borrow();
            // Until the flush, the cache can have older resources than a client from another replica.
            let is_ready = readiness.step(status.state(), status.lag(), least_lag)
                && (was_ready || publisher.flush().await.is_ok());
            if is_ready != was_ready {
                ready.send_replace(is_ready);
                xds.set_ready(is_ready);
                match is_ready {
                    true => tracing::info!("replica accepts clients"),
                    false => tracing::warn!(
                        source = LogLimit::cut(status),
                        "replica hands over its clients"
                    ),
                }
            }
            let load = |(replica, report): (Replica, Report)| (replica, report.streams);
            let others: Vec<_> = others.into_iter().map(load).collect();
            match is_ready {
                true => balancer.balance(&self.own.replica(), &others),
                false => balancer.hand_over(),
            }
            sleep(Duration::from_secs(1)).await;
        }
    }

    async fn ready_others(&self) -> Vec<(Replica, Report)> {
        let mut others = self.registered.borrow().clone();
        others.retain(|other| other.name() != self.own.name());
        let reports = join_all(others.iter().map(Report::read)).await;
        let replicas = others.iter().map(Registration::replica).zip(reports);
        replicas
            .filter_map(|(replica, report)| Some((replica, report.filter(|report| report.ready)?)))
            .collect()
    }
}
