# Each alert has at least two tests: in one the alert must fire, in the other ("…, silent") it must not.
# An alert on a counter also has a test ("…, first increment") in which the series first appears above 0.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: BerthDown
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1 stale'
      - series: 'up{job="berth",instance="h1:7182"}'
        values: '0x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthDown", alertstate="firing", instance="h1:7182", job="berth", severity="critical", node_name="h1"}'
            value: 1
  - name: BerthDown, silent
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1 stale'
      - series: 'up{job="berth",instance="h1:7182"}'
        values: '1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples: []
  - name: BerthManyDown
    interval: 1m
    input_series:
      - series: 'up{job="berth",instance="h0:7182"}'
        values: '0x30'
      - series: 'up{job="berth",instance="h1:7182"}'
        values: '0x30'
      - series: 'up{job="berth",instance="h2:7182"}'
        values: '0x30'
      - series: 'up{job="berth",instance="h3:7182"}'
        values: '0x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthManyDown", alertstate="firing", job="berth", severity="critical"}'
            value: 1
  - name: BerthManyDown, silent
    interval: 1m
    input_series:
      - series: 'up{job="berth",instance="h0:7182"}'
        values: '0 1x30'
      - series: 'up{job="berth",instance="h1:7182"}'
        values: '0 1x30'
      - series: 'up{job="berth",instance="h2:7182"}'
        values: '0 1x30'
      - series: 'up{job="berth",instance="h3:7182"}'
        values: '0 1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples: []
  - name: BerthNoLeader
    interval: 1m
    input_series:
      - series: 'berth_raft_has_leader{job="berth",instance="h1:7182"}'
        values: '0x30'
      - series: 'berth_raft_has_leader{job="berth",instance="h2:7182"}'
        values: '0x30'
      - series: 'berth_worker_connected_servers{job="berth",instance="w1:7182"}'
        values: '2x30'
      - series: 'berth_agent_reports_total{job="berth",instance="h1:7182",result="failed"}'
        values: '0+9x30'
      - series: 'berth_api_requests_total{job="berth",instance="h1:7182",code="5xx"}'
        values: '0+9x30'
      - series: 'berth_agent_reports_total{job="berth",instance="w1:7182",result="failed"}'
        values: '0+9x30'
      - series: 'berth_api_requests_total{job="berth",instance="w1:7182",code="5xx"}'
        values: '0+9x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthNoLeader", alertstate="firing", job="berth", severity="critical"}'
            value: 1
  # The leader isn't scraped, and a worker is cut off.
  - name: BerthNoLeader, silent
    interval: 1m
    input_series:
      - series: 'berth_raft_leader{job="berth",instance="h1:7182"}'
        values: '0x30'
      - series: 'berth_raft_has_leader{job="berth",instance="h1:7182"}'
        values: '1x30'
      - series: 'berth_worker_connected_servers{job="berth",instance="w1:7182"}'
        values: '0x30'
      - series: 'berth_agent_reports_total{job="berth",instance="w1:7182",result="failed"}'
        values: '0+9x30'
      - series: 'berth_api_requests_total{job="berth",instance="w1:7182",code="5xx"}'
        values: '0+9x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples: []
  - name: BerthNoLeader, all servers are down
    interval: 1m
    input_series:
      - series: 'berth_worker_connected_servers{job="berth",instance="w1:7182"}'
        values: '0x30'
      - series: 'berth_worker_connected_servers{job="berth",instance="w2:7182"}'
        values: '0x30'
      - series: 'berth_agent_reports_total{job="berth",instance="w1:7182",result="failed"}'
        values: '0+9x30'
      - series: 'berth_api_requests_total{job="berth",instance="w1:7182",code="5xx"}'
        values: '0+9x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthNoLeader", alertstate="firing", job="berth", severity="critical"}'
            value: 1
  - name: BerthNoLeader, silent with workers only
    interval: 1m
    input_series:
      - series: 'berth_worker_connected_servers{job="berth",instance="w1:7182"}'
        values: '3x30'
      - series: 'berth_worker_connected_servers{job="berth",instance="w2:7182"}'
        values: '0x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples: []
  - name: BerthServerWithoutLeader
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x30'
      - series: 'berth_build_info{job="berth",instance="h2:7182",node_name="h2"}'
        values: '1x30'
      - series: 'berth_raft_has_leader{job="berth",instance="h1:7182"}'
        values: '0x30'
      - series: 'berth_raft_has_leader{job="berth",instance="h2:7182"}'
        values: '1x30'
      - series: 'berth_agent_reports_total{job="berth",instance="h1:7182",result="failed"}'
        values: '0+9x30'
      - series: 'berth_api_requests_total{job="berth",instance="h1:7182",code="5xx"}'
        values: '0+9x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthServerWithoutLeader", alertstate="firing", instance="h1:7182", job="berth", severity="warning", node_name="h1"}'
            value: 1
  - name: BerthServerWithoutLeader, silent
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x30'
      - series: 'berth_raft_has_leader{job="berth",instance="h1:7182"}'
        values: '0x1 1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples: []
  - name: BerthServerBehind
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x30'
      - series: 'berth_build_info{job="berth",instance="h2:7182",node_name="h2"}'
        values: '1x30'
      - series: 'berth_raft_commit_index{job="berth",instance="h1:7182"}'
        values: '5000x30'
      - series: 'berth_raft_commit_index{job="berth",instance="h2:7182"}'
        values: '10x30'
      - series: 'berth_raft_has_leader{job="berth",instance="h1:7182"}'
        values: '1x30'
      - series: 'berth_raft_has_leader{job="berth",instance="h2:7182"}'
        values: '1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthServerBehind", alertstate="firing", instance="h2:7182", job="berth", severity="warning", node_name="h2"}'
            value: 1
  - name: BerthServerBehind, silent
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x30'
      - series: 'berth_build_info{job="berth",instance="h2:7182",node_name="h2"}'
        values: '1x30'
      - series: 'berth_raft_commit_index{job="berth",instance="h1:7182"}'
        values: '5000x30'
      - series: 'berth_raft_commit_index{job="berth",instance="h2:7182"}'
        values: '4900x30'
      - series: 'berth_raft_has_leader{job="berth",instance="h1:7182"}'
        values: '1x30'
      - series: 'berth_raft_has_leader{job="berth",instance="h2:7182"}'
        values: '1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples: []
  - name: BerthLeaderChangesOften
    interval: 1m
    input_series:
      - series: 'berth_raft_terms_led_total{job="berth",instance="h1:7182"}'
        values: '0+1x60'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1h
        exp_samples:
          - labels: 'ALERTS{alertname="BerthLeaderChangesOften", alertstate="firing", job="berth", severity="warning"}'
            value: 1
  - name: BerthLeaderChangesOften, first increment
    interval: 1m
    input_series:
      - series: 'process_start_time_seconds{job="berth",instance="h1:7182"}'
        values: '_x5 290x35'
      - series: 'berth_raft_terms_led_total{job="berth",instance="h1:7182"}'
        values: '_x5 6x5'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthLeaderChangesOften", alertstate="firing", job="berth", severity="warning"}'
            value: 1
  - name: BerthLeaderChangesOften, restarts between scrapes
    interval: 1m
    input_series:
      - series: 'berth_raft_terms_led_total{job="berth",instance="h1:7182"}'
        values: '1x10'
      - series: 'berth_raft_leader{job="berth",instance="h1:7182"}'
        values: '1x10'
      - series: 'berth_raft_term{job="berth",instance="h1:7182"}'
        values: '1+1x10'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthLeaderChangesOften", alertstate="firing", job="berth", severity="warning"}'
            value: 1
  - name: BerthLeaderChangesOften, silent
    interval: 1m
    input_series:
      - series: 'berth_raft_terms_led_total{job="berth",instance="h1:7182"}'
        values: '1x60'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1h
        exp_samples: []
  - name: BerthNodeNotReady
    interval: 1m
    input_series:
      - series: 'berth_node_ready{job="berth",instance="h1:7182",node="n1"}'
        values: '0x30'
      - series: 'berth_node_reachable{job="berth",instance="h1:7182",node="n1",node_name="gpu-1"}'
        values: '1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthNodeNotReady", alertstate="firing", node_name="gpu-1", job="berth", node="n1", severity="critical"}'
            value: 1
  - name: BerthNodeNotReady, silent
    interval: 1m
    input_series:
      - series: 'berth_node_ready{job="berth",instance="h1:7182",node="n1"}'
        values: '0x3 1x30'
      - series: 'berth_node_reachable{job="berth",instance="h1:7182",node="n1",node_name="gpu-1"}'
        values: '1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples: []
  - name: BerthNodeUnreachable
    interval: 1m
    input_series:
      - series: 'berth_node_reachable{job="berth",instance="h1:7182",node="n1",node_name="gpu-1"}'
        values: '0x30'
      - series: 'berth_node_ready{job="berth",instance="h1:7182",node="n1"}'
        values: '0x30'
      - series: 'berth_device_info{index="0",job="berth",instance="h1:7182",type="T4",device="GPU-a",node="n1",node_name="gpu-1"}'
        values: '1x30'
      - series: 'berth_device_healthy{job="berth",instance="h1:7182",device="GPU-a"}'
        values: '0x30'
      - series: 'berth_device_state{job="berth",instance="h1:7182",device="GPU-a",state="releasing"}'
        values: '1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthNodeUnreachable", alertstate="firing", node_name="gpu-1", job="berth", node="n1", severity="critical"}'
            value: 1
  - name: BerthNodeUnreachable, silent
    interval: 1m
    input_series:
      - series: 'berth_node_reachable{job="berth",instance="h1:7182",node="n1",node_name="gpu-1"}'
        values: '1x30'
      - series: 'berth_node_reachable{job="berth",instance="h1:7182",node="n2",node_name="gpu-2"}'
        values: '0x30'
      - series: 'berth_node_fenced{job="berth",instance="h1:7182",node="n2"}'
        values: '1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples: []
  - name: BerthManyNodesUnreachable
    interval: 1m
    input_series:
      - series: 'berth_node_reachable{job="berth",instance="h1:7182",node="n0",node_name="gpu-0"}'
        values: '0x30'
      - series: 'berth_node_reachable{job="berth",instance="h1:7182",node="n1",node_name="gpu-1"}'
        values: '0x30'
      - series: 'berth_node_reachable{job="berth",instance="h1:7182",node="n2",node_name="gpu-2"}'
        values: '0x30'
      - series: 'berth_node_reachable{job="berth",instance="h1:7182",node="n3",node_name="gpu-3"}'
        values: '0x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthManyNodesUnreachable", alertstate="firing", job="berth", severity="critical"}'
            value: 1
  - name: BerthManyNodesUnreachable, silent
    interval: 1m
    input_series:
      - series: 'berth_node_reachable{job="berth",instance="h1:7182",node="n0",node_name="gpu-0"}'
        values: '0 1x30'
      - series: 'berth_node_reachable{job="berth",instance="h1:7182",node="n1",node_name="gpu-1"}'
        values: '0 1x30'
      - series: 'berth_node_reachable{job="berth",instance="h1:7182",node="n2",node_name="gpu-2"}'
        values: '0 1x30'
      - series: 'berth_node_reachable{job="berth",instance="h1:7182",node="n3",node_name="gpu-3"}'
        values: '0 1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples: []
  - name: BerthDriverUnresponsive
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x30'
      - series: 'berth_nvml_unresponsive{job="berth",instance="h1:7182"}'
        values: '1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthDriverUnresponsive", alertstate="firing", instance="h1:7182", job="berth", severity="critical", node_name="h1"}'
            value: 1
  - name: BerthDriverUnresponsive, silent
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x30'
      - series: 'berth_nvml_unresponsive{job="berth",instance="h1:7182"}'
        values: '1 0x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples: []
  - name: BerthMetricsStale
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x30'
      - series: 'berth_nvml_last_success_timestamp_seconds{job="berth",instance="h1:7182"}'
        values: '60x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthMetricsStale", alertstate="firing", instance="h1:7182", job="berth", severity="warning", node_name="h1"}'
            value: 1
  - name: BerthMetricsStale, silent
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x30'
      - series: 'berth_build_info{job="berth",instance="no-driver:7182",node_name="no-driver"}'
        values: '1x30'
      - series: 'berth_nvml_last_success_timestamp_seconds{job="berth",instance="h1:7182"}'
        values: '60+60x30'
      - series: 'berth_nvml_last_success_timestamp_seconds{job="berth",instance="no-driver:7182"}'
        values: '0x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples: []
  - name: BerthDriverProcessRestarts
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x1500'
      - series: 'berth_nvml_restarts_total{job="berth",instance="h1:7182"}'
        values: '0+1x60'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1h
        exp_samples:
          - labels: 'ALERTS{alertname="BerthDriverProcessRestarts", alertstate="firing", instance="h1:7182", job="berth", severity="warning", node_name="h1"}'
            value: 1
  - name: BerthDriverProcessRestarts, first increment
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x40'
      - series: 'process_start_time_seconds{job="berth",instance="h1:7182"}'
        values: '_x5 290x35'
      - series: 'berth_nvml_restarts_total{job="berth",instance="h1:7182"}'
        values: '_x5 4x5'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthDriverProcessRestarts", alertstate="firing", job="berth", severity="warning", instance="h1:7182", node_name="h1"}'
            value: 1
  - name: BerthDriverProcessRestarts, old count is silent
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x40'
      - series: 'process_start_time_seconds{job="berth",instance="h1:7182"}'
        values: '-90000x40'
      - series: 'berth_nvml_restarts_total{job="berth",instance="h1:7182"}'
        values: '_x5 4x5'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 8m
        exp_samples: []
  - name: BerthDriverProcessRestarts, silent
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x1500'
      - series: 'berth_nvml_restarts_total{job="berth",instance="h1:7182"}'
        values: '0 1x60'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1h
        exp_samples: []
  - name: BerthDeviceUnhealthy
    interval: 1m
    input_series:
      - series: 'berth_device_healthy{job="berth",instance="h1:7182",device="GPU-a"}'
        values: '0x30'
      - series: 'berth_device_info{index="0",job="berth",instance="h1:7182",type="T4",device="GPU-a",node="n1",node_name="gpu-1"}'
        values: '1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthDeviceUnhealthy", alertstate="firing", device="GPU-a", node_name="gpu-1", job="berth", node="n1", severity="critical", type="T4", index="0"}'
            value: 1
  - name: BerthDeviceUnhealthy, silent
    interval: 1m
    input_series:
      - series: 'berth_device_healthy{job="berth",instance="h1:7182",device="GPU-b"}'
        values: '0x30'
      - series: 'berth_device_info{index="0",job="berth",instance="h1:7182",device="GPU-b",node="n1",type="H100",model="NVIDIA H100"}'
        values: '1x30'
      - series: 'berth_device_unhealthy_info{job="berth",instance="h1:7182",device="GPU-b",reason="fabric_starting"}'
        values: '1x30'
      - series: 'berth_device_healthy{job="berth",instance="h1:7182",device="GPU-a"}'
        values: '1x30'
      - series: 'berth_device_info{index="0",job="berth",instance="h1:7182",device="GPU-a",node="n1",type="T4",model="Tesla T4"}'
        values: '1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples: []
  - name: BerthDeviceUnhealthy, after a change of the leader
    interval: 1m
    input_series:
      - series: 'berth_device_healthy{job="berth",instance="h1:7182",device="GPU-a"}'
        values: '0x5 stale'
      - series: 'berth_device_info{index="0",job="berth",instance="h1:7182",type="T4",device="GPU-a",node="n1",node_name="gpu-1"}'
        values: '1x5 stale'
      - series: 'berth_device_healthy{job="berth",instance="h2:7182",device="GPU-a"}'
        values: '_x5 0x5'
      - series: 'berth_device_info{index="0",job="berth",instance="h2:7182",type="T4",device="GPU-a",node="n1",node_name="gpu-1"}'
        values: '_x5 1x5'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthDeviceUnhealthy", alertstate="firing", device="GPU-a", node_name="gpu-1", job="berth", node="n1", severity="critical", type="T4", index="0"}'
            value: 1
  - name: BerthDeviceNotice
    interval: 1m
    input_series:
      - series: 'berth_device_notice_info{job="berth",instance="h1:7182",device="GPU-a",reason="slow"}'
        values: '1x10'
      - series: 'berth_device_info{index="0",job="berth",instance="h1:7182",type="T4",device="GPU-a",node="n1",node_name="gpu-1"}'
        values: '1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthDeviceNotice", alertstate="firing", device="GPU-a", node_name="gpu-1", job="berth", node="n1", reason="slow", severity="warning", index="0"}'
            value: 1
  - name: BerthDeviceNotice, silent
    interval: 1m
    input_series:
      - series: 'berth_device_notice_info{job="berth",instance="h1:7182",device="GPU-a",reason="slow"}'
        values: '1x2 stale'
      - series: 'berth_device_info{index="0",job="berth",instance="h1:7182",type="T4",device="GPU-a",node="n1",node_name="gpu-1"}'
        values: '1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 6m
        exp_samples: []
  - name: BerthDeviceStuck
    interval: 1m
    input_series:
      - series: 'berth_device_state{job="berth",instance="h1:7182",device="GPU-a",state="stuck"}'
        values: '1x30'
      - series: 'berth_device_info{index="0",job="berth",instance="h1:7182",type="T4",device="GPU-a",node="n1",node_name="gpu-1"}'
        values: '1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthDeviceStuck", alertstate="firing", device="GPU-a", node_name="gpu-1", job="berth", node="n1", severity="critical", index="0"}'
            value: 1
  - name: BerthDeviceStuck, silent
    interval: 1m
    input_series:
      - series: 'berth_device_state{job="berth",instance="h1:7182",device="GPU-a",state="stuck"}'
        values: '0x30'
      - series: 'berth_device_state{job="berth",instance="h1:7182",device="GPU-a",state="held"}'
        values: '1x30'
      - series: 'berth_device_info{index="0",job="berth",instance="h1:7182",type="T4",device="GPU-a",node="n1",node_name="gpu-1"}'
        values: '1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples: []
  - name: BerthDeviceReleasing
    interval: 1m
    input_series:
      - series: 'berth_device_state{job="berth",instance="h1:7182",device="GPU-a",state="releasing"}'
        values: '1x30'
      - series: 'berth_device_info{index="0",job="berth",instance="h1:7182",type="T4",device="GPU-a",node="n1",node_name="gpu-1"}'
        values: '1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthDeviceReleasing", alertstate="firing", device="GPU-a", node_name="gpu-1", job="berth", node="n1", severity="warning", index="0"}'
            value: 1
  - name: BerthDeviceReleasing, silent
    interval: 1m
    input_series:
      - series: 'berth_device_state{job="berth",instance="h1:7182",device="GPU-a",state="releasing"}'
        values: '1x10 0x30'
      - series: 'berth_device_info{index="0",job="berth",instance="h1:7182",type="T4",device="GPU-a",node="n1",node_name="gpu-1"}'
        values: '1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples: []
  - name: BerthDeviceHot
    interval: 1m
    input_series:
      - series: 'berth_device_info{job="berth",instance="h1:7182",device="GPU-a",index="0",node_name="h1"}'
        values: '1x30'
      - series: 'berth_device_throttled{job="berth",instance="h1:7182",device="GPU-a",reason="thermal"}'
        values: '1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthDeviceHot", alertstate="firing", device="GPU-a", instance="h1:7182", job="berth", reason="thermal", severity="warning", index="0", node_name="h1"}'
            value: 1
  - name: BerthDeviceHot, silent
    interval: 1m
    input_series:
      - series: 'berth_device_info{job="berth",instance="h1:7182",device="GPU-a",index="0",node_name="h1"}'
        values: '1x30'
      - series: 'berth_device_throttled{job="berth",instance="h1:7182",device="GPU-a",reason="power_cap"}'
        values: '1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples: []
  - name: BerthDeviceMemoryErrors
    interval: 1m
    input_series:
      - series: 'berth_device_info{job="berth",instance="h1:7182",device="GPU-a",index="0",node_name="h1"}'
        values: '1x30'
      - series: 'berth_device_ecc_errors_total{job="berth",instance="h1:7182",device="GPU-a",kind="uncorrected"}'
        values: '0x20 1x40'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthDeviceMemoryErrors", alertstate="firing", device="GPU-a", instance="h1:7182", job="berth", kind="uncorrected", severity="warning", index="0", node_name="h1"}'
            value: 1
  - name: BerthDeviceMemoryErrors, first increment
    interval: 1m
    input_series:
      - series: 'berth_device_info{job="berth",instance="h1:7182",device="GPU-a",index="0",node_name="h1"}'
        values: '1x90'
      - series: 'process_start_time_seconds{job="berth",instance="h1:7182"}'
        values: '_x5 290x35'
      - series: 'berth_device_ecc_errors_total{job="berth",instance="h1:7182",device="GPU-a",kind="uncorrected"}'
        values: '_x5 1x5'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthDeviceMemoryErrors", alertstate="firing", job="berth", severity="warning", instance="h1:7182", node_name="h1", device="GPU-a", index="0", kind="uncorrected"}'
            value: 1
  - name: BerthDeviceMemoryErrors, first sample of a GPU
    interval: 1m
    input_series:
      - series: 'berth_device_info{job="berth",instance="h1:7182",device="GPU-a",index="0",node_name="h1"}'
        values: '1x90'
      - series: 'up{job="berth",instance="h1:7182"}'
        values: '1x70'
      - series: 'berth_device_ecc_errors_total{job="berth",instance="h1:7182",device="GPU-a",kind="uncorrected"}'
        values: '_x65 1x5'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 65m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthDeviceMemoryErrors", alertstate="firing", job="berth", severity="warning", instance="h1:7182", node_name="h1", device="GPU-a", index="0", kind="uncorrected"}'
            value: 1
  - name: BerthDeviceMemoryErrors, after a long gap
    interval: 1m
    input_series:
      - series: 'berth_device_info{job="berth",instance="h1:7182",device="GPU-a",index="0",node_name="h1"}'
        values: '1x90'
      - series: 'berth_device_ecc_errors_total{job="berth",instance="h1:7182",device="GPU-a",kind="uncorrected"}'
        values: '0 stale _x63 1x5'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 65m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthDeviceMemoryErrors", alertstate="firing", job="berth", severity="warning", instance="h1:7182", node_name="h1", device="GPU-a", index="0", kind="uncorrected"}'
            value: 1
  - name: BerthDeviceMemoryErrors, old errors are silent after a restart
    interval: 1m
    input_series:
      - series: 'berth_device_info{job="berth",instance="h1:7182",device="GPU-a",index="0",node_name="h1"}'
        values: '1x90'
      - series: 'process_start_time_seconds{job="berth",instance="h1:7182"}'
        values: '-90000x64 3890x5'
      - series: 'berth_device_ecc_errors_total{job="berth",instance="h1:7182",device="GPU-a",kind="uncorrected"}'
        values: '5x70'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 68m
        exp_samples: []
  - name: BerthDeviceMemoryErrors, silent
    interval: 1m
    input_series:
      - series: 'berth_device_info{job="berth",instance="h1:7182",device="GPU-a",index="0",node_name="h1"}'
        values: '1x30'
      - series: 'berth_device_ecc_errors_total{job="berth",instance="h1:7182",device="GPU-a",kind="corrected"}'
        values: '0+1x60'
      - series: 'berth_device_ecc_errors_total{job="berth",instance="h1:7182",device="GPU-a",kind="uncorrected"}'
        values: '5x60'
      - series: 'berth_device_row_remap_failed{job="berth",instance="h1:7182",device="GPU-a"}'
        values: '0x60'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples: []
  - name: BerthDevicePCIeErrors
    interval: 1m
    input_series:
      - series: 'berth_device_info{job="berth",instance="h1:7182",device="GPU-a",index="0",node_name="h1"}'
        values: '1x30'
      - series: 'berth_device_pcie_replays_total{job="berth",instance="h1:7182",device="GPU-a"}'
        values: '0+40x60'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthDevicePCIeErrors", alertstate="firing", device="GPU-a", instance="h1:7182", job="berth", severity="warning", index="0", node_name="h1"}'
            value: 1
  # Only a rate that lasts fires this alert, so the first value makes no difference.
  - name: BerthDevicePCIeErrors, first increment
    interval: 1m
    input_series:
      - series: 'berth_device_info{job="berth",instance="h1:7182",device="GPU-a",index="0",node_name="h1"}'
        values: '1x90'
      - series: 'berth_device_pcie_replays_total{job="berth",instance="h1:7182",device="GPU-a"}'
        values: '_x5 400+400x20'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 22m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthDevicePCIeErrors", alertstate="firing", job="berth", severity="warning", instance="h1:7182", node_name="h1", device="GPU-a", index="0"}'
            value: 1
  - name: BerthDevicePCIeErrors, silent
    interval: 1m
    input_series:
      - series: 'berth_device_info{job="berth",instance="h1:7182",device="GPU-a",index="0",node_name="h1"}'
        values: '1x30'
      - series: 'berth_device_info{job="berth",instance="h1:7182",device="GPU-b",index="0",node_name="h1"}'
        values: '1x30'
      - series: 'berth_device_pcie_replays_total{job="berth",instance="h1:7182",device="GPU-a"}'
        values: '0+20x60'
      - series: 'berth_device_pcie_replays_total{job="berth",instance="h1:7182",device="GPU-b"}'
        values: '0x25 9000x35'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples: []
  - name: BerthDiskNearlyFull
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x30'
      - series: 'berth_disk_free_bytes{job="berth",instance="h1:7182",node="n1",disk="images"}'
        values: '5x30'
      - series: 'berth_disk_size_bytes{job="berth",instance="h1:7182",node="n1",disk="images"}'
        values: '100x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthDiskNearlyFull", alertstate="firing", disk="images", instance="h1:7182", job="berth", node="n1", severity="warning", node_name="h1"}'
            value: 1
  - name: BerthDiskNearlyFull, silent
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x30'
      - series: 'berth_disk_free_bytes{job="berth",instance="h1:7182",node="n1",disk="data"}'
        values: '15x30'
      - series: 'berth_disk_size_bytes{job="berth",instance="h1:7182",node="n1",disk="data"}'
        values: '100x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples: []
  - name: BerthDiskNearlyFull, once for one disk
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x30'
      - series: 'berth_disk_free_bytes{job="berth",instance="h1:7182",node="n1",disk="data"}'
        values: '5x30'
      - series: 'berth_disk_size_bytes{job="berth",instance="h1:7182",node="n1",disk="data"}'
        values: '100x30'
      - series: 'berth_disk_free_bytes{job="berth",instance="h1:7182",node="n1",disk="images"}'
        values: '5x30'
      - series: 'berth_disk_size_bytes{job="berth",instance="h1:7182",node="n1",disk="images"}'
        values: '100x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthDiskNearlyFull", alertstate="firing", disk="data", instance="h1:7182", job="berth", node="n1", severity="warning", node_name="h1"}'
            value: 1
  - name: BerthStorageNearlyPromised
    interval: 1m
    input_series:
      - series: 'berth_node_storage_allocated_bytes{job="berth",instance="h1:7182",node="n1"}'
        values: '95x90'
      - series: 'berth_node_storage_allocatable_bytes{job="berth",instance="h1:7182",node="n1"}'
        values: '100x90'
      - series: 'berth_node_info{job="berth",instance="h1:7182",node="n1",node_name="gpu-1"}'
        values: '1x90'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 70m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthStorageNearlyPromised", alertstate="firing", node_name="gpu-1", job="berth", node="n1", severity="warning"}'
            value: 1
  - name: BerthStorageNearlyPromised, silent
    interval: 1m
    input_series:
      - series: 'berth_node_storage_allocated_bytes{job="berth",instance="h1:7182",node="n1"}'
        values: '85x90'
      - series: 'berth_node_storage_allocatable_bytes{job="berth",instance="h1:7182",node="n1"}'
        values: '100x90'
      - series: 'berth_node_info{job="berth",instance="h1:7182",node="n1",node_name="gpu-1"}'
        values: '1x90'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 70m
        exp_samples: []
  - name: BerthVolumeLost
    interval: 1m
    input_series:
      - series: 'berth_volumes{job="berth",instance="h1:7182",node="n1",state="lost"}'
        values: '1x30'
      - series: 'berth_node_info{job="berth",instance="h1:7182",node="n1",node_name="gpu-1"}'
        values: '1x90'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthVolumeLost", alertstate="firing", node_name="gpu-1", job="berth", node="n1", severity="critical"}'
            value: 1
  - name: BerthVolumeLost, silent
    interval: 1m
    input_series:
      - series: 'berth_volumes{job="berth",instance="h1:7182",node="n1",state="lost"}'
        values: '0x30'
      - series: 'berth_volumes{job="berth",instance="h1:7182",node="n1",state="detached"}'
        values: '4x30'
      - series: 'berth_node_info{job="berth",instance="h1:7182",node="n1",node_name="gpu-1"}'
        values: '1x90'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples: []
  - name: BerthBackupsLate
    interval: 1m
    input_series:
      - series: 'berth_backups_late{job="berth",instance="h1:7182"}'
        values: '2x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthBackupsLate", alertstate="firing", job="berth", severity="warning"}'
            value: 1
  - name: BerthBackupsLate, silent
    interval: 1m
    input_series:
      - series: 'berth_backups_late{job="berth",instance="h1:7182"}'
        values: '0x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples: []
  - name: BerthServiceDown
    interval: 1m
    input_series:
      - series: 'berth_workspace_info{job="berth",instance="h1:7182",workspace="w1",slug="vision"}'
        values: '1x30'
      # The service is up for a minute, and then down for another reason.
      - series: 'berth_service_down{job="berth",instance="h1:7182",workspace="w1",owner="anna",service="qwen",reason="crash_loop"}'
        values: '1 1 1 stale'
      - series: 'berth_service_down{job="berth",instance="h1:7182",workspace="w1",owner="anna",service="qwen",reason="failed"}'
        values: '_x4 1x26'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthServiceDown", alertstate="firing", job="berth", owner="anna", service="qwen", severity="warning", slug="vision", workspace="w1"}'
            value: 1
  - name: BerthServiceDown, silent
    interval: 1m
    input_series:
      - series: 'berth_workspace_info{job="berth",instance="h1:7182",workspace="w1",slug="vision"}'
        values: '1x30'
      - series: 'berth_service_down{job="berth",instance="h1:7182",workspace="w1",owner="anna",service="qwen",reason="queued"}'
        values: '1 1 stale'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 6m
        exp_samples: []
  - name: BerthRunsPendingLong
    interval: 1m
    input_series:
      - series: 'berth_runs_oldest_pending_timestamp_seconds{job="berth",instance="h1:7182"}'
        values: '60x90'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 70m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthRunsPendingLong", alertstate="firing", instance="h1:7182", job="berth", severity="warning"}'
            value: 1
  - name: BerthRunsPendingLong, silent
    interval: 1m
    input_series:
      - series: 'berth_runs_oldest_pending_timestamp_seconds{job="berth",instance="h1:7182"}'
        values: '0x90'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 70m
        exp_samples: []
  - name: BerthStartsFail
    interval: 1m
    input_series:
      - series: 'berth_run_completions_total{job="berth",instance="h1:7182",phase="failed",reason="create_failed"}'
        values: '0+1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthStartsFail", alertstate="firing", job="berth", reason="create_failed", severity="warning"}'
            value: 1
  - name: BerthStartsFail, first increment
    interval: 1m
    input_series:
      - series: 'process_start_time_seconds{job="berth",instance="h1:7182"}'
        values: '_x5 290x35'
      - series: 'berth_run_completions_total{job="berth",instance="h1:7182",phase="failed",reason="pull_failed"}'
        values: '_x5 3x5'
      - series: 'berth_run_completions_total{job="berth",instance="h1:7182",phase="failed",reason="exited"}'
        values: '_x5 9x5'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthStartsFail", alertstate="firing", job="berth", severity="warning", reason="pull_failed"}'
            value: 1
  - name: BerthStartsFail, silent
    interval: 1m
    input_series:
      - series: 'berth_run_completions_total{job="berth",instance="h1:7182",phase="failed",reason="exited"}'
        values: '0+1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples: []
  - name: BerthStartsFail, network
    interval: 1m
    input_series:
      - series: 'berth_run_completions_total{job="berth",instance="h1:7182",phase="failed",reason="network_failed"}'
        values: '0+1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthStartsFail", alertstate="firing", job="berth", reason="network_failed", severity="warning"}'
            value: 1
  - name: BerthReportsFail
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x30'
      - series: 'berth_agent_reports_total{job="berth",instance="h1:7182",result="failed"}'
        values: '0+2x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthReportsFail", alertstate="firing", instance="h1:7182", job="berth", result="failed", severity="warning", node_name="h1"}'
            value: 1
  - name: BerthReportsFail, first increment
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x40'
      - series: 'process_start_time_seconds{job="berth",instance="h1:7182"}'
        values: '_x5 290x35'
      - series: 'berth_agent_reports_total{job="berth",instance="h1:7182",result="failed"}'
        values: '_x5 3+1x10'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 9m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthReportsFail", alertstate="firing", job="berth", severity="warning", instance="h1:7182", node_name="h1", result="failed"}'
            value: 1
  - name: BerthReportsFail, silent
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x30'
      - series: 'berth_agent_reports_total{job="berth",instance="h1:7182",result="failed"}'
        values: '0 1x30'
      - series: 'berth_agent_reports_total{job="berth",instance="h1:7182",result="recorded"}'
        values: '0+9x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples: []
  - name: BerthQuarantinedContainers
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x30'
      - series: 'berth_agent_quarantined_containers{job="berth",instance="h1:7182"}'
        values: '2x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthQuarantinedContainers", alertstate="firing", instance="h1:7182", job="berth", severity="warning", node_name="h1"}'
            value: 1
  - name: BerthQuarantinedContainers, silent
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x30'
      - series: 'berth_agent_quarantined_containers{job="berth",instance="h1:7182"}'
        values: '2x5 0x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples: []
  - name: BerthAPIErrors
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x30'
      - series: 'berth_api_requests_total{job="berth",instance="h1:7182",code="5xx",route="/a",method="GET"}'
        values: '0+6x30'
      - series: 'berth_api_requests_total{job="berth",instance="h1:7182",code="2xx",route="/a",method="GET"}'
        values: '0+54x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthAPIErrors", alertstate="firing", instance="h1:7182", job="berth", severity="warning", node_name="h1"}'
            value: 1
  # Each route fails only once.
  - name: BerthAPIErrors, first increment
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x40'
      - series: 'up{job="berth",instance="h1:7182"}'
        values: '1x30'
      - series: 'berth_api_requests_total{job="berth",instance="h1:7182",code="2xx",route="/a",method="GET"}'
        values: '0+1x30'
      - series: 'berth_api_requests_total{job="berth",instance="h1:7182",code="5xx",route="/b",method="GET"}'
        values: '_x6 1x20'
      - series: 'berth_api_requests_total{job="berth",instance="h1:7182",code="5xx",route="/c",method="GET"}'
        values: '_x10 1x20'
      - series: 'berth_api_requests_total{job="berth",instance="h1:7182",code="5xx",route="/d",method="GET"}'
        values: '_x14 1x20'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 16m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthAPIErrors", alertstate="firing", job="berth", severity="warning", instance="h1:7182", node_name="h1"}'
            value: 1
  - name: BerthAPIErrors, silent
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x30'
      - series: 'berth_api_requests_total{job="berth",instance="h1:7182",code="5xx",route="/a",method="GET"}'
        values: '0+1x30'
      # Something keeps polling a sleeping service.
      - series: 'berth_api_requests_total{job="berth",instance="h1:7182",code="5xx",route="service",method="GET"}'
        values: '0+54x30'
      - series: 'berth_api_requests_total{job="berth",instance="h1:7182",code="4xx",route="/a",method="GET"}'
        values: '0+54x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples: []
  - name: BerthBudgetNearlyUsed
    interval: 1m
    input_series:
      - series: 'berth_workspace_info{job="berth",instance="h1:7182",workspace="w1",slug="vision"}'
        values: '1x30'
      - series: 'berth_budget_limit_usd{job="berth",instance="h1:7182",budget="workspace_daily",workspace="w1"}'
        values: '10x30'
      - series: 'berth_budget_spent_usd{job="berth",instance="h1:7182",budget="workspace_daily",workspace="w1"}'
        values: '5x30'
      - series: 'berth_budget_reserved_usd{job="berth",instance="h1:7182",budget="workspace_daily",workspace="w1"}'
        values: '4x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthBudgetNearlyUsed", alertstate="firing", budget="workspace_daily", instance="h1:7182", job="berth", severity="warning", slug="vision", workspace="w1"}'
            value: 1
  - name: BerthBudgetNearlyUsed, of the cluster
    interval: 1m
    input_series:
      - series: 'berth_budget_limit_usd{job="berth",instance="h1:7182",budget="cluster_daily"}'
        values: '10x30'
      - series: 'berth_budget_spent_usd{job="berth",instance="h1:7182",budget="cluster_daily"}'
        values: '5x30'
      - series: 'berth_budget_reserved_usd{job="berth",instance="h1:7182",budget="cluster_daily"}'
        values: '4x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthBudgetNearlyUsed", alertstate="firing", budget="cluster_daily", instance="h1:7182", job="berth", severity="warning"}'
            value: 1
  - name: BerthBudgetNearlyUsed, silent
    interval: 1m
    input_series:
      - series: 'berth_workspace_info{job="berth",instance="h1:7182",workspace="w1",slug="vision"}'
        values: '1x30'
      - series: 'berth_budget_limit_usd{job="berth",instance="h1:7182",budget="workspace_daily",workspace="w1"}'
        values: '10x30'
      - series: 'berth_budget_spent_usd{job="berth",instance="h1:7182",budget="workspace_daily",workspace="w1"}'
        values: '5x30'
      - series: 'berth_budget_reserved_usd{job="berth",instance="h1:7182",budget="workspace_daily",workspace="w1"}'
        values: '3.9x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples: []
  - name: BerthLeaseEndsSoon
    interval: 1m
    input_series:
      - series: 'berth_lease_min_remaining_seconds{job="berth",instance="h1:7182"}'
        values: '660-60x9'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthLeaseEndsSoon", alertstate="firing", instance="h1:7182", job="berth", severity="warning"}'
            value: 1
  - name: BerthLeaseEndsSoon, silent
    interval: 1m
    input_series:
      - series: 'berth_lease_min_remaining_seconds{job="berth",instance="h1:7182"}'
        values: '1700-60x4 _x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 6m
        exp_samples: []
  - name: BerthGuardDown
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x30'
      - series: 'berth_guard_up{job="berth",instance="h1:7182"}'
        values: '1 0x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthGuardDown", alertstate="firing", instance="h1:7182", job="berth", severity="critical", node_name="h1"}'
            value: 1
  - name: BerthGuardDown, silent
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x30'
      - series: 'berth_guard_up{job="berth",instance="h1:7182"}'
        values: '1 0 1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples: []
  - name: BerthNodeWarning
    interval: 1m
    input_series:
      - series: 'berth_node_warning{job="berth",instance="h1:7182",code="node_check",reason="clock",severity="warning"}'
        values: '1x30'
      - series: 'berth_node_warning{job="berth",instance="h2:7182",code="node_check",reason="clock",severity="warning"}'
        values: '1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthNodeWarning", alertstate="firing", code="node_check", job="berth", reason="clock", severity="warning"}'
            value: 1
  - name: BerthNodeWarning, silent
    interval: 1m
    input_series:
      - series: 'berth_node_warning{job="berth",instance="h1:7182",code="snapshots_unsafe",reason="none",severity="info"}'
        values: '1x30'
      - series: 'berth_node_warning{job="berth",instance="h1:7182",code="reports_fail",reason="none",severity="warning"}'
        values: '1x30'
      - series: 'berth_node_warning{job="berth",instance="h1:7182",code="node_check",reason="disk_data",severity="warning"}'
        values: '1x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples: []
  - name: BerthStartsDenied
    interval: 1m
    input_series:
      - series: 'berth_workspace_info{job="berth",instance="h1:7182",workspace="w1",slug="vision"}'
        values: '1x60'
      - series: 'berth_admission_denials_total{job="berth",instance="h1:7182",workspace="w1",code="USER_DAILY_BUDGET_EXCEEDED"}'
        values: '0+2x60'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthStartsDenied", alertstate="firing", code="USER_DAILY_BUDGET_EXCEEDED", job="berth", severity="warning", slug="vision", workspace="w1"}'
            value: 1
  - name: BerthStartsDenied, first increment
    interval: 1m
    input_series:
      - series: 'berth_workspace_info{job="berth",instance="h1:7182",workspace="w1",slug="vision"}'
        values: '_x5 1x5'
      - series: 'berth_workspace_created_timestamp_seconds{job="berth",instance="h1:7182",workspace="w1"}'
        values: '_x5 290x5'
      - series: 'berth_admission_denials_total{job="berth",instance="h1:7182",workspace="w1",code="USER_DAILY_BUDGET_EXCEEDED"}'
        values: '_x5 31x5'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthStartsDenied", alertstate="firing", job="berth", severity="warning", code="USER_DAILY_BUDGET_EXCEEDED", slug="vision", workspace="w1"}'
            value: 1
  - name: BerthStartsDenied, across a change of the leader
    interval: 1m
    input_series:
      - series: 'berth_workspace_info{job="berth",instance="h1:7182",workspace="w1",slug="vision"}'
        values: '1x4 stale'
      - series: 'berth_admission_denials_total{job="berth",instance="h1:7182",workspace="w1",code="USER_DAILY_BUDGET_EXCEEDED"}'
        values: '700x4 stale'
      - series: 'berth_workspace_info{job="berth",instance="h2:7182",workspace="w1",slug="vision"}'
        values: '_x5 1x5'
      - series: 'berth_admission_denials_total{job="berth",instance="h2:7182",workspace="w1",code="USER_DAILY_BUDGET_EXCEEDED"}'
        values: '_x5 731x5'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthStartsDenied", alertstate="firing", job="berth", severity="warning", code="USER_DAILY_BUDGET_EXCEEDED", slug="vision", workspace="w1"}'
            value: 1
  - name: BerthStartsDenied, a leader that returns is silent
    interval: 1m
    input_series:
      - series: 'berth_workspace_info{job="berth",instance="h1:7182",workspace="w1",slug="vision"}'
        values: '1x15'
      - series: 'berth_admission_denials_total{job="berth",instance="h1:7182",workspace="w1",code="USER_DAILY_BUDGET_EXCEEDED"}'
        values: '700x4 stale _x4 720x5'
      - series: 'berth_admission_denials_total{job="berth",instance="h2:7182",workspace="w1",code="USER_DAILY_BUDGET_EXCEEDED"}'
        values: '_x5 700+5x4 stale'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 12m
        exp_samples: []
  - name: BerthStartsDenied, a restored snapshot is silent
    interval: 1m
    input_series:
      - series: 'berth_workspace_info{job="berth",instance="h1:7182",workspace="w1",slug="vision"}'
        values: '1x10'
      - series: 'berth_admission_denials_total{job="berth",instance="h1:7182",workspace="w1",code="USER_DAILY_BUDGET_EXCEEDED"}'
        values: '700x4 600x5'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 8m
        exp_samples: []
  - name: BerthStartsDenied, silent
    interval: 1m
    input_series:
      - series: 'berth_workspace_info{job="berth",instance="h1:7182",workspace="w1",slug="vision"}'
        values: '1x60'
      - series: 'berth_admission_denials_total{job="berth",instance="h1:7182",workspace="w1",code="USER_DAILY_BUDGET_EXCEEDED"}'
        values: '700+0.5x60'
      - series: 'berth_admission_denials_total{job="berth",instance="h1:7182",workspace="w1",code="KILL_SWITCH_ACTIVE"}'
        values: '0+9x60'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples: []
  - name: BerthTimeUnpaid
    interval: 1m
    input_series:
      - series: 'berth_lease_overrun_seconds_total{job="berth",instance="h1:7182"}'
        values: '0+0.1x90'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 80m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthTimeUnpaid", alertstate="firing", job="berth", severity="warning"}'
            value: 1
  - name: BerthTimeUnpaid, first increment
    interval: 1m
    input_series:
      - series: 'process_start_time_seconds{job="berth",instance="h1:7182"}'
        values: '_x5 290x35'
      - series: 'berth_lease_overrun_seconds_total{job="berth",instance="h1:7182"}'
        values: '_x5 20x5'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthTimeUnpaid", alertstate="firing", job="berth", severity="warning"}'
            value: 1
  - name: BerthTimeUnpaid, same count after a restart
    interval: 1m
    input_series:
      - series: 'process_start_time_seconds{job="berth",instance="h1:7182"}'
        values: '-90000x4 290x5'
      - series: 'berth_lease_overrun_seconds_total{job="berth",instance="h1:7182"}'
        values: '20x10'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthTimeUnpaid", alertstate="firing", job="berth", severity="warning"}'
            value: 1
  - name: BerthTimeUnpaid, silent
    interval: 1m
    input_series:
      - series: 'berth_lease_overrun_seconds_total{job="berth",instance="h1:7182"}'
        values: '50+0.01x90'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 80m
        exp_samples: []
  - name: BerthKillSwitchOn
    interval: 1m
    input_series:
      - series: 'berth_workspace_info{job="berth",instance="h1:7182",workspace="w1",slug="vision"}'
        values: '1x1500'
      - series: 'berth_kill_switch{job="berth",instance="h1:7182",scope="workspace",workspace="w1"}'
        values: '1x1500'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1442m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthKillSwitchOn", alertstate="firing", job="berth", scope="workspace", severity="warning", slug="vision", workspace="w1"}'
            value: 1
  - name: BerthKillSwitchOn, of the cluster
    interval: 1m
    input_series:
      - series: 'berth_kill_switch{job="berth",instance="h1:7182",scope="cluster"}'
        values: '1x1500'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1442m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthKillSwitchOn", alertstate="firing", job="berth", scope="cluster", severity="warning"}'
            value: 1
  - name: BerthKillSwitchOn, silent
    interval: 1m
    input_series:
      - series: 'berth_workspace_info{job="berth",instance="h1:7182",workspace="w1",slug="vision"}'
        values: '1x600'
      - series: 'berth_kill_switch{job="berth",instance="h1:7182",scope="workspace",workspace="w1"}'
        values: '1x600'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples: []
  # The clock of promtool starts at 0. The negative retention makes the run overdue by two days at
  # that time.
  - name: BerthHistoryKept
    interval: 1m
    input_series:
      - series: 'berth_history_oldest_run_timestamp_seconds{job="berth",instance="h1:7182"}'
        values: '1x90'
      - series: 'berth_history_retention_seconds{job="berth",instance="h1:7182"}'
        values: '-172800x90'
      - series: 'berth_history_export_failed{job="berth",instance="h1:7182"}'
        values: '0x90'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 70m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthHistoryKept", alertstate="firing", job="berth", severity="warning"}'
            value: 1
  - name: BerthHistoryKept, silent
    interval: 1m
    input_series:
      - series: 'berth_history_oldest_run_timestamp_seconds{job="berth",instance="h1:7182"}'
        values: '0x90'
      - series: 'berth_history_retention_seconds{job="berth",instance="h1:7182"}'
        values: '-172800x90'
      - series: 'berth_history_export_failed{job="berth",instance="h1:7182"}'
        values: '0x90'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 70m
        exp_samples: []
  - name: BerthHistoryKept, an export fails
    interval: 1m
    input_series:
      - series: 'berth_history_oldest_run_timestamp_seconds{job="berth",instance="h1:7182"}'
        values: '0x90'
      - series: 'berth_history_retention_seconds{job="berth",instance="h1:7182"}'
        values: '-172800x90'
      - series: 'berth_history_export_failed{job="berth",instance="h1:7182"}'
        values: '1x90'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 70m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthHistoryKept", alertstate="firing", job="berth", severity="warning"}'
            value: 1
  - name: BerthSnapshotFailed
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x70'
      - series: 'berth_saved_snapshot_failed{job="berth",instance="h1:7182"}'
        values: '1x90'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 70m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthSnapshotFailed", alertstate="firing", job="berth", instance="h1:7182", severity="warning", node_name="h1"}'
            value: 1
  - name: BerthSnapshotFailed, silent
    interval: 1m
    input_series:
      - series: 'berth_build_info{job="berth",instance="h1:7182",node_name="h1"}'
        values: '1x70'
      - series: 'berth_saved_snapshot_failed{job="berth",instance="h1:7182"}'
        values: '0x90'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 70m
        exp_samples: []
  - name: a target that was never up is named by its address
    interval: 1m
    input_series:
      - series: 'up{job="berth",instance="10.0.0.7:7182"}'
        values: '0x30'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="BerthDown", alertstate="firing", instance="10.0.0.7:7182", job="berth", severity="critical", node_name="10.0.0.7:7182"}'
            value: 1
