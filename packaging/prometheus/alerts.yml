# Alerts for berth. Load them with rule_files; docs/reference/metrics.md says how to scrape.
# severity: critical needs someone now, warning needs someone today.
# The annotation status has the code of the warning with which `berth status` shows the same problem, and the
# annotation runbook the command that prints the steps (docs/runbooks).
# Series of the leader lose their label instance, so that an alert goes on after a change of the leader.
groups:
  - name: berth
    rules:
      - alert: BerthDown
        expr: up{job="berth"} == 0 unless on (job) count by (job) (up{job="berth"} == 0) > 3
        for: 3m
        labels: {severity: critical}
        annotations:
          status: node_unreachable
          runbook: berth admin runbook node-unreachable
          summary: "berthd on {{ $labels.instance }} can't be scraped"
          description: >-
            Containers go on, but no run starts or stops on this node. Run `systemctl status berthd`
            and `journalctl -u berthd -n 100` there. If berthd runs, its metrics address is blocked.

      - alert: BerthManyDown
        expr: count by (job) (up{job="berth"} == 0) > 3
        for: 3m
        labels: {severity: critical}
        annotations:
          status: node_unreachable
          runbook: berth admin runbook node-unreachable
          summary: "berthd on {{ $value }} nodes can't be scraped"
          description: >-
            Look for one cause: power, a switch, or the token or certificate for the scrapes. `berth status`
            says whether the cluster reaches these nodes.

      - alert: BerthNoLeader
        expr: >-
          max by (job) (berth_raft_has_leader) == 0 or
          (max by (job) (berth_worker_connected_servers) == 0 unless on (job) berth_raft_has_leader)
        for: 1m
        labels: {severity: critical}
        annotations:
          status: no_leader
          runbook: berth admin runbook no-leader
          summary: "the cluster has no leader"
          description: >-
            All changes wait. More than half of the servers must run and reach each other: see
            `berth status` and the log of berthd on each server.

      - alert: BerthServerWithoutLeader
        expr: berth_raft_has_leader == 0 and on (job) max by (job) (berth_raft_has_leader) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          status: server_without_leader
          runbook: berth admin runbook no-leader
          summary: "the server {{ $labels.instance }} knows no leader"
          description: >-
            Requests to this server wait. Check its network connection, and run `berth status` on
            another server.

      - alert: BerthServerBehind
        expr: >-
          max by (job) (berth_raft_commit_index) - on (job) group_right () berth_raft_commit_index > 1000
          and on (job, instance) berth_raft_has_leader == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          status: server_behind
          runbook: berth admin runbook no-leader
          summary: "the server {{ $labels.instance }} is {{ $value }} log entries behind"
          description: >-
            Its answers are old, and it is of no help if another server fails. Check its disk, its network
            and its log; `berth admin cluster status` shows all servers.

      - alert: BerthLeaderChangesOften
        expr: sum by (job) (increase(berth_raft_terms_led_total[1h])) > 5
        labels: {severity: warning}
        annotations:
          status: leader_changes_often
          runbook: berth admin runbook no-leader
          summary: "the leader changed {{ printf \"%.0f\" $value }} times in an hour"
          description: >-
            Each leader change delays writes by about a second. Usual causes are disks with a slow
            fsync, packet loss, or servers without free CPU.

      - alert: BerthNodeNotReady
        expr: max by (job, node, node_name) (berth_node_reachable == 1) and on (job, node) berth_node_ready == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          status: node_not_ready
          runbook: berth admin runbook node-not-ready
          summary: "node {{ $labels.node_name }} accepts no runs"
          description: >-
            `berth admin node get {{ $labels.node_name }}` says why; berth_node_not_ready_info has the reason.
            runtime_unavailable: look at containerd there; gpu_unavailable: look at the driver
            with nvidia-smi. Its runs go on.

      - alert: BerthNodeUnreachable
        expr: >-
          max by (job, node, node_name) (berth_node_reachable == 0 unless on (job, node) berth_node_fenced)
          unless on (job) count by (job) (max by (job, node, node_name) (berth_node_reachable == 0 unless on (job, node) berth_node_fenced)) > 3
        for: 2m
        labels: {severity: critical}
        annotations:
          status: node_unreachable
          runbook: berth admin runbook node-unreachable
          summary: "node {{ $labels.node_name }} is unreachable"
          description: >-
            The node is down, berthd doesn't run there, or the network is interrupted. Runs on the
            node go on if the node does; other runs don't get their devices.

      - alert: BerthManyNodesUnreachable
        expr: count by (job) (max by (job, node, node_name) (berth_node_reachable == 0 unless on (job, node) berth_node_fenced)) > 3
        for: 2m
        labels: {severity: critical}
        annotations:
          status: node_unreachable
          runbook: berth admin runbook node-unreachable
          summary: "{{ $value }} nodes are unreachable"
          description: >-
            Look for one cause, such as power or a switch. `berth status` names the nodes.

      - alert: BerthDriverUnresponsive
        expr: berth_nvml_unresponsive == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          status: driver_silent
          runbook: berth admin runbook gpu-fault
          summary: "the GPU driver of {{ $labels.instance }} doesn't answer"
          description: >-
            No new runs with GPUs are placed there. Check whether nvidia-smi hangs, and look for NVRM and Xid
            in dmesg. If the driver doesn't recover, reboot the node.

      - alert: BerthReadingsOld
        expr: >-
          berth_nvml_last_success_timestamp_seconds > 0 and time() - berth_nvml_last_success_timestamp_seconds > 120
          unless berth_nvml_unresponsive == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          status: driver_silent
          runbook: berth admin runbook gpu-fault
          summary: "the GPU readings of {{ $labels.instance }} are minutes old"
          description: >-
            The health of the GPUs may be out of date. See the log of berthd there, component gpu,
            and check whether nvidia-smi answers.

      - alert: BerthDriverProcessRestarts
        expr: increase(berth_nvml_restarts_total[1h]) > 3
        labels: {severity: warning}
        annotations:
          status: driver_restarts
          runbook: berth admin runbook gpu-fault
          summary: "the process that calls the GPU driver of {{ $labels.instance }} crashes repeatedly"
          description: >-
            The driver's library crashes or hangs. berthd and the containers aren't affected. See
            dmesg, and check with nvidia-smi that driver and library have the same version.

      - alert: BerthDeviceUnhealthy
        expr: >-
          max by (job, device, node, node_name, type) (berth_device_info) and on (job, device) berth_device_healthy == 0
          unless on (job, device) berth_device_unhealthy_info{reason=~"fabric_starting|nvlink_starting"}
          unless on (job, node) berth_node_reachable == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          status: device_unusable
          runbook: berth admin runbook gpu-fault
          summary: "GPU {{ $labels.device }} ({{ $labels.type }}) of node {{ $labels.node_name }} is unhealthy"
          description: >-
            No new run gets this GPU, or no run with several GPUs.
            `berth admin device get {{ $labels.device }}` shows the fault and what to do.

      # The reasons too_hot and memory_errors have alerts of their own.
      - alert: BerthDeviceNotice
        expr: >-
          max by (job, device, reason) (berth_device_notice_info{reason!~"too_hot|memory_errors"})
          * on (job, device) group_left (node, node_name) max by (job, device, node, node_name) (berth_device_info)
        for: 5m
        labels: {severity: warning}
        annotations:
          status: device_notice
          runbook: berth admin runbook gpu-fault
          summary: "GPU {{ $labels.device }} on {{ $labels.node_name }} needs attention ({{ $labels.reason }})"
          description: >-
            Runs still get this GPU. `berth admin device get {{ $labels.device }}` shows the finding and
            what to do.

      - alert: BerthDeviceStuck
        expr: max by (job, device, node, node_name) (berth_device_info) and on (job, device) berth_device_state{state="stuck"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          status: device_unusable
          runbook: berth admin runbook gpu-fault
          summary: "GPU {{ $labels.device }} on {{ $labels.node_name }} isn't released by an ended run"
          description: >-
            A process of the run can't be killed, or the GPU's memory isn't freed. `berth admin device get
            {{ $labels.device }}` names the process. A process in state D ends only with a reboot
            of the node.

      - alert: BerthDeviceReleasing
        expr: >-
          max by (job, device, node, node_name) (berth_device_info) and on (job, device) berth_device_state{state="releasing"} == 1
          unless on (job, node) berth_node_reachable == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          status: device_releasing
          runbook: berth admin runbook gpu-fault
          summary: "the release of GPU {{ $labels.device }} on {{ $labels.node_name }} takes long"
          description: >-
            The node hasn't confirmed that all processes of the ended run are gone. See
            `berth admin device get {{ $labels.device }}`, and check containerd and the node's connection.

      - alert: BerthDeviceHot
        expr: berth_device_throttled{reason=~"thermal|hardware_thermal"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          status: device_notice
          runbook: berth admin runbook gpu-fault
          summary: "GPU {{ $labels.device }} on {{ $labels.instance }} is slowed down by heat"
          description: >-
            Runs on this GPU are slow. Check fans, air filters and the temperature of the room.

      - alert: BerthDeviceMemoryErrors
        expr: increase(berth_device_ecc_errors_total{kind="uncorrected"}[1h]) > 0 or berth_device_row_remap_failed == 1
        labels: {severity: warning}
        annotations:
          status: device_notice
          runbook: berth admin runbook gpu-fault
          summary: "GPU {{ $labels.device }} on {{ $labels.instance }} has uncorrected memory errors"
          description: >-
            The affected application has ended or computes with wrong data. Reset the GPU with
            berth admin device repair. If the errors return, have the GPU replaced.

      # The limit is that of DCGM for 16 lanes of PCIe 5: 31 replays in a minute.
      - alert: BerthDevicePCIeErrors
        expr: rate(berth_device_pcie_replays_total[10m]) * 60 > 31
        for: 15m
        labels: {severity: warning}
        annotations:
          status: pcie_errors
          runbook: berth admin runbook gpu-fault
          summary: "GPU {{ $labels.device }} on {{ $labels.instance }} sends many PCIe packets again"
          description: >-
            Backups to and from this GPU are slow, and the GPU may fall off the bus. Turn the node
            off, and check the seat of the card and of its riser.

      - alert: BerthDiskNearlyFull
        expr: >-
          berth_disk_free_bytes / berth_disk_size_bytes < 0.1
          unless berth_disk_size_bytes{disk="images"} == on (job, instance) group_left () berth_disk_size_bytes{disk="data"}
        for: 10m
        labels: {severity: warning}
        annotations:
          status: node_check
          runbook: berth admin runbook node-not-ready
          summary: "the disk for {{ $labels.disk }} of {{ $labels.instance }} has {{ $value | humanizePercentage }} free"
          description: >-
            The disk "images" has only images that are in use or listed in images.keep; berth has
            removed the others. The disk "data" has volumes, logs and the Raft log: remove detached
            volumes (`berth volume ls`) or other files. berthd ends if it can't write its log.

      - alert: BerthStorageNearlyPromised
        expr: >-
          max by (job, node, node_name) (berth_node_info)
          and on (job, node) berth_node_storage_allocated_bytes / berth_node_storage_allocatable_bytes > 0.9
        for: 1h
        labels: {severity: warning}
        annotations:
          status: storage_assigned
          runbook: berth admin runbook disk-full
          summary: "more than 90 % of the storage of node {{ $labels.node_name }} is assigned"
          description: >-
            New volumes may not fit, even if the disk has free space. `berth volume ls` lists
            detached volumes, which can be removed.

      - alert: BerthVolumeLost
        expr: max by (job, node, node_name) (berth_node_info) and on (job, node) berth_volumes{state="lost"} > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          status: volumes_lost
          runbook: berth admin runbook volume-lost
          summary: "volumes of node {{ $labels.node_name }} are missing on its disk"
          description: >-
            The instances of these volumes don't start. Check that the file system of the data
            directory is mounted. `berth volume ls` lists the missing volumes.

      - alert: BerthBackupsLate
        expr: max by (job) (berth_backups_late) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          status: backup_late
          runbook: berth admin runbook volume-lost
          summary: "volumes, or logs and results of jobs, have no recent backup"
          description: >-
            Their newer files would be lost with their node. `berth status` has the cause, and
            `berth volume ls -A` marks the volumes.

      - alert: BerthRunsPendingLong
        expr: berth_runs_oldest_pending_timestamp_seconds > 0 and time() - berth_runs_oldest_pending_timestamp_seconds > 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          status: runs_pending_long
          runbook: berth admin runbook work-waits
          summary: "a run has been pending for more than an hour"
          description: >-
            berth_runs_pending_reason has the reasons, and `berth get NAME` explains one
            run. If all GPUs are in use, there is nothing to repair.

      - alert: BerthStartsFail
        expr: >-
          sum by (job, reason) (increase(berth_run_ends_total{phase="failed",
          reason=~"create_failed|disk_full|guard_unavailable|image_missing|network_failed|no_address|no_port|no_space|node_not_ready|pull_failed|registry_unavailable|share_unavailable|start_failed|unkillable|upload_failed|volume_corrupt|volume_failed"}[30m])) >= 3
        labels: {severity: warning}
        annotations:
          status: starts_fail
          runbook: berth admin runbook node-not-ready
          summary: "runs fail with reason {{ $labels.reason }}"
          description: >-
            `berth status` names the nodes and quotes the latest error. The runbook has the reasons,
            such as network_failed, under "Health checks".

      - alert: BerthReportsFail
        expr: >-
          increase(berth_agent_reports_total{result="failed"}[5m]) >= 3
          unless on (job, instance) increase(berth_agent_reports_total{result="recorded"}[5m]) > 0
          unless on (job, instance) (berth_raft_has_leader == 0 or berth_worker_connected_servers == 0)
          unless on (job) max by (job) (berth_raft_has_leader) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          status: reports_fail
          runbook: berth admin runbook node-not-ready
          summary: "the reports of {{ $labels.instance }} fail"
          description: >-
            The cluster doesn't know of changes on this node: ended runs look alive, and free GPUs
            look used. The reports are sent again. See the log of berthd, component agent.

      - alert: BerthQuarantinedContainers
        expr: berth_agent_quarantined_containers > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          status: quarantined_containers
          runbook: berth admin runbook undo
          summary: "{{ $value }} containers on {{ $labels.instance }} belong to no run that the cluster knows"
          description: >-
            No run gets the GPUs of these containers. The runbook explains how to inspect and
            remove quarantined containers.

      - alert: BerthAPIErrors
        expr: >-
          sum by (job, instance) (rate(berth_api_requests_total{code="5xx"}[5m])) / sum by (job, instance) (rate(berth_api_requests_total[5m])) > 0.05
          unless on (job, instance) (berth_raft_has_leader == 0 or berth_worker_connected_servers == 0)
          unless on (job) max by (job) (berth_raft_has_leader) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          status: api_errors
          runbook: berth admin runbook no-leader
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.instance }} fail"
          description: >-
            Status 503 means that a node doesn't answer. All other errors are faults of berth;
            the log of berthd, component api, has each error with its request id.

      - alert: BerthBudgetNearlyUsed
        expr: >-
          (berth_budget_spent_usd + berth_budget_reserved_usd) / (berth_budget_limit_usd > 0)
          * on (job, workspace) group_left (slug) max by (job, workspace, slug) (berth_workspace_info) >= 0.9
          or (berth_budget_spent_usd{workspace=""} + berth_budget_reserved_usd) / (berth_budget_limit_usd > 0) >= 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          status: budget_nearly_used
          runbook: berth admin runbook work-waits
          summary: "{{ $value | humanizePercentage }} of a budget ({{ $labels.budget }}) of workspace {{ $labels.slug }} is spent or reserved"
          description: >-
            When the budget is used up, no run starts, and running runs end with their paid time.
            `berth workspace usage {{ $labels.slug }}` shows the usage and the next reset. An
            alert without a workspace is about the cluster's budget.

      - alert: BerthLeaseEndsSoon
        expr: berth_lease_min_remaining_seconds < 600
        for: 1m
        labels: {severity: warning}
        annotations:
          status: lease_overdue
          runbook: berth admin runbook node-not-ready
          summary: "the lease of a run ends in {{ $value | humanizeDuration }} and isn't renewed"
          description: >-
            The run ends with its lease. Either a budget can't pay for more time (berth_run_warnings
            has the reason, `berth events` the run), or the node is unreachable (`berth admin node ls`).

      - alert: BerthGuardDown
        expr: berth_guard_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          status: node_check
          runbook: berth admin runbook node-not-ready
          summary: "the guard of {{ $labels.instance }} doesn't answer"
          description: >-
            No run with a lease starts there, and running runs may not end at their deadline. See
            `systemctl status berth-guard` there, and the log of berthd, component guard.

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
          summary: "{{ $value }} nodes report the problem {{ $labels.code }} {{ $labels.reason }}"
          description: >-
            `berth status` names the nodes and says what to do. This alert has the findings of `berth admin doctor`
            and of berthd that have no alert of their own.

      - alert: BerthStartsDenied
        expr: >-
          sum by (job, workspace, code) (increase(berth_admission_denials_total{code!~"KILL_SWITCH_ACTIVE|WORKSPACE_ARCHIVED"}[30m]))
          * on (job, workspace) group_left (slug) max by (job, workspace, slug) (berth_workspace_info) > 30
        labels: {severity: warning}
        annotations:
          status: starts_denied
          runbook: berth admin runbook work-waits
          summary: "{{ printf \"%.0f\" $value }} starts of workspace {{ $labels.slug }} were denied in half an hour: {{ $labels.code }}"
          description: >-
            `berth workspace usage {{ $labels.slug }}` shows the limit and its usage. A program
            that repeats a start without a pause causes this alert too.

      - alert: BerthTimeUnpaid
        expr: sum by (job) (increase(berth_unpaid_seconds_total[1h])) > 1
        labels: {severity: warning}
        annotations:
          status: time_unpaid
          runbook: berth admin runbook node-not-ready
          summary: "runs have lived {{ $value | humanizeDuration }} beyond their paid time"
          description: >-
            The nodes have ended these runs late: the guard didn't answer, the node was suspended or
            had no free CPU, or a process couldn't be killed. `berth get` shows unpaid_ms.

      - alert: BerthKillSwitchOn
        expr: >-
          max by (job, scope, workspace) (berth_kill_switch)
          * on (job, workspace) group_left (slug) max by (job, workspace, slug) (berth_workspace_info) == 1
          or max by (job, scope) (berth_kill_switch{scope="cluster"}) == 1
        for: 24h
        labels: {severity: warning}
        annotations:
          status: kill_switch
          runbook: berth admin runbook work-waits
          summary: "a kill switch ({{ $labels.scope }}) has been on for a day"
          description: >-
            No run starts in {{ if $labels.slug }}workspace {{ $labels.slug }}{{ else }}the whole cluster{{ end }}.
            To switch it off: `berth workspace kill-switch off` or `berth admin cluster kill-switch off`.

      - alert: BerthHistoryKept
        expr: >-
          max by (job) (berth_history_failed) == 1 or
          max by (job) ((time() - (berth_history_oldest_run_timestamp_seconds > 0)) - berth_history_retention_seconds) > 2 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          status: history_kept
          runbook: berth admin runbook disk-full
          summary: "ended runs aren't deleted after history.keep_days"
          description: >-
            Their export to history.export fails, so the runs stay in the state, which grows.
            `berth status` and the leader's log, component history, have the reason. The export's
            directory must exist, and its disk must have free space.

      - alert: BerthSnapshotFailed
        expr: berth_saved_snapshot_failed == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          status: snapshot_failed
          runbook: berth admin runbook disk-full
          summary: "{{ $labels.instance }} can't write its scheduled snapshots"
          description: >-
            The cluster's state isn't saved to files any more. `berth status` and the log of that
            berthd, component snapshots, have the reason. snapshots.dir must be writable, and its
            disk must have free space.
