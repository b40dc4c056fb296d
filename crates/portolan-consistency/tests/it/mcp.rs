//! The rule of Envoy 1.40 for the MCP filter that the pinned schema has dropped.

use portolan_consistency::schema::Validator;
use portolan_core::well_known::EXTENSION_CONFIG;

use crate::world::resource;

#[test]
fn an_mcp_body_limit_above_ten_mebibytes_is_an_error() {
    for (size, expected) in [(10 << 20, 0), ((10 << 20) + 1, 1)] {
        for message in ["Mcp", "McpOverride"] {
            let filter = format!(
                "typed_config {{ [@ext.filters.http.mcp.v3.{message}] {{ max_request_body_size {{ value: {size} }} }} }}"
            );
            let body = resource(&EXTENSION_CONFIG, "mcp", &filter).body();
            let found = Validator::new().validate(EXTENSION_CONFIG.as_str(), &body);
            let about_size = found
                .iter()
                .filter(|violation| violation.says().contains("at most 10485760"));
            assert_eq!(about_size.count(), expected, "{found:?}");
        }
    }
}
