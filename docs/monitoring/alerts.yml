# Alert rules for Prometheus. It may watch several clusters: `cman_node_info` has their names.
groups:
  - name: cman
    rules:
      # One series for each node whose daemon answers.
      - record: cman:node
        expr: group by (job, instance, cluster) (cman_node_info)
      - alert: ClusterDaemonDown
        expr: cman_up == 0
        for: 2m
        annotations: { summary: "cmand does not run on {{ $labels.instance }}" }
      # Nodes that are off report nothing, so their cluster is remembered for a week.
      - alert: ClusterDown
        expr: >
          group by (cluster) (last_over_time(cman:node[7d]))
          unless group by (cluster) (cman:node and on (job, instance) cman_quorate == 1)
        for: 1m
        annotations: { summary: "No node of {{ $labels.cluster }} reports quorum" }
      - alert: ClusterMetricsMissing
        expr: absent(cman_up)
        for: 5m
        annotations: { summary: "No machine delivers the metrics of cman" }
      - alert: ClusterNoQuorum
        expr: cman:node and on (job, instance) cman_quorate == 0
        for: 1m
        annotations: { summary: "{{ $labels.instance }} has no quorum, and its services stand still" }
      - alert: ClusterNoReserve
        expr: >
          group by (cluster)
          (cman:node and on (job, instance) (cman_quorate == 1 and cman_reserve_nodes == 0))
        for: 10m
        annotations: { summary: "{{ $labels.cluster }} does not survive the next failure: see cman status" }
      - alert: ClusterNodeAbsent
        expr: >
          max by (cluster, node) (cman_member * on (job, instance) group_left (cluster)
          (cman:node and on (job, instance) cman_quorate == 1)) == 0
        for: 10m
        annotations: { summary: "{{ $labels.node }} of {{ $labels.cluster }} is absent: see cman status" }
      - alert: ClusterFencingFailed
        expr: >
          max by (cluster, node)
          (cman_fencing_failed * on (job, instance) group_left (cluster) cman:node) == 1
        annotations: { summary: "{{ $labels.node }} of {{ $labels.cluster }} could not be fenced: see cman status" }
      - alert: ClusterServiceDown
        expr: >
          max by (cluster, service)
          (cman_problem{code="service-down"} * on (job, instance) group_left (cluster) cman:node) > 0
        for: 1m
        annotations: { summary: "{{ $labels.service }} of {{ $labels.cluster }} is down: see cman why" }
      # A failover may begin and end between two scrapes, so the nodes remember its time.
      - alert: ClusterServiceFailedOver
        expr: >
          time() - max by (cluster, service) (cman_service_failover_timestamp_seconds
          * on (job, instance) group_left (cluster) cman:node) < 15 * 60
        annotations: { summary: "{{ $labels.service }} of {{ $labels.cluster }} has failed over: see cman why" }
      # The range bridges the moments in which the service is starting on the next node.
      - alert: ClusterServiceUnhealthy
        expr: >
          max by (cluster, service)
          (max_over_time(cman_problem{code="service-unhealthy"}[5m])
          * on (job, instance) group_left (cluster) cman:node) > 0
        annotations: { summary: "{{ $labels.service }} of {{ $labels.cluster }} fails its check: see cman why" }
      - alert: ClusterProblem
        expr: cman:node and on (job, instance) cman_problems > 0
        for: 15m
        annotations: { summary: "cman status on {{ $labels.instance }} names a problem" }
      - alert: ClusterUnstable
        expr: >
          group by (cluster)
          (cman:node and on (job, instance) increase(cman_view_changes_total[1h]) > 6)
        annotations: { summary: "Nodes of {{ $labels.cluster }} join and leave often: see cman log" }
      - alert: ClusterPathLoss
        expr: cman_path_loss_ratio * on (job, instance) group_left (cluster) cman:node > 0.05
        for: 5m
        annotations: { summary: "{{ $labels.instance }} loses packets to {{ $labels.node }}" }
      - alert: ClusterKeyOld
        expr: >
          group by (cluster)
          (cman:node and on (job, instance) time() - cman_key_timestamp_seconds > 90 * 86400)
        annotations: { summary: "Replace the key of {{ $labels.cluster }}: cman key rotate" }
