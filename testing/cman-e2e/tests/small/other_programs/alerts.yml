# Four clusters whose nodes have the same names. The healthy one must hide no alert of the others.
rule_files: [../../../../../docs/monitoring/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - { series: 'cman_up{job="healthy", instance="n1"}', values: 1x40 }
      - { series: 'cman_node_info{job="healthy", instance="n1", cluster="healthy", node="n1"}', values: 1x40 }
      - { series: 'cman_quorate{job="healthy", instance="n1"}', values: 1x40 }
      - { series: 'cman_member{job="healthy", instance="n1", node="n2"}', values: 1x40 }
      - { series: 'cman_reserve_nodes{job="healthy", instance="n1"}', values: 1x40 }
      - { series: 'cman_up{job="degraded", instance="n1"}', values: 1x40 }
      - { series: 'cman_node_info{job="degraded", instance="n1", cluster="degraded", node="n1"}', values: 1x40 }
      - { series: 'cman_quorate{job="degraded", instance="n1"}', values: 1x40 }
      - { series: 'cman_member{job="degraded", instance="n1", node="n2"}', values: 0x40 }
      - { series: 'cman_reserve_nodes{job="degraded", instance="n1"}', values: 0x40 }
      - { series: 'cman_fencing_failed{job="degraded", instance="n1", node="n2"}', values: 1x40 }
      - { series: 'cman_problem{code="service-down", job="degraded", instance="n1", service="web"}', values: 1x40 }
      - { series: 'cman_problems{job="degraded", instance="n1"}', values: 1x40 }
      - { series: 'cman_path_loss_ratio{job="degraded", instance="n1", node="n3"}', values: 0.5x40 }
      - { series: 'cman_view_changes_total{job="degraded", instance="n1"}', values: 0+1x40 }
      - { series: 'cman_key_timestamp_seconds{job="degraded", instance="n1"}', values: -8000000x40 }
      - { series: 'cman_up{job="split", instance="n1"}', values: 1x40 }
      - { series: 'cman_node_info{job="split", instance="n1", cluster="split", node="n1"}', values: 1x40 }
      - { series: 'cman_quorate{job="split", instance="n1"}', values: 0x40 }
      - { series: 'cman_member{job="split", instance="n1", node="n2"}', values: 0x40 }
      - { series: 'cman_up{job="off", instance="n1"}', values: 1x5 stale }
      - { series: 'cman_node_info{job="off", instance="n1", cluster="off", node="n1"}', values: 1x5 stale }
      - { series: 'cman_quorate{job="off", instance="n1"}', values: 1x5 stale }
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="ClusterDown", cluster="off"}', value: 1 }
          - { labels: '{alertname="ClusterDown", cluster="split"}', value: 1 }
          - { labels: '{alertname="ClusterNoQuorum", cluster="split"}', value: 1 }
          - { labels: '{alertname="ClusterNoReserve", cluster="degraded"}', value: 1 }
          - { labels: '{alertname="ClusterNodeAbsent", cluster="degraded"}', value: 1 }
          - { labels: '{alertname="ClusterFencingFailed", cluster="degraded"}', value: 1 }
          - { labels: '{alertname="ClusterServiceDown", cluster="degraded"}', value: 1 }
          - { labels: '{alertname="ClusterProblem", cluster="degraded"}', value: 1 }
          - { labels: '{alertname="ClusterUnstable", cluster="degraded"}', value: 1 }
          - { labels: '{alertname="ClusterPathLoss", cluster="degraded"}', value: 1 }
          - { labels: '{alertname="ClusterKeyOld", cluster="degraded"}', value: 1 }
  # No scrape sees db down, and web fails its check on one node after the other.
  - interval: 1m
    input_series:
      - { series: 'cman_node_info{job="a", instance="n1", cluster="a", node="n1"}', values: 1x40 }
      - { series: 'cman_service_failover_timestamp_seconds{job="a", instance="n1", service="db"}', values: _x5 290x35 }
      - { series: 'cman_problem{code="service-unhealthy", job="a", instance="n1", node="n1", service="web"}', values: 1 stale }
      - { series: 'cman_problem{code="service-unhealthy", job="a", instance="n1", node="n2", service="web"}', values: _x3 1 stale }
    promql_expr_test:
      - expr: count by (alertname, service) (ALERTS{alertstate="firing", service!=""})
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="ClusterServiceFailedOver", service="db"}', value: 1 }
          - { labels: '{alertname="ClusterServiceUnhealthy", service="web"}', value: 1 }
      - expr: ALERTS{service!=""}
        eval_time: 30m
        exp_samples: []
