# Unit tests of docs/alerts.yaml, for promtool test rules.
rule_files: [../../../../docs/alerts.yaml]
tests:
  - name: the first outage of a policy opens a ticket, which closes ten minutes later
    interval: 1m
    input_series:
      - {series: 'stint_failed_decisions_total{instance="a", policy="api", mode="open"}', values: 0 0 7x20}
      - {series: 'stint_failed_decisions_total{instance="a", policy="api", mode="closed"}', values: 0x22}
    promql_expr_test:
      - {expr: 'count by (alertname, mode) (ALERTS{alertstate="firing"})', eval_time: 1m}
      - expr: count by (alertname, mode) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{alertname="StintDecisionsFailed", mode="open"}', value: 1}]
      - {expr: 'count by (alertname, mode) (ALERTS{alertstate="firing"})', eval_time: 14m}

  - name: a failover does not page, and an outage pages until it ends
    interval: 1m
    input_series:
      - {series: 'stint_fail_mode_active{instance="a", policy="api", mode="open"}', values: 0 1 0 0 1 1 1 0 0}
    promql_expr_test:
      - {expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', eval_time: 1m}
      - {expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', eval_time: 2m}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{alertname="StintFailModeActive", severity="page"}', value: 1}]
      - {expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', eval_time: 7m}

  - name: a degraded upstream pages if it lasts, and until it recovers
    interval: 1m
    input_series:
      - {series: 'stint_upstream_degraded{instance="a"}', values: 0 1 0 0 1 1 1 0 0}
    promql_expr_test:
      - {expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', eval_time: 1m}
      - {expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', eval_time: 2m}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{alertname="StintUpstreamDegraded", severity="page"}', value: 1}]
      - {expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', eval_time: 7m}

  - name: lasting errors of checks alert, unlike a typo or a cause that has its own alert
    interval: 1m
    input_series:
      - {series: 'stint_check_errors_total{instance="a", cause="invalid_key"}', values: 0+1x8 8x5}
      - {series: 'stint_check_errors_total{instance="a", cause="invalid"}', values: 0 1x12}
      - {series: 'stint_check_errors_total{instance="a", cause="denied"}', values: 0+1x13}
      - {series: 'stint_check_errors_total{instance="a", cause="unavailable"}', values: 0+1x13}
    promql_expr_test:
      - {expr: 'count by (alertname, cause) (ALERTS{alertstate="firing"})', eval_time: 3m}
      - expr: count by (alertname, cause) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples: [{labels: '{alertname="StintChecksFailing", cause="invalid_key"}', value: 1}]
      - {expr: 'count by (alertname, cause) (ALERTS{alertstate="firing"})', eval_time: 12m}

  - name: an unknown tier alerts until checks stop naming it
    interval: 1m
    input_series:
      - {series: 'stint_unknown_tiers_total{instance="a"}', values: 0 0 1 2 3 3x10}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 1m}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: [{labels: '{alertname="StintUnknownTier"}', value: 1}]
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 12m}

  - name: one client over a bound alerts, unlike idle ones and port scans
    interval: 1m
    input_series:
      - {series: 'stint_disconnects_total{instance="a", cause="argument"}', values: 0 1x14}
      - {series: 'stint_disconnects_total{instance="a", cause="idle"}', values: 0+1x15}
      - {series: 'stint_disconnects_total{instance="a", cause="protocol"}', values: 0+1x15}
    promql_expr_test:
      - expr: count by (alertname, cause) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{alertname="StintClientsDisconnected", cause="argument"}', value: 1}]
      - {expr: 'count by (alertname, cause) (ALERTS{alertstate="firing"})', eval_time: 14m}

  - name: rules that combine series match their labels
    interval: 1m
    input_series:
      - {series: 'stint_acl_denied_total{job="stint", instance="a", reason="key"}', values: 0+5x10}
      - {series: 'stint_auth_failures_total{job="stint", instance="a"}', values: 0x10}
      - {series: 'stint_memory_bytes{job="stint", instance="a"}', values: 95x10}
      - {series: 'stint_memory_limit_bytes{job="stint", instance="a"}', values: 100x10}
      - {series: 'stint_memory_forecast_bytes{job="stint", instance="a"}', values: 175x10}
      - {series: 'stint_memory_forecast_bytes{job="stint", instance="b"}', values: 175x10}
      - {series: 'stint_memory_bytes{job="stint", instance="b"}', values: 95x10}
      - {series: 'stint_memory_limit_bytes{job="stint", instance="b"}', values: 0x10}
      - {series: 'stint_raft_commit_index{job="stint", instance="a"}', values: 50000x10}
      - {series: 'stint_raft_applied_index{job="stint", instance="a"}', values: 50000x10}
      - {series: 'stint_raft_applied_index{job="stint", instance="b"}', values: 100x10}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="StintAccessDenied", instance="a"}', value: 1}
          - {labels: '{alertname="StintMemoryNearlyFull", instance="a"}', value: 1}
          - {labels: '{alertname="StintHistoriesOutgrowMemory", instance="a"}', value: 1}
          - {labels: '{alertname="StintFollowerBehind", instance="b"}', value: 1}

  - name: drift that all nodes see is one ticket, and a rule without its policy pages
    interval: 1m
    input_series:
      - {series: 'stint_drift_problems{job="stint", instance="a", cause="users"}', values: 0 1 1 1 0}
      - {series: 'stint_drift_problems{job="stint", instance="b", cause="users"}', values: 0 1 1 1 0}
      - {series: 'stint_rules_without_policy{job="stint", instance="a"}', values: 0 2 2 2 0}
    promql_expr_test:
      - {expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', eval_time: 1m}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="StintConfigurationDrift", severity="ticket"}', value: 1}
          - {labels: '{alertname="StintRuleWithoutPolicy", severity="page"}', value: 1}
      - {expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', eval_time: 4m}

  - name: a node that is down or restarts pages once under any release name, and other programs do not
    interval: 1m
    input_series:
      - {series: 'up{job="limits-nodes", namespace="shop", container="stint", instance="a"}', values: 1 0x5}
      - {series: 'up{job="stint-nodes", namespace="shop", container="stint", instance="b"}', values: 1 0x5}
      - {series: 'up{job="stint", instance="c"}', values: 1 0x5}
      - {series: 'up{job="web", namespace="shop", container="web", instance="d"}', values: 1 0x5}
      - {series: 'process_start_time_seconds{job="limits-nodes", namespace="shop", container="stint", instance="a"}', values: 1 2 3x4}
      - {series: 'process_start_time_seconds{job="stint-nodes", namespace="shop", container="stint", instance="b"}', values: 1 2 3x4}
      - {series: 'process_start_time_seconds{job="stint", instance="c"}', values: 1 2 3x4}
      - {series: 'process_start_time_seconds{job="web", namespace="shop", container="web", instance="d"}', values: 1 2 3x4}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="StintDown", job="limits-nodes"}', value: 1}
          - {labels: '{alertname="StintDown", job="stint-nodes"}', value: 1}
          - {labels: '{alertname="StintDown", job="stint"}', value: 1}
          - {labels: '{alertname="StintRestarts", job="limits-nodes"}', value: 1}
          - {labels: '{alertname="StintRestarts", job="stint-nodes"}', value: 1}
          - {labels: '{alertname="StintRestarts", job="stint"}', value: 1}

  - name: a healthy release neither masks one of the same name in another namespace, nor makes it look behind
    interval: 1m
    input_series:
      - {series: 'stint_raft_is_leader{job="limits-nodes", namespace="shop", instance="a"}', values: 1x30}
      - {series: 'stint_raft_is_leader{job="limits-nodes", namespace="test", instance="b"}', values: 0x30}
      - {series: 'stint_raft_is_leader{job="stint", instance="c"}', values: 0x30}
      - {series: 'stint_decisions_total{job="limits-nodes", namespace="shop", instance="a", result="allowed"}', values: 0+60x30}
      - {series: 'stint_decisions_total{job="limits-nodes", namespace="test", instance="b", result="allowed"}', values: 0+60x10 600x20}
      - {series: 'stint_raft_commit_index{job="limits-nodes", namespace="shop", instance="a"}', values: 90000x30}
      - {series: 'stint_raft_applied_index{job="limits-nodes", namespace="shop", instance="a"}', values: 90000x30}
      - {series: 'stint_raft_commit_index{job="limits-nodes", namespace="test", instance="b"}', values: 5x30}
      - {series: 'stint_raft_applied_index{job="limits-nodes", namespace="test", instance="b"}', values: 5x30}
    promql_expr_test:
      - expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="StintNoLeader", namespace="test"}', value: 1}
          - {labels: '{alertname="StintNoLeader"}', value: 1}
          - {labels: '{alertname="StintNoDecisions", namespace="test"}', value: 1}
    alert_rule_test:
      - alertname: StintNoLeader
        eval_time: 2m
        exp_alerts:
          - exp_labels: {job: limits-nodes, namespace: test, severity: page}
            exp_annotations:
              summary: test/limits-nodes has no leader
              description: &cure "No node can decide. A quorum must run and reach each other: stint status on each node shows what it sees."
          - exp_labels: {job: stint, severity: page}
            exp_annotations: {summary: stint has no leader, description: *cure}
