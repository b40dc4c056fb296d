use super::*;
use crate::changes::subsets::loses_subset;

/// Each endpoint has a version and a pod name.
fn assignment(endpoints: &[(&str, &str)]) -> Bytes {
    let label =
        |key, value| format!("fields {{ key: '{key}' value {{ string_value: '{value}' }} }}");
    let mut text = String::new();
    for (version, pod) in endpoints {
        let labels = label("version", version) + &label("pod", pod);
        text += &format!(
            "lb_endpoints {{ metadata {{ filter_metadata {{ key: 'envoy.lb' value {{ {labels} }} }} }} }}"
        );
    }
    body(&ENDPOINT, &format!("endpoints {{ {text} }}"))
}

#[test]
fn only_the_last_endpoint_of_a_selected_subset_counts() {
    let selector = "subset_selectors { keys: 'version' }";
    let policy = "type.googleapis.com/envoy.extensions.load_balancing_policies.subset.v3.Subset";
    let default = "default_subset { fields { key: 'version' value { string_value: 'blue' } } }";
    let before = assignment(&[("blue", "1"), ("green", "2")]);
    for (cluster, has_subsets) in [
        (format!("lb_subset_config {{ {selector} }}"), true),
        (format!("lb_subset_config {{ {default} }}"), true),
        (
            format!(
                "load_balancing_policy {{ policies {{ typed_extension_config {{ typed_config {{ [{policy}] {{ {selector} }} }} }} }} }}"
            ),
            true,
        ),
        ("name: 'plain'".to_owned(), false),
    ] {
        let encoded = body(&CLUSTER, &cluster);
        let loses = |after| loses_subset(&encoded, &before, &assignment(after));
        assert_eq!(loses(&[("green", "2")]), has_subsets, "{cluster}");
        assert!(
            !loses(&[("blue", "3"), ("green", "2"), ("red", "4")]),
            "{cluster}"
        );
    }
}
