# Alerts for the metrics of Portolan. docs/operate/debugging.md explains what to do about them.
groups:
- name: portolan
  rules:
  - alert: PortolanNodesNack
    expr: sum(portolan_rejecting_streams) > 0
    for: 5m
    labels: { severity: warning }
    annotations:
      summary: "{{ $value }} streams run an earlier configuration, because their clients NACKed a resource"
  - alert: PortolanNodesBehind
    expr: sum(portolan_unsettled_streams) > 0
    for: 10m
    labels: { severity: warning }
    annotations:
      summary: "{{ $value }} streams have not received and answered the newest configuration for ten minutes"
  - alert: PortolanSlowChanges
    expr: histogram_quantile(0.99, sum by (le) (rate(portolan_change_to_settled_seconds_bucket[10m]))) > 30
    for: 10m
    labels: { severity: warning }
    annotations:
      summary: "A change takes {{ $value | humanizeDuration }} until 99 % of the streams have answered it"
  - alert: PortolanUpdatesBeforeClusters
    expr: sum(increase(portolan_delayed_updates_expired_total[10m])) > 0
    labels: { severity: warning }
    annotations:
      summary: "{{ $value }} routes were sent before their cluster was active, so requests can fail"
  - alert: PortolanReconnects
    expr: sum(rate(portolan_streams_opened_total{method!="fetch"}[10m])) * 600 > 2 * sum(portolan_streams) + 10
    for: 10m
    labels: { severity: warning }
    annotations:
      summary: "Clients open {{ $value }} streams within ten minutes, which is more than twice the number of open ones"
  - alert: PortolanSourceLags
    expr: portolan_source_lag_seconds > 60
    labels: { severity: warning }
    annotations:
      summary: "The model from {{ $labels.source }} was last confirmed {{ $value | humanizeDuration }} ago"
