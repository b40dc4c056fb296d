//! An HTTP connection manager: its rules for requests, its filters and the source of its routes.

use portolan_core::Snapshot;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::http_connection_manager::{CodecType, RouteSpecifier};

use super::FieldPlace;
use super::filters::ChainedFilter;
use super::intake::IntakeRules;
use super::scopes::ScopeModel;
use super::table::RouteTable;

#[derive(Debug)]
pub(crate) struct ManagerModel {
    pub(crate) intake: IntakeRules,
    /// Without the router.
    pub(crate) filters: Vec<ChainedFilter>,
    /// Those of all kinds of upgrades, without the routers.
    pub(crate) upgrade_filters: Vec<ChainedFilter>,
    /// Also those of the upgrades.
    pub(crate) routers: Vec<ChainedFilter>,
    pub(crate) routes: RouteSource,
    pub(crate) maps_replies: bool,
    pub(crate) doubt: Option<&'static str>,
}

#[derive(Debug)]
pub(crate) enum RouteSource {
    Inline(Box<RouteTable>),
    Named(String),
    Scoped(ScopeModel),
}

impl ManagerModel {
    pub(crate) fn new(
        config: HttpConnectionManager,
        place: &FieldPlace,
        snapshot: &Snapshot,
    ) -> Self {
        let filters = config.http_filters.iter();
        let mut filters: Vec<_> = filters
            .map(|filter| ChainedFilter::new(filter, snapshot))
            .collect();
        let mut routers = Vec::from_iter(filters.pop_if(|filter| filter.is_router));
        let has_router = !routers.is_empty();
        let mut upgrade_filters = Vec::new();
        for filter in config.upgrade_configs.iter().flat_map(|own| &own.filters) {
            let filter = ChainedFilter::new(filter, snapshot);
            if filter.is_router {
                routers.push(filter);
            } else {
                upgrade_filters.push(filter);
            }
        }
        let doubts = [
            (!has_router, "the last HTTP filter is not the router"),
            (
                !matches!(config.codec_type(), CodecType::Auto | CodecType::Http1),
                "the codec_type of the connection manager excludes HTTP/1.1",
            ),
            (
                !config.early_header_mutation_extensions.is_empty(),
                "an early header mutation can change the request",
            ),
            (
                config.typed_header_validation_config.is_some(),
                "a header validator can change the request",
            ),
            (
                config.path_normalization_options.is_some(),
                "the evaluator does not model path_normalization_options",
            ),
            (
                config.forward_proto_config.is_some(),
                "the evaluator does not model forward_proto_config",
            ),
        ];
        Self {
            intake: IntakeRules::new(&config),
            filters,
            upgrade_filters,
            routers,
            maps_replies: config
                .local_reply_config
                .is_some_and(|replies| !replies.mappers.is_empty()),
            doubt: doubts
                .into_iter()
                .find_map(|(applies, doubt)| applies.then_some(doubt)),
            routes: match config.route_specifier {
                Some(RouteSpecifier::RouteConfig(table)) => RouteSource::Inline(Box::new(
                    RouteTable::new(table, place.field("route_config"), snapshot),
                )),
                Some(RouteSpecifier::ScopedRoutes(scopes)) => {
                    RouteSource::Scoped(ScopeModel::new(scopes, place, snapshot))
                }
                Some(RouteSpecifier::Rds(rds)) => RouteSource::Named(rds.route_config_name),
                None => RouteSource::Named(String::new()),
            },
        }
    }
}
