//! The overload manager of Envoy's guide for edge proxies.

use portolan_types::Any;
use portolan_types::envoy::config::overload::v3::resource_monitor::ConfigType;
use portolan_types::envoy::config::overload::v3::trigger::TriggerOneof;
use portolan_types::envoy::config::overload::v3::{
    OverloadAction, OverloadManager, ResourceMonitor, ThresholdTrigger, Trigger,
};
use prost::Message;

const HEAP: &str = "envoy.resource_monitors.fixed_heap";
const CONNECTIONS: &str = "envoy.resource_monitors.global_downstream_max_connections";

pub(super) fn manager(heap_bytes: u64, connections: u32) -> OverloadManager {
    OverloadManager {
        resource_monitors: vec![
            monitor(HEAP, "fixed_heap.v3.FixedHeapConfig", heap_bytes),
            monitor(
                CONNECTIONS,
                "downstream_connections.v3.DownstreamConnectionsConfig",
                connections.into(),
            ),
        ],
        actions: vec![
            action("envoy.overload_actions.shrink_heap", 0.95),
            action("envoy.overload_actions.stop_accepting_requests", 0.98),
        ],
        ..OverloadManager::default()
    }
}

/// The messages of the monitors need a feature of `portolan-types`. Each has its limit in field 1, as a `UInt64Value` does.
fn monitor(name: &str, message: &str, limit: u64) -> ResourceMonitor {
    ResourceMonitor {
        name: name.to_owned(),
        config_type: Some(ConfigType::TypedConfig(Any {
            type_url: format!("type.googleapis.com/envoy.extensions.resource_monitors.{message}"),
            value: limit.encode_to_vec().into(),
        })),
    }
}

fn action(name: &str, share_of_heap: f64) -> OverloadAction {
    let threshold = ThresholdTrigger {
        value: share_of_heap,
    };
    OverloadAction {
        name: name.to_owned(),
        triggers: vec![Trigger {
            name: HEAP.to_owned(),
            trigger_oneof: Some(TriggerOneof::Threshold(threshold)),
        }],
        ..OverloadAction::default()
    }
}
