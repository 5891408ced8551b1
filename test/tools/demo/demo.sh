#!/usr/bin/env bash
# The story that "make demo" tells. "as USER COMMAND" shows a command, runs it, and shows its output. The lines after it
# check what the step claims, and print only to build/demo.log.
set -euo pipefail
cd "$(dirname "$0")/../../.."
source test/tools/demo/harness.sh
source test/tools/demo/checks.sh

begin "$@"
start_berthd
await "a GPU is free" has_free_gpus 1
gpus=$(free_gpus)
berth image import "$image"
berth template create -f "$repo/test/tools/demo/small.yaml"
berth template create -f "$repo/test/tools/demo/toy-model.yaml"
berth admin price set gpu '*' 2.50
berth workspace set default --spending-limit 200
add_user anna
add_user bob
say "berthd is running with real containers and simulated GPUs ($gpus free, \$2.50/h each)." \
  "Anna and Bob have their own API keys and share a workspace with a \$200 budget."

chapter "Anna sweeps three learning rates to fit y = 3x + 2 by gradient descent"
as anna 'berth run tune -t small --gpus 1 --upload . --sweep lr=0.001,0.01,0.1 -- ./fit.awk {lr}'
as anna 'berth job metrics tune --sort loss'
expect "the best fit" "$(awk 'NR == 2 {printf "%s: %.1fx + %.1f", $3, $5, $6}' <<<"$output")" "lr=0.1: 3.0x + 2.0"

chapter "She trains with the best one while Bob works. Each container sees only its own GPU"
as anna 'berth run -d train -t small --gpus 1 --max-duration 48h --upload . -- ./fit.awk 0.1 1e9'
as bob 'berth run -d debug -t small --gpus 1 --max-duration 1h -- sleep 3600'
await "Anna's job is running" has_status anna/train RUNNING
await "Bob's job is running" has_status bob/debug RUNNING
as anna 'berth exec train -- find /dev -name "nvidia[0-9]*"'
anna_gpu=$output
expect "Anna's GPU" "$output" "$(assigned_gpu anna/train)"
as bob 'berth exec debug -- find /dev -name "nvidia[0-9]*"'
expect "Bob's GPU" "$output" "$(assigned_gpu bob/debug)"
check_gpu_access anna/train bob/debug "$anna_gpu"
check_cgroup_limits anna/train
quietly bob 'berth exec anna/train -- true' && fail "Bob can run commands in Anna's container"
expect "why Bob is denied" "$output" "*belongs to anna*"

chapter "The budget can't cover a second two-day job, so it waits"
as bob 'berth run -d big -t small --gpus 1 --max-duration 48h -- sleep 2d'
await "the budget holds the job back" has_status bob/big PENDING SPENDING_LIMIT_EXCEEDED

chapter "berthd crashes, and training continues"
run=$(run_of anna/train)
processes=$(processes_of "$run")
await "training has begun" is_past_step "$run" 0
as root "kill -KILL $berthd_pid   # berthd"
wait "$berthd_pid" && fail "berthd shut down cleanly"
before=$(last_step "$run")
await "training continues without berthd" is_past_step "$run" $((before + 200))
say "With berthd dead, Anna's job went from step $before to $(last_step "$run"). Restarting berthd, as systemd would."
start_berthd
await "training continues after the restart" is_past_step "$run" "$(last_step "$run")"
as anna 'berth logs train --tail 1'
expect "the log" "$output" "step *: loss 0.00*"
expect "the run after the restart" "$(run_of anna/train)" "$run"
expect "its processes" "$(processes_of "$run")" "$processes"
await "the new berthd controls the container" quietly anna 'berth exec train -- true'

chapter "The control socket speaks HTTP: status, Prometheus metrics and a kill switch"
as root 'curl -s --unix-socket $BERTH_SOCKET localhost/berth/v1/status | jq -c .runs'
expect "the runs" "$output" '{"pending":1,"running":2,"succeeded":3}'
as root 'curl -s --unix-socket $BERTH_SOCKET localhost/metrics |
    grep -E "^berth_(devices_allocated|raft_leader|runs_pending_reason)\b.* [1-9]"'
expect "allocated GPUs" "$(awk '/^berth_devices_allocated/ {n += $NF} END {print n}' <<<"$output")" 2
as root "curl -s --unix-socket \$BERTH_SOCKET localhost/v1/workspace/kill-switch \\
    -H 'Content-Type: application/json' -d '{\"active\": true}' | jq -c '{name, kill_switch}'"
await "Anna's job is stopped" has_status anna/train STOPPED kill_switch
await "Bob's job is stopped" has_status bob/debug STOPPED kill_switch
await "all GPUs are free" has_free_gpus "$gpus"
expect "Anna's processes" "$(processes_of "$run")" ""
check_ledger
say "Both running jobs have stopped, and their GPUs are free."

chapter "A model by day, a sweep by night, on one GPU"
berth rm --yes anna/train bob/debug bob/big
curl -sf --unix-socket "$BERTH_SOCKET" localhost/v1/workspace/kill-switch -H 'Content-Type: application/json' -d '{"active": false}'
as anna 'berth up model -t toy-model --gpus 1 --serve 8000'
export URL=$(awk '$1 == "URL:" {print $2}' <<<"$output")
gpu=$(gpu_of anna/model)
berth admin device drain --now $(berth admin device ls -o json | jq -r '.[].uuid')
await "the model is asleep" has_status anna/model STOPPED sleeping
berth admin device enable "$gpu"
say "To skip that wait, the demo drains all GPUs, which also puts a service to sleep, then enables one."
as bob 'berth run -d night -t small --gpus 1 --upload . --priority -10 --preemptible \
    --sweep lr=0.1,0.2 -- ./fit.awk {lr} 1e9'
await "the sweep is running" has_status bob/night_0 RUNNING
expect "the sweep's GPU" "$(gpu_of bob/night_0)" "$gpu"
say "The sweep has the model's GPU. In the morning, the first request takes it back:"
as anna 'curl -s -u :$BERTH_TOKEN "$URL/?x=4"'
expect "the prediction" "$output" '{"y": 14}'
expect "the model's GPU" "$(gpu_of anna/model)" "$gpu"
await "the preempted task is back in the queue" has_status bob/night_0 PENDING
say "The preempted task is back in the queue until the model sleeps again."
check_readme
has_passed=yes
