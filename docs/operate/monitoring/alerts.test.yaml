# Shows that each alert can fire: `promtool test rules alerts.test.yaml`.
#
# Each fault starts in minute 10 and ends in minute 30. Each test expects no alert before its delay has passed, then the
# alert, and none after the repair. The histogram has the buckets that docs/reference/metrics.md recommends.
rule_files: [alerts.yaml]
tests:
- name: one of three control planes is down, and another has lost only a replica
  interval: 1m
  input_series:
  - { series: 'portolan_build_info{job="xds",namespace="shop",instance="a"}', values: 1x9 stale _x19 1x40 }
  - { series: 'portolan_build_info{job="xds",namespace="bank",instance="b"}', values: 1x9 stale _x19 1x40 }
  - { series: 'portolan_build_info{job="xds",namespace="bank",instance="c"}', values: 1x70 }
  - { series: 'portolan_build_info{job="staging",namespace="shop",instance="d"}', values: 1x70 }
  alert_rule_test:
  - { alertname: PortolanDown, eval_time: 11m }
  - alertname: PortolanDown
    eval_time: 12m
    exp_alerts:
    - exp_labels: { severity: critical, job: xds, namespace: shop }
      exp_annotations: { summary: "Prometheus reaches no replica of the control plane, so probably no change reaches a proxy" }
  - { alertname: PortolanDown, eval_time: 60m }
- name: the control plane has never started
  interval: 1m
  input_series:
  - { series: 'up{job="portolan"}', values: 0x70 }
  alert_rule_test:
  - alertname: PortolanDown
    eval_time: 60m
    exp_alerts:
    - exp_labels: { severity: critical, job: portolan }
      exp_annotations: { summary: "Prometheus reaches no replica of the control plane, so probably no change reaches a proxy" }
- name: no node returns to one of two control planes after its restart
  interval: 1m
  input_series:
  - { series: 'portolan_build_info{job="portolan"}', values: 1x70 }
  - { series: 'portolan_streams{job="portolan"}', values: 400x9 stale _x19 400x40 }
  - { series: 'portolan_streams{job="staging"}', values: 2x70 }
  alert_rule_test:
  - { alertname: PortolanNoNodes, eval_time: 11m }
  - alertname: PortolanNoNodes
    eval_time: 12m
    exp_alerts:
    - exp_labels: { severity: critical, job: portolan }
      exp_annotations: { summary: "All nodes have disconnected, so no change reaches a proxy" }
  - { alertname: PortolanNoNodes, eval_time: 60m }
- name: the server has too many connections
  interval: 1m
  input_series:
  - { series: 'portolan_connections_refused_total{reason="too_many_connections"}', values: 0x9 1+1x19 20x40 }
  alert_rule_test:
  - { alertname: PortolanConnectionsRefused, eval_time: 9m }
  - alertname: PortolanConnectionsRefused
    eval_time: 10m
    exp_alerts:
    - exp_labels: { severity: critical, reason: too_many_connections }
      exp_annotations: { summary: "The control plane refuses connections, so some proxies get no configuration: too_many_connections" }
  - { alertname: PortolanConnectionsRefused, eval_time: 60m }
- name: a client keeps NACKing
  interval: 1m
  input_series:
  - { series: 'portolan_rejecting_streams{method="delta"}', values: 0x9 2x19 0x40 }
  alert_rule_test:
  - { alertname: PortolanNodesNack, eval_time: 14m }
  - alertname: PortolanNodesNack
    eval_time: 15m
    exp_alerts:
    - exp_labels: { severity: warning }
      exp_annotations: { summary: "2 streams run an earlier configuration, because their clients NACKed a resource" }
  - { alertname: PortolanNodesNack, eval_time: 60m }
- name: a certificate has expired
  interval: 1m
  input_series:
  - { series: 'portolan_certificates{state="expired"}', values: 0x9 2x19 0x40 }
  alert_rule_test:
  - { alertname: PortolanCertificateExpired, eval_time: 9m }
  - alertname: PortolanCertificateExpired
    eval_time: 10m
    exp_alerts:
    - exp_labels: { severity: critical }
      exp_annotations: { summary: "2 certificates have expired, so handshakes with them can fail" }
  - { alertname: PortolanCertificateExpired, eval_time: 60m }
- name: a certificate is not renewed
  interval: 1m
  input_series:
  - { series: 'portolan_certificates{state="expiring"}', values: 0x9 2x19 0x40 }
  alert_rule_test:
  - { alertname: PortolanCertificateExpiring, eval_time: 14m }
  - alertname: PortolanCertificateExpiring
    eval_time: 15m
    exp_alerts:
    - exp_labels: { severity: warning }
      exp_annotations: { summary: "2 certificates are in the last tenth of their life" }
  - { alertname: PortolanCertificateExpiring, eval_time: 60m }
- name: all nodes disconnect
  interval: 1m
  input_series:
  - { series: 'portolan_streams{method="delta"}', values: 3x9 0x19 3x40 }
  alert_rule_test:
  - { alertname: PortolanNoNodes, eval_time: 11m }
  - alertname: PortolanNoNodes
    eval_time: 12m
    exp_alerts:
    - exp_labels: { severity: critical }
      exp_annotations: { summary: "All nodes have disconnected, so no change reaches a proxy" }
  - { alertname: PortolanNoNodes, eval_time: 60m }
- name: a client does not answer
  interval: 1m
  input_series:
  - { series: 'portolan_unsettled_streams{method="delta"}', values: 0x9 2x19 0x40 }
  alert_rule_test:
  - { alertname: PortolanNodesBehind, eval_time: 24m }
  - alertname: PortolanNodesBehind
    eval_time: 25m
    exp_alerts:
    - exp_labels: { severity: warning }
      exp_annotations: { summary: "2 streams have not received and answered the newest configuration for 15 minutes" }
  - { alertname: PortolanNodesBehind, eval_time: 60m }
- name: changes take longer than the largest documented bucket
  interval: 1m
  input_series:
  - { series: 'portolan_change_to_settled_seconds_bucket{le="0.01"}', values: 0+1x9 9x19 10+1x40 }
  - { series: 'portolan_change_to_settled_seconds_bucket{le="0.1"}', values: 0+1x9 9x19 10+1x40 }
  - { series: 'portolan_change_to_settled_seconds_bucket{le="1"}', values: 0+1x9 9x19 10+1x40 }
  - { series: 'portolan_change_to_settled_seconds_bucket{le="10"}', values: 0+1x9 9x19 10+1x40 }
  - { series: 'portolan_change_to_settled_seconds_bucket{le="60"}', values: 0+1x9 9x19 10+1x40 }
  - { series: 'portolan_change_to_settled_seconds_bucket{le="+Inf"}', values: 0+1x70 }
  alert_rule_test:
  - { alertname: PortolanSlowChanges, eval_time: 15m }
  - alertname: PortolanSlowChanges
    eval_time: 25m
    exp_alerts:
    - exp_labels: { severity: warning }
      exp_annotations: { summary: "A change takes 1m 0s until 99 % of the streams have answered it" }
  - { alertname: PortolanSlowChanges, eval_time: 60m }
- name: a delayed route reaches its time limit
  interval: 1m
  input_series:
  - { series: 'portolan_delayed_updates_expired_total{type="RDS"}', values: 0x9 3x60 }
  alert_rule_test:
  - { alertname: PortolanUpdatesBeforeClusters, eval_time: 9m }
  - alertname: PortolanUpdatesBeforeClusters
    eval_time: 15m
    exp_alerts:
    - exp_labels: { severity: warning }
      exp_annotations: { summary: "3 routes were sent before their cluster was active, so requests can fail" }
  - { alertname: PortolanUpdatesBeforeClusters, eval_time: 60m }
- name: clients reconnect all the time
  interval: 1m
  input_series:
  - { series: 'portolan_streams_opened_total{method="delta"}', values: 0x9 60+60x19 1200x40 }
  - { series: 'portolan_streams{method="delta"}', values: 5x70 }
  alert_rule_test:
  - { alertname: PortolanReconnects, eval_time: 15m }
  - alertname: PortolanReconnects
    eval_time: 25m
    exp_alerts:
    - exp_labels: { severity: warning }
      exp_annotations: { summary: "Clients open 600 streams within ten minutes, which is more than twice the number of open ones" }
  - { alertname: PortolanReconnects, eval_time: 60m }
- name: a source is silent
  interval: 1m
  input_series:
  - { series: 'portolan_source_lag_seconds{source="etcd"}', values: 0x9 60+60x19 0x40 }
  alert_rule_test:
  - { alertname: PortolanSourceLags, eval_time: 10m }
  - alertname: PortolanSourceLags
    eval_time: 11m
    exp_alerts:
    - exp_labels: { severity: warning, source: etcd }
      exp_annotations: { summary: "The model from etcd was last confirmed 2m 0s ago" }
  - { alertname: PortolanSourceLags, eval_time: 60m }
- name: a source is unavailable or invalid
  interval: 1m
  input_series:
  - { series: 'portolan_source_problem{source="etcd",cause="source_unavailable"}', values: 0x9 1x19 0x40 }
  - { series: 'portolan_source_problem{source="etcd",cause="source_invalid"}', values: 0x9 1x19 0x40 }
  alert_rule_test:
  - { alertname: PortolanSourceFails, eval_time: 11m }
  - alertname: PortolanSourceFails
    eval_time: 12m
    exp_alerts:
    - exp_labels: { severity: critical, source: etcd, cause: source_unavailable }
      exp_annotations: { summary: "No change from etcd arrives, not even endpoints: source_unavailable" }
    - exp_labels: { severity: critical, source: etcd, cause: source_invalid }
      exp_annotations: { summary: "No change from etcd arrives, not even endpoints: source_invalid" }
  - { alertname: PortolanSourceFails, eval_time: 60m }
- name: a translator fails, panics or hangs
  interval: 1m
  input_series:
  - { series: 'portolan_stuck_groups{cause="translator_failed"}', values: 0x9 2x19 0x40 }
  - { series: 'portolan_stuck_groups{cause="panicked"}', values: 0x9 2x19 0x40 }
  - { series: 'portolan_stuck_groups{cause="timed_out"}', values: 0x9 2x19 0x40 }
  alert_rule_test:
  - { alertname: PortolanTranslationFails, eval_time: 11m }
  - alertname: PortolanTranslationFails
    eval_time: 12m
    exp_alerts:
    - exp_labels: { severity: critical, cause: translator_failed }
      exp_annotations: { summary: "2 groups get no change, not even endpoints: translator_failed" }
    - exp_labels: { severity: critical, cause: panicked }
      exp_annotations: { summary: "2 groups get no change, not even endpoints: panicked" }
    - exp_labels: { severity: critical, cause: timed_out }
      exp_annotations: { summary: "2 groups get no change, not even endpoints: timed_out" }
  - { alertname: PortolanTranslationFails, eval_time: 60m }
- name: each gate denies a model
  interval: 1m
  input_series:
  - { series: 'portolan_stuck_groups{cause="malformed"}', values: 0x9 2x19 0x40 }
  - { series: 'portolan_stuck_groups{cause="mass_deletion"}', values: 0x9 2x19 0x40 }
  - { series: 'portolan_stuck_groups{cause="endpoint_loss"}', values: 0x9 2x19 0x40 }
  - { series: 'portolan_stuck_groups{cause="inconsistent"}', values: 0x9 2x19 0x40 }
  - { series: 'portolan_stuck_groups{cause="gate_denied"}', values: 0x9 2x19 0x40 }
  alert_rule_test:
  - { alertname: PortolanModelDenied, eval_time: 11m }
  - alertname: PortolanModelDenied
    eval_time: 12m
    exp_alerts:
    - exp_labels: { severity: critical, cause: malformed }
      exp_annotations: { summary: "2 groups keep their last good configuration: malformed" }
    - exp_labels: { severity: critical, cause: mass_deletion }
      exp_annotations: { summary: "2 groups keep their last good configuration: mass_deletion" }
    - exp_labels: { severity: critical, cause: endpoint_loss }
      exp_annotations: { summary: "2 groups keep their last good configuration: endpoint_loss" }
    - exp_labels: { severity: critical, cause: inconsistent }
      exp_annotations: { summary: "2 groups keep their last good configuration: inconsistent" }
    - exp_labels: { severity: critical, cause: gate_denied }
      exp_annotations: { summary: "2 groups keep their last good configuration: gate_denied" }
  - { alertname: PortolanModelDenied, eval_time: 60m }
- name: a part of a tracked translator fails
  interval: 1m
  input_series:
  - { series: 'portolan_stuck_groups{cause="part_failed"}', values: 0x9 2x19 0x40 }
  alert_rule_test:
  - { alertname: PortolanPartFails, eval_time: 19m }
  - alertname: PortolanPartFails
    eval_time: 20m
    exp_alerts:
    - exp_labels: { severity: warning, cause: part_failed }
      exp_annotations: { summary: "2 groups have an object that cannot be translated: part_failed" }
  - { alertname: PortolanPartFails, eval_time: 60m }
- name: the nodes of a deleted workload stay connected
  interval: 1m
  input_series:
  - { series: 'portolan_stuck_groups{cause="no_such_group"}', values: 0x9 2x19 0x40 }
  alert_rule_test:
  - { alertname: PortolanNodesWithoutGroup, eval_time: 19m }
  - alertname: PortolanNodesWithoutGroup
    eval_time: 20m
    exp_alerts:
    - exp_labels: { severity: warning }
      exp_annotations: { summary: "2 groups have nodes, but are not in the model" }
  - { alertname: PortolanNodesWithoutGroup, eval_time: 60m }
- name: a change stays unpublished
  interval: 1m
  input_series:
  - { series: 'portolan_unpublished_change_age_seconds', values: 0x9 60+60x19 0x40 }
  alert_rule_test:
  - { alertname: PortolanChangeUnpublished, eval_time: 19m }
  - alertname: PortolanChangeUnpublished
    eval_time: 20m
    exp_alerts:
    - exp_labels: { severity: warning }
      exp_annotations: { summary: "A change of the model has been unpublished for 11m 0s" }
  - { alertname: PortolanChangeUnpublished, eval_time: 60m }
- name: a store fails
  interval: 1m
  input_series:
  - { series: 'portolan_steering_holds{cause="store_failed"}', values: 0x9 2x19 0x40 }
  - { series: 'portolan_steering_holds{cause="store_slow"}', values: 0x9 2x19 0x40 }
  - { series: 'portolan_steering_holds{cause="store_damaged"}', values: 0x9 2x19 0x40 }
  alert_rule_test:
  - { alertname: PortolanStoreFails, eval_time: 11m }
  - alertname: PortolanStoreFails
    eval_time: 12m
    exp_alerts:
    - exp_labels: { severity: warning, cause: store_failed }
      exp_annotations: { summary: "A restart can lose rollbacks or snapshots: store_failed" }
    - exp_labels: { severity: warning, cause: store_slow }
      exp_annotations: { summary: "A restart can lose rollbacks or snapshots: store_slow" }
    - exp_labels: { severity: warning, cause: store_damaged }
      exp_annotations: { summary: "A restart can lose rollbacks or snapshots: store_damaged" }
  - { alertname: PortolanStoreFails, eval_time: 60m }
- name: steering withholds a model, and a rollout does not count
  interval: 1m
  input_series:
  - { series: 'portolan_steering_holds{cause="rollback"}', values: 0x9 2x19 0x40 }
  - { series: 'portolan_steering_holds{cause="quarantine"}', values: 0x9 2x19 0x40 }
  - { series: 'portolan_steering_holds{cause="restored"}', values: 0x9 2x19 0x40 }
  - { series: 'portolan_steering_holds{cause="replicas_differ"}', values: 0x9 2x19 0x40 }
  - { series: 'portolan_steering_holds{cause="missing_secret"}', values: 0x9 2x19 0x40 }
  - { series: 'portolan_steering_holds{cause="rollout"}', values: 1x70 }
  alert_rule_test:
  - { alertname: PortolanSteeringWithholds, eval_time: 19m }
  - alertname: PortolanSteeringWithholds
    eval_time: 20m
    exp_alerts:
    - exp_labels: { severity: warning, cause: rollback }
      exp_annotations: { summary: "2 groups do not get their model: rollback" }
    - exp_labels: { severity: warning, cause: quarantine }
      exp_annotations: { summary: "2 groups do not get their model: quarantine" }
    - exp_labels: { severity: warning, cause: restored }
      exp_annotations: { summary: "2 groups do not get their model: restored" }
    - exp_labels: { severity: warning, cause: replicas_differ }
      exp_annotations: { summary: "2 groups do not get their model: replicas_differ" }
    - exp_labels: { severity: warning, cause: missing_secret }
      exp_annotations: { summary: "2 groups do not get their model: missing_secret" }
  - { alertname: PortolanSteeringWithholds, eval_time: 60m }
- name: a cluster loses all endpoints
  interval: 1m
  input_series:
  - { series: 'portolan_empty_clusters_total{type="EDS"}', values: 0x9 3x60 }
  alert_rule_test:
  - { alertname: PortolanClustersWithoutEndpoints, eval_time: 9m }
  - alertname: PortolanClustersWithoutEndpoints
    eval_time: 10m
    exp_alerts:
    - exp_labels: { severity: warning }
      exp_annotations: { summary: "Clients were sent a cluster without endpoints, so its requests fail" }
  - { alertname: PortolanClustersWithoutEndpoints, eval_time: 60m }
- name: an Envoy has no stream
  interval: 1m
  input_series:
  - { series: 'envoy_control_plane_connected_state{instance="edge-1"}', values: 1x9 0x19 1x40 }
  alert_rule_test:
  - { alertname: EnvoyDisconnected, eval_time: 14m }
  - alertname: EnvoyDisconnected
    eval_time: 15m
    exp_alerts:
    - exp_labels: { severity: critical, instance: edge-1 }
      exp_annotations: { summary: "edge-1 has no stream to the control plane, so its endpoints do not change" }
  - { alertname: EnvoyDisconnected, eval_time: 60m }
- name: an Envoy NACKs one of several types
  interval: 1m
  input_series:
  - { series: 'envoy_cluster_manager_cds_update_rejected{instance="edge-1"}', values: 0x70 }
  - { series: 'envoy_listener_manager_lds_update_rejected{instance="edge-1"}', values: 0x9 3x60 }
  - { series: 'envoy_http_rds_update_rejected{instance="edge-2",envoy_rds_route_config="routes"}', values: 0x9 3x60 }
  alert_rule_test:
  - { alertname: EnvoyRejectsUpdates, eval_time: 9m }
  - alertname: EnvoyRejectsUpdates
    eval_time: 11m
    exp_alerts:
    - exp_labels: { severity: warning, instance: edge-1 }
      exp_annotations: { summary: "edge-1 NACKed an update within the last ten minutes" }
    - exp_labels: { severity: warning, instance: edge-2 }
      exp_annotations: { summary: "edge-2 NACKed an update within the last ten minutes" }
  - { alertname: EnvoyRejectsUpdates, eval_time: 60m }
- name: an Envoy ignores a field until its restart, and another one since its start
  interval: 1m
  input_series:
  - { series: 'envoy_server_dynamic_unknown_fields{instance="edge-1"}', values: 0x9 1x19 0x40 }
  - { series: 'envoy_server_dynamic_unknown_fields{instance="edge-2"}', values: _x10 1x19 0x40 }
  alert_rule_test:
  - { alertname: EnvoyIgnoresFields, eval_time: 9m }
  - alertname: EnvoyIgnoresFields
    eval_time: 29m
    exp_alerts:
    - exp_labels: { severity: warning, instance: edge-1 }
      exp_annotations: { summary: "edge-1 has ACKed resources with fields that it does not know, so a rule may admit too much" }
    - exp_labels: { severity: warning, instance: edge-2 }
      exp_annotations: { summary: "edge-2 has ACKed resources with fields that it does not know, so a rule may admit too much" }
  - { alertname: EnvoyIgnoresFields, eval_time: 60m }
