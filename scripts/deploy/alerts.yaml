# What to be woken for, and what to look at in the morning: rules for Prometheus.
# The metrics: node/METRICS.md.

groups:
  - name: korum
    rules:
      - alert: KorumPartitionsLost
        expr: max(korum_partitions_lost) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} partitions have no copy left and answer errors."
          action: "Start the nodes that held them, or mend their link to the leader; or give the data up: KORUM FORGET for nodes that were stopped, else KORUM SET loss-policy empty."

      - alert: KorumDataLost
        expr: max(increase(korum_partitions_lost_total[10m])) > 0
        labels: {severity: page}
        annotations:
          summary: "Partitions have lost all their copies in the last ten minutes, and began empty."
          action: "See which nodes were gone together: zones (korum status), copies (KORUM REPLICATION)."

      - alert: KorumNoLeader
        # Where no node answers there is no series to add up.
        expr: (sum(korum_raft_leader) or vector(0)) == 0
        for: 10s
        labels: {severity: page}
        annotations:
          summary: "No node leads: without a majority of the voters nobody serves."
          action: "Start the nodes that vote. If they are gone for ever: node/docs/operations.md, No majority of the voters."

      - alert: KorumNodeDown
        expr: max(korum_nodes{liveness="down"}) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} nodes are down."
          action: "korum status names them. Start them again, or replace them: korum replace."

      - alert: KorumFewerCopies
        expr: max(korum_partitions_short) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} partitions have fewer copies than wanted, for a quarter of an hour."
          action: "korum status says why; korum safe-to-stop before anything is stopped."

      - alert: KorumNotReady
        expr: korum_ready == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has no lease, or has not got its copies since it began."
          action: "GET /health/ready says which."

      - alert: KorumMemoryFull
        expr: korum_memory_used_bytes / korum_memory_max_bytes > 0.95 and rate(korum_keys_evicted_total[5m]) == 0 and korum_memory_max_bytes > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} is at its memory limit and evicts nothing: writes are about to be refused."
          action: "Add a node (korum plan add), raise maxmemory, or choose a maxmemory-policy."

      - alert: KorumClientsDropped
        expr: rate(korum_clients_evicted_total[5m]) + rate(korum_clients_overrun_total[5m]) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} closes clients that do not read their replies."
          action: "CLIENT LIST shows tot-mem; see client-output-buffer-limit and maxmemory-clients."

      - alert: KorumTooManyClients
        expr: korum_clients / korum_clients_max > 0.9
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has nine tenths of the connections that it takes."
          action: "Raise maxclients, or find out who connects: CLIENT LIST."

      - alert: KorumUnknownWrites
        expr: sum(rate(korum_commands_unknown_total[5m])) > 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Writes end without a known outcome, more than one a second."
          action: "Look at korum_replication_acknowledgement_seconds and the network between the nodes."
