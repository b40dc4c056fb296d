//! The effect of each line in the table "From task to patch". The cases take their texts from that table.

mod access;
mod clusters;
mod filters;
mod listeners;
mod proxy;
mod table;
mod tcp;
mod udp;

use std::path::Path;

use portolan_tests::Runner;

#[rustfmt::skip]
pub(crate) fn add(runner: &mut Runner, envoy: &'static Path) {
    runner.add_blocking("patches: each line of the table has a case", table::is_covered);
    runner.add("patches: connecting, panic and a missing backend", async || Box::pin(clusters::failures(envoy)).await);
    runner.add("patches: slow start", async || Box::pin(clusters::slow_start(envoy)).await);
    runner.add("patches: health checks", async || Box::pin(clusters::health(envoy)).await);
    runner.add("patches: timeouts and limits", async || Box::pin(listeners::limits(envoy)).await);
    runner.add("patches: error pages, host ports and TLS", async || Box::pin(listeners::responses(envoy)).await);
    runner.add("patches: HTTP filters", async || Box::pin(filters::run(envoy)).await);
    runner.add("patches: permitted client certificates", async || Box::pin(access::client_names(envoy)).await);
    runner.add("patches: a filter for one route, and a generic secret", async || Box::pin(access::filters(envoy)).await);
    runner.add("patches: forwarded addresses in access rules", async || Box::pin(access::forwarded_addresses(envoy)).await);
    runner.add("patches: HTTP/3", async || Box::pin(udp::http3(envoy)).await);
    runner.add("patches: large datagrams", async || Box::pin(udp::large_datagrams(envoy)).await);
    runner.add("patches: TCP proxies", async || Box::pin(tcp::proxies(envoy)).await);
    runner.add("patches: other kinds of extensions", async || Box::pin(tcp::extensions(envoy)).await);
}
