# Alerts for berth. Load them with rule_files; docs/reference/metrics.md says how to scrape.
# severity: critical needs someone now, warning needs someone today.
# The annotation status has the code of the warning with which `berth status` shows the same problem, and the
# annotation runbook the command that prints the steps (docs/runbooks).
# Series of the leader lose their label instance, so that an alert goes on after a change of the leader.
# increase() misses what a counter had counted before its first scrape. So if berthd has started within a rule's window,
# the rule also looks at the counter's value. See "Query counters" in docs/reference/metrics.md.
groups:
  - name: berth
    rules:
      # Each target's node name. A target that's down keeps its last name, and one that was never up uses its address.
      - record: berth:node_name
        expr: >-
          topk by (job, instance) (1, group by (job, instance, node_name) (berth_build_info))
          or on (job, instance) (berth:node_name and on (job, instance) up)
          or on (job, instance) label_replace(group by (job, instance) (up{job="berth"}), "node_name", "$1", "instance", "(.*)")

      # Each GPU's node name and index. Only the leader exports them, so they're kept through an election.
      - record: berth:gpu_name
        expr: >-
          topk by (job, device) (1, group by (job, device, node_name, index) (berth_device_info)
          or on (job, device) group by (job, device, node_name, index) (last_over_time(berth_device_info[1h])))

      # Each node's own API requests in the last 5 minutes. A route's series appears with its first request, so a series
      # that is new counts with its whole value.
      - record: berth:api_requests:increase5m
        expr: >-
          sum by (job, instance, code) (
          increase(berth_api_requests_total{route!~"service|web app"}[5m]) > berth_api_requests_total
          or (berth_api_requests_total{route!~"service|web app"} unless berth_api_requests_total offset 5m)
          and on (job, instance) up offset 5m == 1
          or berth_api_requests_total{route!~"service|web app"} and on (job, instance) time() - process_start_time_seconds < 300
          or increase(berth_api_requests_total{route!~"service|web app"}[5m]))

      - alert: BerthDown
        expr: >-
          (up{job="berth"} == 0 unless on (job) count by (job) (up{job="berth"} == 0) > 3)
          * on (job, instance) group_left (node_name) berth:node_name
        for: 3m
        labels: {severity: critical}
        annotations:
          status: node_unreachable
          runbook: berth admin runbook node-unreachable
          summary: "Can't scrape berthd on {{ $labels.node_name }}"
          description: >-
            Containers keep running, but runs can't start or stop on this node. Check `systemctl status berthd`
            and `journalctl -u berthd -n 100` on the node. If berthd is running, its metrics address
            ({{ $labels.instance }}) is blocked.

      - alert: BerthManyDown
        expr: count by (job) (up{job="berth"} == 0) > 3
        for: 3m
        labels: {severity: critical}
        annotations:
          status: node_unreachable
          runbook: berth admin runbook node-unreachable
          summary: "Can't scrape berthd on {{ $value }} nodes"
          description: >-
            Look for a common cause, such as power, a network switch, or the scrape token or certificate. Run
            `berth status` to see whether the cluster can reach these nodes.

      - alert: BerthNoLeader
        expr: >-
          max by (job) (berth_raft_has_leader) == 0 or
          (max by (job) (berth_worker_connected_servers) == 0 unless on (job) berth_raft_has_leader)
        for: 1m
        labels: {severity: critical}
        annotations:
          status: no_leader
          runbook: berth admin runbook no-leader
          summary: "Cluster has no leader"
          description: >-
            All writes are blocked. A majority of servers must be up and able to reach each other. Check
            `berth status` and the berthd log on each server.

      - alert: BerthServerWithoutLeader
        expr: >-
          (berth_raft_has_leader == 0 and on (job) max by (job) (berth_raft_has_leader) == 1)
          * on (job, instance) group_left (node_name) berth:node_name
        for: 2m
        labels: {severity: warning}
        annotations:
          status: server_without_leader
          runbook: berth admin runbook no-leader
          summary: "Server {{ $labels.node_name }} can't find a leader"
          description: >-
            Requests to this server are blocked. Check its network connection and run `berth status` on another
            server.

      - alert: BerthServerBehind
        expr: >-
          (max by (job) (berth_raft_commit_index) - on (job) group_right () berth_raft_commit_index > 1000
          and on (job, instance) berth_raft_has_leader == 1)
          * on (job, instance) group_left (node_name) berth:node_name
        for: 5m
        labels: {severity: warning}
        annotations:
          status: server_behind
          runbook: berth admin runbook no-leader
          summary: "Server {{ $labels.node_name }} is {{ $value }} log entries behind"
          description: >-
            It's serving stale data and can't take over if another server fails. Check its disk, network and
            log. Run `berth admin cluster status` to see all servers.

      # A server that restarts and wins the election before its next scrape goes from 1 to 1. Only its term shows that.
      - alert: BerthLeaderChangesOften
        expr: >-
          sum by (job) (increase(berth_raft_terms_led_total[1h]) > berth_raft_terms_led_total
          or berth_raft_terms_led_total and on (job, instance) time() - process_start_time_seconds < 3600
          or increase(berth_raft_terms_led_total[1h])) > 5
          or changes(max by (job) (berth_raft_term and berth_raft_leader == 1)[1h:]) > 5
        labels: {severity: warning}
        annotations:
          status: leader_changes_often
          runbook: berth admin runbook no-leader
          summary: "Leader changed {{ printf \"%.0f\" $value }} times in the last hour"
          description: >-
            Each leader change delays writes by about a second. Common causes are slow disk fsyncs, packet loss
            and CPU starvation.

      - alert: BerthNodeNotReady
        expr: max by (job, node, node_name) (berth_node_reachable == 1) and on (job, node) berth_node_ready == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          status: node_not_ready
          runbook: berth admin runbook node-not-ready
          summary: "Node {{ $labels.node_name }} isn't ready"
          description: >-
            Existing runs continue, but new ones can't start. Run `berth admin node get {{ $labels.node_name }}`
            or query berth_node_not_ready_info for the reason. For runtime_unavailable, check containerd. For
            gpu_unavailable, check the driver with nvidia-smi.

      - alert: BerthNodeUnreachable
        expr: >-
          max by (job, node, node_name) (berth_node_reachable == 0 unless on (job, node) berth_node_fenced)
          unless on (job) count by (job) (max by (job, node, node_name) (berth_node_reachable == 0 unless on (job, node) berth_node_fenced)) > 3
        for: 2m
        labels: {severity: critical}
        annotations:
          status: node_unreachable
          runbook: berth admin runbook node-unreachable
          summary: "Node {{ $labels.node_name }} is unreachable"
          description: >-
            The node, its network or berthd is down. If the node is still up, its runs continue. Their devices
            stay allocated.

      - alert: BerthManyNodesUnreachable
        expr: count by (job) (max by (job, node, node_name) (berth_node_reachable == 0 unless on (job, node) berth_node_fenced)) > 3
        for: 2m
        labels: {severity: critical}
        annotations:
          status: node_unreachable
          runbook: berth admin runbook node-unreachable
          summary: "{{ $value }} nodes are unreachable"
          description: >-
            Look for a common cause, such as power or a network switch. Run `berth status` to list the nodes.

      - alert: BerthDriverUnresponsive
        expr: >-
          (berth_nvml_unresponsive == 1)
          * on (job, instance) group_left (node_name) berth:node_name
        for: 2m
        labels: {severity: critical}
        annotations:
          status: driver_silent
          runbook: berth admin runbook gpu-fault
          summary: "GPU driver on {{ $labels.node_name }} isn't responding"
          description: >-
            New GPU runs won't be scheduled on this node. Check whether nvidia-smi hangs, and search dmesg for
            NVRM and Xid. Reboot the node if the driver doesn't recover.

      - alert: BerthMetricsStale
        expr: >-
          (berth_nvml_last_success_timestamp_seconds > 0 and time() - berth_nvml_last_success_timestamp_seconds > 120
          unless berth_nvml_unresponsive == 1)
          * on (job, instance) group_left (node_name) berth:node_name
        for: 1m
        labels: {severity: warning}
        annotations:
          status: driver_silent
          runbook: berth admin runbook gpu-fault
          summary: "GPU metrics from {{ $labels.node_name }} are stale"
          description: >-
            GPU health may be out of date. Check the node's berthd log (component gpu) and whether nvidia-smi
            responds.

      - alert: BerthDriverProcessRestarts
        expr: >-
          (increase(berth_nvml_restarts_total[1h]) > 3
          or berth_nvml_restarts_total > 3 and on (job, instance) time() - process_start_time_seconds < 3600)
          * on (job, instance) group_left (node_name) berth:node_name
        labels: {severity: warning}
        annotations:
          status: driver_restarts
          runbook: berth admin runbook gpu-fault
          summary: "NVML helper process on {{ $labels.node_name }} keeps crashing"
          description: >-
            The driver library is crashing or hanging. berthd and containers aren't affected. Check dmesg, and
            run nvidia-smi to confirm that the driver and library versions match.

      - alert: BerthDeviceUnhealthy
        expr: >-
          max by (job, device, index, node, node_name, type) (berth_device_info) and on (job, device) berth_device_healthy == 0
          unless on (job, device) berth_device_unhealthy_info{reason=~"fabric_starting|nvlink_starting"}
          unless on (job, node) berth_node_reachable == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          status: device_unusable
          runbook: berth admin runbook gpu-fault
          summary: "GPU {{ $labels.index }} ({{ $labels.type }}) on node {{ $labels.node_name }} is unhealthy"
          description: >-
            This GPU is unschedulable or limited to single-GPU runs. Run
            `berth admin device get {{ $labels.device }}` to see the fault and how to fix it.

      # The reasons too_hot and memory_errors have alerts of their own.
      - alert: BerthDeviceNotice
        expr: >-
          max by (job, device, reason) (berth_device_notice_info{reason!~"too_hot|memory_errors"})
          * on (job, device) group_left (index, node, node_name) max by (job, device, index, node, node_name) (berth_device_info)
        for: 5m
        labels: {severity: warning}
        annotations:
          status: device_notice
          runbook: berth admin runbook gpu-fault
          summary: "GPU {{ $labels.index }} on {{ $labels.node_name }} needs attention ({{ $labels.reason }})"
          description: >-
            This GPU is still schedulable. Run `berth admin device get {{ $labels.device }}` for details and
            next steps.

      - alert: BerthDeviceStuck
        expr: max by (job, device, index, node, node_name) (berth_device_info) and on (job, device) berth_device_state{state="stuck"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          status: device_unusable
          runbook: berth admin runbook gpu-fault
          summary: "GPU {{ $labels.index }} on {{ $labels.node_name }} wasn't released by a finished run"
          description: >-
            A process can't be killed, or GPU memory wasn't freed. Run
            `berth admin device get {{ $labels.device }}` to find the process. If it's in state D, reboot the
            node.

      - alert: BerthDeviceReleasing
        expr: >-
          max by (job, device, index, node, node_name) (berth_device_info) and on (job, device) berth_device_state{state="releasing"} == 1
          unless on (job, node) berth_node_reachable == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          status: device_releasing
          runbook: berth admin runbook gpu-fault
          summary: "GPU {{ $labels.index }} on {{ $labels.node_name }} is taking a long time to release"
          description: >-
            The node hasn't confirmed that the finished run's processes have exited. Run
            `berth admin device get {{ $labels.device }}`, and check containerd and the node's network
            connection.

      - alert: BerthDeviceHot
        expr: >-
          (berth_device_throttled{reason=~"thermal|hardware_thermal"} == 1)
          * on (job, device) group_left (node_name, index) berth:gpu_name
        for: 15m
        labels: {severity: warning}
        annotations:
          status: device_notice
          runbook: berth admin runbook gpu-fault
          summary: "GPU {{ $labels.index }} on {{ $labels.node_name }} is thermally throttled"
          description: >-
            Runs on this GPU are slower than usual. Check the fans, air filters and room temperature.

      # The driver keeps this count, so it can grow while nobody scrapes it, or be above 0 when a GPU is first seen.
      - alert: BerthDeviceMemoryErrors
        expr: >-
          (increase(berth_device_ecc_errors_total{kind="uncorrected"}[1h]) > 0
          or berth_device_ecc_errors_total{kind="uncorrected"} > last_over_time(berth_device_ecc_errors_total[1d] offset 1h)
          or (berth_device_ecc_errors_total{kind="uncorrected"} > 0 unless last_over_time(berth_device_ecc_errors_total[1d] offset 1h))
          and on (job, instance) (up offset 1h == 1 or time() - process_start_time_seconds < 3600)
          or berth_device_row_remap_failed == 1)
          * on (job, device) group_left (node_name, index) berth:gpu_name
        labels: {severity: warning}
        annotations:
          status: device_notice
          runbook: berth admin runbook gpu-fault
          summary: "GPU {{ $labels.index }} on {{ $labels.node_name }} has uncorrectable memory errors"
          description: >-
            The affected application crashed or may be using corrupted data. Reset the GPU with
            `berth admin device repair`, and replace it if the errors come back.

      # The limit is that of DCGM for 16 lanes of PCIe 5: 31 replays in a minute.
      - alert: BerthDevicePCIeErrors
        expr: >-
          (rate(berth_device_pcie_replays_total[10m]) * 60 > 31)
          * on (job, device) group_left (node_name, index) berth:gpu_name
        for: 15m
        labels: {severity: warning}
        annotations:
          status: pcie_errors
          runbook: berth admin runbook gpu-fault
          summary: "GPU {{ $labels.index }} on {{ $labels.node_name }} has a high PCIe replay rate"
          description: >-
            Transfers to and from this GPU are slow, and it may fall off the bus. Power off the node and reseat
            the card and its riser.

      - alert: BerthDiskNearlyFull
        expr: >-
          (berth_disk_free_bytes / berth_disk_size_bytes < 0.1
          unless berth_disk_size_bytes{disk="images"} == on (job, instance) group_left () berth_disk_size_bytes{disk="data"})
          * on (job, instance) group_left (node_name) berth:node_name
        for: 10m
        labels: {severity: warning}
        annotations:
          status: node_check
          runbook: berth admin runbook node-not-ready
          summary: "The {{ $labels.disk }} disk on {{ $labels.node_name }} has only {{ $value | humanizePercentage }} free"
          description: >-
            On the images disk, berth has already removed every image that isn't in use or listed in
            images.keep. The data disk stores volumes, logs and the Raft log, so delete detached volumes
            (`berth volume ls`) or other files. berthd exits if it can't write the Raft log.

      - alert: BerthStorageNearlyPromised
        expr: >-
          max by (job, node, node_name) (berth_node_info)
          and on (job, node) berth_node_storage_allocated_bytes / berth_node_storage_allocatable_bytes > 0.9
        for: 1h
        labels: {severity: warning}
        annotations:
          status: storage_assigned
          runbook: berth admin runbook disk-full
          summary: "Storage on node {{ $labels.node_name }} is more than 90% allocated"
          description: >-
            New volumes may not fit even if the disk has free space. Run `berth volume ls` to find detached
            volumes you can delete.

      - alert: BerthVolumeLost
        expr: max by (job, node, node_name) (berth_node_info) and on (job, node) berth_volumes{state="lost"} > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          status: volumes_lost
          runbook: berth admin runbook volume-lost
          summary: "Volumes are missing from the disk on node {{ $labels.node_name }}"
          description: >-
            Instances that use these volumes can't start. Check that the data directory's filesystem is mounted.
            Run `berth volume ls` to see which volumes are missing.

      - alert: BerthBackupsLate
        expr: max by (job) (berth_backups_late) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          status: backup_late
          runbook: berth admin runbook volume-lost
          summary: "Backups of volumes, job logs or results are overdue"
          description: >-
            Recent changes would be lost if a node failed. Run `berth status` for the cause and
            `berth volume ls -A` to see the affected volumes.

      # A service in a crash loop is briefly up between crashes, which must not reset the alert.
      - alert: BerthServiceDown
        expr: >-
          max by (job, workspace, owner, service) (max_over_time(berth_service_down[2m]))
          * on (job, workspace) group_left (slug) max by (job, workspace, slug) (berth_workspace_info)
        for: 5m
        labels: {severity: warning}
        annotations:
          status: service_down
          runbook: berth admin runbook service-down
          summary: "Service {{ $labels.owner }}/{{ $labels.service }} in workspace {{ $labels.slug }} is refusing requests"
          description: >-
            It has failed, keeps crashing, isn't responding, has lost its node or GPU, or can't get the resources or
            budget to start. Run `berth status` for the cause.

      - alert: BerthRunsPendingLong
        expr: berth_runs_oldest_pending_timestamp_seconds > 0 and time() - berth_runs_oldest_pending_timestamp_seconds > 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          status: runs_pending_long
          runbook: berth admin runbook jobs-pending
          summary: "A run has been pending for more than an hour"
          description: >-
            Query berth_runs_pending_reason for a breakdown, or run `berth get NAME` for a specific run. If all
            GPUs are simply busy, no action is needed.

      - alert: BerthStartsFail
        expr: >-
          sum by (job, reason) (increase(berth_run_completions_total{phase="failed"}[30m]) > berth_run_completions_total
          or berth_run_completions_total{phase="failed"} and on (job, instance) time() - process_start_time_seconds < 1800
          or increase(berth_run_completions_total{phase="failed"}[30m])) >= 3
          and on (job, reason) last_over_time(berth_run_completions_total{phase="failed",
          reason=~"create_failed|disk_full|guard_unavailable|image_missing|network_failed|no_address|no_port|no_space|node_not_ready|pull_failed|registry_unavailable|share_unavailable|start_failed|unkillable|upload_failed|volume_corrupt|volume_failed"}[30m])
        labels: {severity: warning}
        annotations:
          status: starts_fail
          runbook: berth admin runbook node-not-ready
          summary: "Runs are failing to start ({{ $labels.reason }})"
          description: >-
            Run `berth status` to see the affected nodes and the latest error. The runbook explains reasons
            such as network_failed under "Common causes".

      - alert: BerthReportsFail
        expr: >-
          ((increase(berth_agent_reports_total{result="failed"}[5m]) >= 3
          or berth_agent_reports_total{result="failed"} >= 3 and on (job, instance) time() - process_start_time_seconds < 300)
          unless on (job, instance) (increase(berth_agent_reports_total{result="recorded"}[5m]) > 0
          or berth_agent_reports_total{result="recorded"} > 0 and on (job, instance) time() - process_start_time_seconds < 300)
          unless on (job, instance) (berth_raft_has_leader == 0 or berth_worker_connected_servers == 0)
          unless on (job) max by (job) (berth_raft_has_leader) == 0)
          * on (job, instance) group_left (node_name) berth:node_name
        for: 5m
        labels: {severity: warning}
        annotations:
          status: reports_fail
          runbook: berth admin runbook node-not-ready
          summary: "{{ $labels.node_name }} can't report to the cluster"
          description: >-
            The cluster isn't seeing changes on this node, so finished runs look active and free GPUs look busy.
            Reports are retried automatically. Check the berthd log (component agent).

      - alert: BerthQuarantinedContainers
        expr: >-
          (berth_agent_quarantined_containers > 0)
          * on (job, instance) group_left (node_name) berth:node_name
        for: 10m
        labels: {severity: warning}
        annotations:
          status: quarantined_containers
          runbook: berth admin runbook undo
          summary: "{{ $labels.node_name }} has quarantined containers ({{ $value }})"
          description: >-
            These containers don't belong to any known run, and their GPUs are unschedulable. See the runbook
            for how to inspect and remove them.

      - alert: BerthAPIErrors
        expr: >-
          (sum by (job, instance) (berth:api_requests:increase5m{code="5xx"})
          / sum by (job, instance) (berth:api_requests:increase5m) > 0.05
          unless on (job, instance) (berth_raft_has_leader == 0 or berth_worker_connected_servers == 0)
          unless on (job) max by (job) (berth_raft_has_leader) == 0)
          * on (job, instance) group_left (node_name) berth:node_name
        for: 10m
        labels: {severity: warning}
        annotations:
          status: api_errors
          runbook: berth admin runbook no-leader
          summary: "{{ $value | humanizePercentage }} of requests to {{ $labels.node_name }} are failing"
          description: >-
            A 503 means a node isn't responding. Any other error is a problem in berth. The berthd log
            (component api) lists each error with its request ID.

      - alert: BerthBudgetNearlyUsed
        expr: >-
          (berth_budget_spent_usd + berth_budget_reserved_usd) / (berth_budget_limit_usd > 0)
          * on (job, workspace) group_left (slug) max by (job, workspace, slug) (berth_workspace_info) >= 0.9
          or (berth_budget_spent_usd{workspace=""} + berth_budget_reserved_usd) / (berth_budget_limit_usd > 0) >= 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          status: budget_nearly_used
          runbook: berth admin runbook jobs-pending
          summary: "{{ with $labels.slug }}Workspace {{ . }}{{ else }}The cluster{{ end }} has spent or reserved {{ $value | humanizePercentage }} of its budget ({{ $labels.budget }})"
          description: >-
            Once the budget is exhausted, new runs can't start and active runs stop when their paid time runs
            out. Run `berth workspace usage {{ $labels.slug }}` to see usage and the next reset.

      - alert: BerthLeaseEndsSoon
        expr: berth_lease_min_remaining_seconds < 600
        for: 1m
        labels: {severity: warning}
        annotations:
          status: lease_overdue
          runbook: berth admin runbook node-not-ready
          summary: "A run's lease expires in {{ $value | humanizeDuration }} and hasn't been renewed"
          description: >-
            The run will stop when its lease expires. Either a budget is exhausted (see berth_run_warnings and
            `berth events`) or the node is unreachable (see `berth admin node ls`).

      - alert: BerthGuardDown
        expr: >-
          (berth_guard_up == 0)
          * on (job, instance) group_left (node_name) berth:node_name
        for: 1m
        labels: {severity: critical}
        annotations:
          status: node_check
          runbook: berth admin runbook node-not-ready
          summary: "berth-guard on {{ $labels.node_name }} isn't responding"
          description: >-
            Runs with a time or budget limit can't start on this node, and active runs may overrun their
            deadlines. Check `systemctl status berth-guard` and the berthd log (component guard).

      - alert: BerthNodeWarning
        expr: >-
          count by (job, code, reason) (berth_node_warning{severity!="info", reason!="guard",
          code!~"api_errors|driver_restarts|driver_silent|history_kept|leader_changes_often|pcie_errors|reports_fail|server_without_leader|snapshot_failed"}
          unless berth_node_warning{severity="warning", reason=~"disk_data|disk_images"})
        for: 15m
        labels: {severity: warning}
        annotations:
          status: node_check
          runbook: berth admin runbook node-not-ready
          summary: "Problem reported by {{ $value }} node(s): {{ $labels.code }} {{ $labels.reason }}"
          description: >-
            Run `berth status` to see the affected nodes and next steps. This alert covers problems found by
            berthd or `berth admin doctor` that don't have their own alert.

      # This counter is stored in the cluster state and moves with the leader, so increase() would count some denials
      # twice and others not at all.
      - alert: BerthStartsDenied
        expr: >-
          (max by (job, workspace, code) (berth_admission_denials_total{code!~"KILL_SWITCH_ACTIVE|WORKSPACE_ARCHIVED"})
          and on (job, workspace) time() - berth_workspace_created_timestamp_seconds < 1800
          or max by (job, workspace, code) (berth_admission_denials_total{code!~"KILL_SWITCH_ACTIVE|WORKSPACE_ARCHIVED"})
          - min by (job, workspace, code) (min_over_time(berth_admission_denials_total[30m])))
          * on (job, workspace) group_left (slug) max by (job, workspace, slug) (berth_workspace_info) > 30
        labels: {severity: warning}
        annotations:
          status: starts_denied
          runbook: berth admin runbook jobs-pending
          summary: "{{ printf \"%.0f\" $value }} starts denied in workspace {{ $labels.slug }} in the last 30 minutes ({{ $labels.code }})"
          description: >-
            Run `berth workspace usage {{ $labels.slug }}` to see the limit and current usage. A client retrying
            in a tight loop can also trigger this alert.

      - alert: BerthTimeUnpaid
        expr: >-
          sum by (job) (increase(berth_lease_overrun_seconds_total[1h]) > berth_lease_overrun_seconds_total
          or berth_lease_overrun_seconds_total and on (job, instance) time() - process_start_time_seconds < 3600
          or increase(berth_lease_overrun_seconds_total[1h])) > 1
        labels: {severity: warning}
        annotations:
          status: time_unpaid
          runbook: berth admin runbook node-not-ready
          summary: "Runs exceeded their paid time by {{ $value | humanizeDuration }}"
          description: >-
            These runs were stopped late because berth-guard wasn't responding, the node was suspended or
            CPU-starved, or a process couldn't be killed. Run `berth get RUN_ID` for details.

      - alert: BerthKillSwitchOn
        expr: >-
          max by (job, scope, workspace) (berth_kill_switch)
          * on (job, workspace) group_left (slug) max by (job, workspace, slug) (berth_workspace_info) == 1
          or max by (job, scope) (berth_kill_switch{scope="cluster"}) == 1
        for: 24h
        labels: {severity: warning}
        annotations:
          status: kill_switch
          runbook: berth admin runbook jobs-pending
          summary: "The kill switch for {{ with $labels.slug }}workspace {{ . }}{{ else }}the cluster{{ end }} has been on for a day"
          description: >-
            No runs can start in {{ if $labels.slug }}workspace {{ $labels.slug }}{{ else }}the
            cluster{{ end }}. To turn it off, run `berth workspace kill-switch off` or
            `berth admin cluster kill-switch off`.

      - alert: BerthHistoryKept
        expr: >-
          max by (job) (berth_history_export_failed) == 1 or
          max by (job) ((time() - (berth_history_oldest_run_timestamp_seconds > 0)) - berth_history_retention_seconds) > 2 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          status: history_kept
          runbook: berth admin runbook disk-full
          summary: "Finished runs aren't being deleted after history.keep_days"
          description: >-
            Exports to history.export are failing, so finished runs are piling up in the cluster state. Check
            `berth status` and the leader's log (component history). Make sure the export directory exists and
            has free space.

      - alert: BerthSnapshotFailed
        expr: >-
          (berth_saved_snapshot_failed == 1)
          * on (job, instance) group_left (node_name) berth:node_name
        for: 1h
        labels: {severity: warning}
        annotations:
          status: snapshot_failed
          runbook: berth admin runbook disk-full
          summary: "{{ $labels.node_name }} can't write scheduled snapshots"
          description: >-
            The cluster state is no longer being saved to snapshot files. Check `berth status` and the server's
            berthd log (component snapshots). Make sure snapshots.dir is writable and has free space.
