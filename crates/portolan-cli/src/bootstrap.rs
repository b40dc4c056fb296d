//! `portolan bootstrap`: prints the configuration with which a client finds the control plane.

use std::error::Error;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use portolan::resources::build::{self, all_setters::*};
use portolan::types::envoy::config::cluster::v3::Cluster;
use portolan::types::envoy::config::cluster::v3::cluster::TransportSocketMatch;
use portolan::types::envoy::config::core::v3::Node;
use portolan::types::envoy::extensions::transport_sockets::tls::v3::UpstreamTlsContext;
use portolan::types::prost_types::Struct;
use portolan_files::{GrpcBootstrap, GrpcServer, SubscriptionFiles, to_yaml};
use portolan_replicas::{Replica, bootstrap_cluster, rank};

use crate::export::file_format;
use crate::print::{complain, say};
use crate::proxies::SERVER;
use crate::secret_files::SecretFiles;
use crate::static_config::StaticConfig;

const DEFAULT_HOST: &str = "127.0.0.1";
/// Envoy does not start without a cluster for its node.
const DEFAULT_CLUSTER: &str = "default";
/// Envoy's default list, and the algorithm for a server with a P-521 key, which that list lacks.
const SIGNATURE_ALGORITHMS: [&str; 10] = [
    "ecdsa_secp256r1_sha256",
    "rsa_pss_rsae_sha256",
    "rsa_pkcs1_sha256",
    "ecdsa_secp384r1_sha384",
    "rsa_pss_rsae_sha384",
    "rsa_pkcs1_sha384",
    "ecdsa_secp521r1_sha512",
    "rsa_pss_rsae_sha512",
    "rsa_pkcs1_sha512",
    "rsa_pkcs1_sha1",
];

/// Prints a bootstrap: for Envoy as YAML, with --grpc for a gRPC client as JSON.
///
/// Start Envoy with `envoy -c FILE`. gRPC clients read the file that GRPC_XDS_BOOTSTRAP names.
#[derive(Debug, clap::Args)]
pub(crate) struct BootstrapArgs {
    /// The host name or address of the control plane [default: 127.0.0.1].
    #[arg(long, value_name = "HOST", value_parser = host)]
    host: Option<String>,
    /// The port of the control plane.
    #[arg(long, default_value_t = 18000)]
    port: u16,
    /// A replica of the control plane; repeat it for each one. The client prefers the replica that owns its --cluster.
    /// Envoy fails over to the others. A gRPC client does so only while it lacks a resource, as at its start: to keep it updated,
    /// use --host with a load balancer in front of all replicas.
    /// With --ca, each replica needs a certificate for its own host. If you add --host, Envoy
    /// expects that name in all certificates instead, and sends it as the authority.
    #[arg(long, value_name = "HOST:PORT[=WEIGHT]", value_parser = replica, conflicts_with = "port")]
    replica: Vec<Replica>,
    /// The id of the client, unique in the fleet.
    #[arg(long)]
    id: String,
    /// The group of clients that it belongs to. `portolan serve` has a folder for each. Envoy needs one, and gets
    /// "default" if you name none.
    #[arg(long, default_value = "", hide_default_value = true)]
    cluster: String,
    /// A text in the metadata of the node, for example canary=true for `portolan serve --rollout`. Repeat it for each key.
    #[arg(long, value_name = "KEY=VALUE", value_parser = label)]
    metadata: Vec<(String, String)>,
    /// Report Envoy's load to the control plane, for `portolan serve --check-error-rates`.
    #[arg(long, conflicts_with_all = ["grpc", "files"])]
    load_reports: bool,
    /// Use TLS, and trust the certificate authorities in this PEM file on the client.
    #[arg(long, value_name = "FILE")]
    ca: Option<String>,
    /// The client's certificate.
    #[arg(long, value_name = "FILE", requires_all = ["ca", "key"])]
    cert: Option<String>,
    /// The private key of the client's certificate.
    #[arg(long, value_name = "FILE", requires = "cert")]
    key: Option<String>,
    /// Let Envoy follow renewals of --ca, --cert and --key, which it otherwise reads only at its start. It then needs
    /// xds_authority.yaml in this directory, and with --cert also xds_certificate.yaml. The command writes these files, which have
    /// only paths.
    #[arg(long, value_name = "DIR", value_parser = NonEmptyStringValueParser::new(), requires = "ca", conflicts_with_all = ["grpc", "files"])]
    follow_renewals: Option<String>,
    /// Write the files of --follow-renewals into this directory instead, because Envoy runs on another machine.
    #[arg(long, value_name = "DIR", requires = "follow_renewals", conflicts_with_all = ["grpc", "files"])]
    write_to: Option<PathBuf>,
    /// For a gRPC client instead of Envoy.
    #[arg(long, conflicts_with_all = ["admin", "sotw"])]
    grpc: bool,
    /// Let the gRPC client drop a resource that you delete, although GRPC_EXPERIMENTAL_XDS_DATA_ERROR_HANDLING is true. It then
    /// also drops a resource whose update it NACKs, so one invalid update fails its calls.
    #[arg(long, requires = "grpc")]
    fail_on_data_errors: bool,
    /// Serve Envoy's admin interface on this address. It has no authentication.
    #[arg(long, value_name = "ADDRESS")]
    admin: Option<SocketAddr>,
    /// Use the SotW variant of the protocol instead of delta.
    #[arg(long)]
    sotw: bool,
    /// How long a new Envoy waits for its clusters, and then for its listeners, before it reports ready without them. With 0s, it
    /// waits until the control plane responds, and so do static listeners that you add. Envoy's own default is 15s.
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = humantime::parse_duration, conflicts_with_all = ["grpc", "files"])]
    initial_fetch_timeout: Duration,
    /// Keep what cannot be served of this static configuration: its other sections, its secrets, and the clusters that Envoy
    /// needs at its start. Its node supplies the default of --cluster.
    #[arg(long, value_name = "FILE", value_parser = StaticConfig::read, conflicts_with = "grpc")]
    from: Option<StaticConfig>,
    /// For an Envoy that follows the files of `portolan export` in this directory, instead of a control plane.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["host", "port", "replica", "ca", "grpc", "sotw"])]
    files: Option<PathBuf>,
    /// The files were written with --binary.
    #[arg(long, requires = "files")]
    binary: bool,
}

impl BootstrapArgs {
    /// The paths of the client's certificate and of its key.
    fn certificate(&self) -> Option<(&str, &str)> {
        self.cert.as_deref().zip(self.key.as_deref())
    }

    fn secret_files(&self) -> Option<SecretFiles<'_>> {
        Some(SecretFiles {
            directory: self.follow_renewals.as_deref()?,
            authority: self.ca.as_deref()?,
            certificate: self.certificate(),
        })
    }

    /// Envoy's TLS settings for a control plane that must have a certificate for `host`.
    fn tls(&self, host: &str, ca: &str) -> UpstreamTlsContext {
        let from_file = || build::upstream_tls_from_file(host, ca);
        let mut tls = match (self.secret_files(), self.certificate()) {
            (Some(secrets), _) => secrets.tls(host),
            (None, Some((chain, key))) => from_file().with_client_certificate_files(chain, key),
            (None, None) => from_file(),
        };
        let common = tls.common_tls_context.get_or_insert_default();
        let parameters = common.tls_params.get_or_insert_default();
        parameters.signature_algorithms = SIGNATURE_ALGORITHMS.map(String::from).into();
        tls
    }
}

pub(crate) fn run(args: BootstrapArgs) -> ExitCode {
    let bootstrap = if args.grpc {
        for_grpc(args)
    } else {
        for_envoy(args)
    };
    match bootstrap {
        Ok(bootstrap) => {
            say(bootstrap.trim_end());
            ExitCode::SUCCESS
        }
        Err(error) => {
            complain(format_args!("error: {error}"));
            ExitCode::FAILURE
        }
    }
}

fn for_envoy(args: BootstrapArgs) -> Result<String, Box<dyn Error>> {
    if args.id.is_empty() {
        return Err("--id is empty, and Envoy does not start without an id".into());
    }
    let of_file = args.from.as_ref().map_or("", StaticConfig::group);
    let mut groups = [&*args.cluster, of_file].into_iter();
    let group = groups
        .find(|group| !group.is_empty())
        .unwrap_or(DEFAULT_CLUSTER);
    let print = |bootstrap| -> Result<String, Box<dyn Error>> {
        Ok(to_yaml(&match &args.from {
            Some(file) => file.under(bootstrap)?,
            None => bootstrap,
        })?)
    };
    if let Some(directory) = &args.files {
        let files = SubscriptionFiles::new(directory)?.with_format(file_format(args.binary));
        let mut bootstrap = files.bootstrap(node(&args, group)?);
        if let Some(address) = args.admin {
            bootstrap = bootstrap.with_admin(address);
        }
        return print(bootstrap);
    }
    // The owner is the replica that this group prefers. Beside --replica, `host` is only the name to verify, and no address.
    let replicas = rank(&args.replica, group);
    let owner = replicas.first();
    let host = args.host.as_deref();
    let host = host.or_else(|| owner.map(|owner| owner.host()));
    let host = host.unwrap_or(DEFAULT_HOST);
    let mut server = match host.parse() {
        _ if owner.is_some() => bootstrap_cluster(SERVER, &args.replica, group),
        Ok(ip) => build::static_cluster(SERVER, [SocketAddr::new(ip, args.port)]),
        Err(_) => build::strict_dns_cluster(SERVER, host, args.port),
    };
    if let Some(ca) = &args.ca {
        let tls = |host: &str| args.tls(host, ca);
        server = server.with_tls(&tls(host));
        if args.host.is_none() {
            verify_each_replica(&mut server, &replicas, tls);
        }
    }
    let mut bootstrap = build::bootstrap(node(&args, group)?, server)
        .with_initial_fetch_timeout(args.initial_fetch_timeout);
    if args.load_reports {
        if args.replica.len() > 1 {
            complain(
                "warning: with several --replica, the load reports and the xDS stream of an Envoy can reach different replicas after a restart. --check-error-rates then lacks these reports, and can fail a valid change. Use --host with a load balancer that keeps each client on one replica",
            );
        }
        bootstrap = bootstrap.with_load_reports();
    }
    // With --ca, the authority already has the verified name.
    if let (Some(owner), Some(host), None) = (owner, &args.host, &args.ca) {
        bootstrap = bootstrap.with_authority(Replica::new(host, owner.port()).authority());
    }
    if args.sotw {
        bootstrap = bootstrap.with_sotw();
    }
    if let Some(address) = args.admin {
        bootstrap = bootstrap.with_admin(address);
    }
    let text = print(bootstrap)?;
    if let Some(secrets) = args.secret_files() {
        secrets.write(args.write_to.as_deref())?;
    }
    Ok(text)
}

/// Gives each replica after the first its own TLS settings. `server` has a locality for each of `replicas`, in their order.
fn verify_each_replica(
    server: &mut Cluster,
    replicas: &[&Replica],
    tls: impl Fn(&str) -> UpstreamTlsContext,
) {
    let localities = server.load_assignment.iter_mut();
    let localities = localities.flat_map(|assignment| &mut assignment.endpoints);
    for (locality, replica) in localities.zip(replicas).skip(1) {
        let label = Struct {
            fields: [("replica".to_owned(), replica.authority().into())].into(),
        };
        for endpoint in &mut locality.lb_endpoints {
            let labels = &mut endpoint.metadata.get_or_insert_default().filter_metadata;
            labels.insert("envoy.transport_socket_match".to_owned(), label.clone());
        }
        let socket = build::transport_socket("envoy.transport_sockets.tls", &tls(replica.host()));
        server.transport_socket_matches.push(TransportSocketMatch {
            name: format!("priority_{}", locality.priority),
            r#match: Some(label),
            transport_socket: Some(socket),
        });
    }
}

fn for_grpc(args: BootstrapArgs) -> Result<String, Box<dyn Error>> {
    if args.host.is_some() && !args.replica.is_empty() {
        complain(
            "warning: --host has no effect beside --replica, because a gRPC client verifies each replica by its own host",
        );
    }
    let server = |replica: &Replica| {
        let mut server = GrpcServer::new(replica.authority());
        if args.fail_on_data_errors {
            server = server.with_feature("fail_on_data_errors");
        }
        if let Some(ca) = &args.ca {
            server = server.with_ca_file(ca);
        }
        match args.certificate() {
            Some((certificate, key)) => server.with_client_certificate_files(certificate, key),
            None => server,
        }
    };
    let single = Replica::new(args.host.as_deref().unwrap_or(DEFAULT_HOST), args.port);
    let mut ranked = rank(&args.replica, &args.cluster).into_iter();
    let first = server(ranked.next().unwrap_or(&single));
    let bootstrap = GrpcBootstrap::new(node(&args, &args.cluster)?, first);
    let bootstrap = ranked
        .map(server)
        .fold(bootstrap, GrpcBootstrap::with_fallback);
    Ok(bootstrap.to_json()?)
}

fn node(args: &BootstrapArgs, group: &str) -> Result<Node, String> {
    let mut node = build::node(&args.id, group);
    for (key, value) in &args.metadata {
        let fields = &mut node.metadata.get_or_insert_default().fields;
        if fields.insert(key.clone(), value.clone().into()).is_some() {
            return Err(format!("--metadata has the key {key:?} twice"));
        }
    }
    Ok(node)
}

fn label(text: &str) -> Result<(String, String), &'static str> {
    let pair = text.split_once('=').filter(|(key, _)| !key.is_empty());
    let (key, value) = pair.ok_or("expected KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

/// Parses a host name or an IP address. An IPv6 address can be in brackets.
fn host(text: &str) -> Result<String, &'static str> {
    let host = text.trim_matches(['[', ']']);
    let is_name = !host.is_empty() && !host.contains([':', '/', ' ']);
    if is_name || host.parse::<IpAddr>().is_ok() {
        Ok(host.to_owned())
    } else {
        Err("expected a host name or an IP address, without a scheme or a port")
    }
}

/// Parses `HOST:PORT` or `HOST:PORT=WEIGHT`.
fn replica(text: &str) -> Result<Replica, &'static str> {
    let (authority, weight) = text.split_once('=').unwrap_or((text, "1"));
    let parts = authority
        .rsplit_once(':')
        .filter(|(host, _)| !host.is_empty());
    let (name, port) = parts.ok_or("expected HOST:PORT")?;
    let port = port.parse().map_err(|_| "the port is not valid")?;
    let weight = weight
        .parse()
        .map_err(|_| "the weight must be 1 to 65535")?;
    Ok(Replica::new(host(name)?, port).with_weight(weight))
}
