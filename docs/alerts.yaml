# Alert rules for Prometheus. Every metric is described in metrics.md, which also
# says how to load this file. It takes it that all nodes of one cluster, and no
# others, are scraped under one job name that begins with "stint".
#
# severity page is worth waking somebody, severity ticket is for the day.
groups:
  - name: stint
    rules:
      - alert: StintDown
        expr: up{job=~"stint.*"} == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "Prometheus cannot read /metrics of {{ $labels.instance }}. Is the process running, and does its log end with a sentence that says why?"

      - alert: StintNotReady
        expr: stint_ready == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          description: "No decision can be made through this node, or it has no vote yet: do not stop another node before it has one. /readyz says why in a sentence: curl http://{{ $labels.instance }}/readyz"

      - alert: StintFailModeActive
        expr: stint_fail_mode_active == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} answers by failure mode {{ $labels.mode }}"
          description: "Decisions are not made but answered by {{ $labels.mode }}, which --fail says, or the policy {{ $labels.policy }}. open: all callers pass, no limit holds. closed: all are refused. local: each node gives its share of the limit. error: callers get CLUSTERDOWN and do what they do without a limiter."

      - alert: StintDecisionsFailed
        expr: increase(stint_failed_decisions_total[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has answered decisions by failure mode {{ $labels.mode }}"
          description: "{{ $value | humanize }} decisions in 10 minutes were not made. A change of the leader costs some; if there was none, look in the log for why."

      - alert: StintPoliciesFailing
        expr: stint_policies_failing == 1
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} does not take the policies file"
          description: "The file has a fault, which the log names with line and column. The policies from before stay in use. Mend it and send SIGHUP."

      - alert: StintRulesFailing
        expr: stint_rules_failing == 1
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} does not take a file of rules for HTTP"
          description: "The file has a mistake, which the log names with line and column. The rules from before stay in use. Mend it and send SIGHUP."

      - alert: StintGatewayMisconfigured
        expr: rate(stint_gateway_errors_total{cause!="delay"}[2m]) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "a gateway of {{ $labels.instance }} is misconfigured: {{ $labels.cause }}"
          description: "Its requests are not limited as intended, and a gateway that fails open lets them all pass. The warning with cause={{ $labels.cause }} in the log names the fix."

      - alert: StintWrongPort
        expr: rate(stint_connections_closed_total{reason=~"http|tls_on_plain_port"}[2m]) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "HTTP, gRPC or TLS keeps arriving at a plain Redis port of {{ $labels.instance }}"
          description: "If the client is a gateway that fails open, nothing is limited. The log has its address. Point gateways at --http-addr and probes at --admin-addr."

      - alert: StintNoDecisions
        expr: sum by (job) (rate(stint_decisions_total[5m])) == 0 and sum by (job) (rate(stint_decisions_total[1h] offset 5m)) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }} has made no decision for 5 minutes"
          description: "Within the hour before, there were decisions. Do the callers reach it, or have they been told to go on without it?"

      - alert: StintRefusalsJumped
        expr: >-
          sum by (job) (rate(stint_decisions_total{result=~"refused|reduced|banned"}[5m])) > 1
          and sum by (job) (rate(stint_decisions_total{result=~"refused|reduced|banned"}[5m])) / sum by (job) (rate(stint_decisions_total[5m]))
          > 0.1 + 3 * sum by (job) (rate(stint_decisions_total{result=~"refused|reduced|banned"}[1h] offset 1d)) / sum by (job) (rate(stint_decisions_total[1h] offset 1d))
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }} refuses far more than a day ago"
          description: "An attack, a client that does not wait before it asks again, or a limit that is too low. TOP DENIED names the keys that are refused, INSPECT shows one."

      - alert: StintFlushFailing
        expr: stint_flush_failing > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} cannot write its state"
          description: "A crash now loses all decisions since the last flush that succeeded. Do not restart: make room, or mend the disk; the next flush writes all. flush_last_error in INFO says what is wrong."

      - alert: StintFlushLate
        expr: >-
          stint_unflushed_changes > 0
          and time() - stint_flush_last_success_timestamp_seconds > 60
          and time() - stint_flush_last_success_timestamp_seconds > 10 * stint_flush_interval_seconds
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has not written its state for {{ $value | humanize }} changes"
          description: "No flush failed, but none succeeds either: the disk hangs or is far too slow. A crash loses all since the last one."

      - alert: StintMemoryNearlyFull
        expr: stint_memory_bytes > 0.9 * stint_memory_limit_bytes and stint_memory_limit_bytes > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is near --max-memory"
          description: "When it is full, new keys are refused with OOM. CONFIG SET maxmemory raises it at once; redis-cli --scan shows who makes the keys."

      - alert: StintConnectionsNearlyFull
        expr: stint_connections > 0.9 * stint_connections_limit and stint_connections_limit > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is near --max-clients"
          description: "When it is full, clients are turned away. CLIENT LIST shows who has so many; CONFIG SET maxclients raises it."

      - alert: StintClockAhead
        expr: stint_clock_ahead_seconds > 5
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "the clock of {{ $labels.instance }} was set back by {{ $value | humanizeDuration }}"
          description: "Decisions go on from the latest time seen and waits are right, but windows end later by the wall clock. Mend the time service."

      - alert: StintPanic
        expr: increase(stint_connections_closed_total{reason="panic"}[15m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "a fault of stint has closed a connection of {{ $labels.instance }}"
          description: "Please report it, with the lines of the log."

      - alert: StintRestarts
        expr: changes(process_start_time_seconds{job=~"stint.*"}[1h]) >= 2
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has restarted twice within an hour"
          description: "The last line of its log before each start says why it ended."

      - alert: StintCertificateEnds
        expr: stint_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "the certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}"
          description: "Clients will refuse it then. Replace the files and send SIGHUP."

  - name: stint cluster
    rules:
      - alert: StintNoLeader
        expr: max by (job) (stint_raft_is_leader) == 0
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }} has no leader"
          description: "No node can decide. A majority of the voters must run and reach each other: stint status on each node shows what it sees."

      - alert: StintLeaderUnknown
        expr: stint_raft_leader_known == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} knows no leader"
          description: "Clients of this node get no decisions. If other nodes have a leader, this one is cut off from them: the network, or its Raft address."

      - alert: StintVoterUnreachable
        expr: stint_raft_voters_unreachable > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} of the voters of {{ $labels.job }} do not answer"
          description: "Decisions go on while a majority of the voters answers. RAFT SERVER LIST names those that do not; bring them back, or remove them and add others."

      - alert: StintIndeterminate
        expr: increase(stint_raft_indeterminate_batches_total[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "callers of {{ $labels.instance }} were answered INDETERMINATE"
          description: "Nobody knows whether their decisions took effect. A leader that ended while it decided causes some; without that, look for slow disks and a bad network."

      - alert: StintElections
        expr: max by (job) (changes(stint_raft_term[15m])) > 3
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }} elects leaders again and again"
          description: "Decisions pause with each election. The causes are mostly a slow disk, processors with too much to do, or a bad network."

      - alert: StintFollowerBehind
        expr: max by (job) (stint_raft_commit_index) - on (job) group_right () stint_raft_applied_index > 10000
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} is {{ $value | humanize }} entries behind"
          description: "If the leader ends, this node cannot follow it at once. Is its disk or its network slower than those of the others?"

      - alert: StintClockRefused
        expr: stint_raft_clock_ahead_seconds > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "the clock of {{ $labels.instance }} is {{ $value | humanizeDuration }} ahead of its cluster"
          description: "It was refused, so decisions go on at the cluster's time. Mend the time service of that machine."

      - alert: StintSnapshotsFail
        expr: stint_raft_snapshots_failing > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} cannot take snapshots"
          description: "Its log grows until the disk is full, which ends the node. The log of the program says what is wrong."

      - alert: StintForwardsLost
        expr: increase(stint_raft_forwards_lost_total[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "answers of the leader to {{ $labels.instance }} were lost"
          description: "The connection to the leader broke, or the leader ended, while batches were on their way. Their callers got INDETERMINATE."
