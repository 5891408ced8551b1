#!/usr/bin/env bash
# Demonstrates the main use of berth on this host. The script starts a separate berthd and
# creates a GPU instance in a real container with a volume and a published port. Then the script
# kills berthd and checks that the restarted berthd adopts the container. If an NVIDIA driver is
# loaded, the demo uses the GPUs of this host, otherwise simulated GPUs. Every step is checked,
# and the exit code is 0 only if all checks pass. At the end, or after an interrupt, the script
# removes all its resources.
set -euo pipefail

cd "$(dirname "$0")/../../.."
readonly SIMULATED=A100-SXM4-80GB:8
readonly CGROUPS=/berth-demo
readonly BERTHD=$PWD/bin/berthd BERTH=$PWD/bin/berth
# The process ID in the tag avoids a conflict with an existing image.
readonly IMAGE=berth-demo:$$
dir=""
daemon=""
has_finished=""
step=""

say() {
  step=$*
  printf '\n\033[1m== %s\033[0m\n' "$*"
}
ok() { printf '   ok: %s\n' "$*"; }
die() {
  printf '\ndemo: FAILED: %s\n' "$*" >&2
  if [[ -n $dir && -s $dir/berthd.log ]]; then
    printf 'demo: the end of the log of berthd:\n' >&2
    tail -n 20 "$dir/berthd.log" >&2
  fi
  exit 1
}
# show COMMAND... prints a command as a user would type the command, and runs the command.
show() {
  printf '   $ %s\n' "${*/#$BERTH/berth}"
  "$@" 2>&1 | sed 's/^/   /'
}
# up_ms prints the milliseconds since boot. The workload records its times with the same clock.
up_ms() {
  local up
  read -r up _ </proc/uptime
  echo "$((10#${up/./} * 10))"
}

clean_up() {
  local status=$? last_step=$step
  trap - EXIT INT
  trap '' TERM HUP PIPE # timeout and make both send a signal, and the second one must not end the clean-up
  set +e
  # After a signal, the status can be that of the last command that succeeded.
  [[ -n $has_finished ]] || ((status != 0)) || status=1
  [[ -n $dir ]] || exit "$status"
  say "clean up"
  # If the script was interrupted while berthd was dead, berthd must start again, because only
  # berthd can remove its containers from the host's containerd.
  if [[ -n $daemon ]] && ! kill -0 "$daemon" 2>/dev/null; then
    launch_daemon
    daemon_ready || true
  fi
  if [[ -n $daemon ]] && kill -0 "$daemon" 2>/dev/null; then
    for i in $("$BERTH" ps -a -o name 2>/dev/null || true); do
      "$BERTH" rm "$i" --yes --wait --timeout 20s >/dev/null 2>&1 || true
    done
    "$BERTH" image rm "$IMAGE" >/dev/null 2>&1 || true
    kill "$daemon" 2>/dev/null || true
    wait "$daemon" 2>/dev/null || true
  fi
  "$BERTHD" clear "${settings[@]}" >/dev/null 2>&1 || true
  rmdir "/sys/fs/cgroup$CGROUPS" /sys/fs/cgroup/*"$CGROUPS" 2>/dev/null || true
  if grep -q " $dir/" /proc/self/mountinfo; then
    printf 'demo: mounts are left below %s\n' "$dir" >&2
    status=1
  fi
  rm -rf --one-file-system "$dir"
  if ((status == 0)); then
    printf '   removed %s\n\ndemo: all steps passed (%s s)\n' "$dir" "$((($(up_ms) - began) / 1000))"
  else
    printf 'demo: FAILED in the step "%s"\n' "$last_step" >&2
  fi
  exit "$status"
}
began=$(up_ms)
trap clean_up EXIT
trap 'exit 130' INT
trap 'exit 143' TERM HUP

((EUID == 0)) || { echo "demo: containers need root: sudo make demo" >&2; exit 1; }
for b in "$BERTHD" "$BERTH" "$PWD/bin/berth-helper"; do
  [[ -x $b ]] || { echo "demo: $b is missing: run make build" >&2; exit 1; }
done

dir=$(mktemp -d /tmp/berth-demo.XXXXXX)
export BERTH_SOCKET=$dir/berth.sock
# The separate bridge and subnet avoid a conflict with another berthd on this host.
settings=(--config /dev/null --data-dir "$dir/data" --run-dir "$dir/run" --socket "$BERTH_SOCKET" --http-listen 127.0.0.1:0
  --containerd-cgroup-parent "$CGROUPS" --network-bridge berthdemo0 --network-subnet 10.213.0.0/24)
# berthd refuses to simulate GPUs on a host with an NVIDIA driver.
real="" which="simulated GPUs ($SIMULATED)" kind=(--gpu-type a100)
if [[ -e /proc/driver/nvidia/version || -d /sys/module/nvidia ]]; then
  real=yes which="this host's own GPUs" kind=()
else
  settings+=(--simulate-gpus "$SIMULATED" --simulate-steady=true)
fi

launch_daemon() {
  "$BERTHD" run "${settings[@]}" >>"$dir/berthd.log" 2>&1 &
  daemon=$!
}
# daemon_ready waits until the node is ready. The function fails if berthd has ended or after
# 15 s.
daemon_ready() {
  for _ in $(seq 150); do
    "$BERTH" status -o json 2>/dev/null | grep -q '"ready": 1,' && return
    kill -0 "$daemon" 2>/dev/null || return 1
    sleep 0.1
  done
  return 1
}
start_daemon() {
  launch_daemon
  daemon_ready || die "berthd ended, or wasn't ready within 15 s"
}

# field FILE KEY prints the first value of a key in a JSON document with one key per line.
field() { sed -n 's/^ *"'"$2"'": "\{0,1\}\([^",]*\)"\{0,1\},\{0,1\}$/\1/p' "$1" | head -n 1; }

# cgroup_file CONTROLLER V1NAME V2NAME prints the path of a file in the run's cgroup, for cgroup
# v1 or v2.
cgroup_file() {
  if [[ -e /sys/fs/cgroup/cgroup.controllers ]]; then
    echo "/sys/fs/cgroup$CGROUPS/$run/$3"
  else
    echo "/sys/fs/cgroup/$1$CGROUPS/$run/$2"
  fi
}

# look sets run to the instance's current run, and pid to the first process of the container.
look() {
  "$BERTH" get gpu-box -o json >"$dir/instance.json"
  run=$(field "$dir/instance.json" run)
  pid=$(sort -n "$(cgroup_file pids cgroup.procs cgroup.procs)" | head -n 1)
}

# equals WHAT WANT HAVE checks that two values are equal.
equals() {
  [[ $2 == "$3" ]] || die "$1 is $3, not $2"
  ok "$1 = $3"
}

# free_gpus prints the number of free GPUs.
free_gpus() {
  "$BERTH" admin device ls -o json >"$dir/devices.json"
  grep -c '"state": "free"' "$dir/devices.json" || true
}

say "start berthd with $which"
start_daemon
ok "ready, $(($(up_ms) - began)) ms after the demo began"
gpus=$(free_gpus)
((gpus > 0)) || die "no GPU is free on this host: $("$BERTH" admin device ls)"

say "build and import a small workspace image"
go run ./test/tools/demo-image -o "$dir/demo.tar" -name "$IMAGE"
show "$BERTH" image import "$dir/demo.tar"

say "a workspace, a template, and an instance with 1 GPU, 1 core, 512 MiB, a volume and a page"
cat >"$dir/template.yaml" <<YAML
name: demo
description: counts, and serves what is on its volume
image: $IMAGE
command: [/bin/sh, -c, "httpd -p 8080 -h /workspace && exec /bin/workload count"]
ports:
  - {name: page, number: "8080", protocol: HTTP, publish: true}
probe: {port: "8080"}
volume_path: /workspace
kind: interactive
stoppable: true
stop_grace_seconds: 5
YAML
show "$BERTH" workspace create demo
export BERTH_WORKSPACE=demo
show "$BERTH" template create -f "$dir/template.yaml"
show "$BERTH" up gpu-box --template demo --gpus 1 "${kind[@]}" --cpus 1 --memory 512MiB \
  --storage 64MiB --timeout 30s
show "$BERTH" status
look
equals "status of the instance" RUNNING "$(field "$dir/instance.json" status)"

say "the limits in the cgroup of the container (PID $pid)"
if [[ -e /sys/fs/cgroup/cgroup.controllers ]]; then
  equals cpu.max "100000 100000" "$(<"$(cgroup_file '' '' cpu.max)")"
  equals memory.max $((512 << 20)) "$(<"$(cgroup_file '' '' memory.max)")"
  equals memory.swap.max 0 "$(<"$(cgroup_file '' '' memory.swap.max)")"
else
  equals cpu.cfs_quota_us "$(<"$(cgroup_file cpu cpu.cfs_period_us '')")" "$(<"$(cgroup_file cpu cpu.cfs_quota_us '')")"
  equals memory.limit_in_bytes $((512 << 20)) "$(<"$(cgroup_file memory memory.limit_in_bytes '')")"
  swap=$(cgroup_file memory memory.memsw.limit_in_bytes '')
  if [[ -e $swap ]]; then equals memory.memsw.limit_in_bytes $((512 << 20)) "$(<"$swap")"; fi
fi

say "which GPU the container can open"
minor=$(find "/proc/$pid/root/dev" -maxdepth 1 -name 'nvidia[0-9]*' -printf '%f\n' | sed 's/nvidia//')
[[ $minor =~ ^[0-9]+$ ]] || die "the container must have exactly one GPU device, but has: '$minor'"
foreign=$(((minor + 1) % 8))
# open_inside FILE opens a device file in the container and prints the error, if any.
open_inside() { "$BERTH" exec gpu-box -- /bin/sh -c "exec 3<>$1" 2>&1 || true; }
said=$(open_inside "/dev/nvidia$minor")
if [[ -n $real ]]; then
  [[ -z $said ]] || die "opening its own GPU said '$said'"
  ok "/dev/nvidia$minor can be opened; the demo doesn't test CUDA, because the image has no C library"
else
  [[ $said == *"No such device or address"* ]] || die "opening its own GPU said '$said'"
  ok "/dev/nvidia$minor is allowed by the cgroup (${said##*: }: the simulated GPU has no driver)"
fi
# The container has no device file of another GPU, and can't create one. A process of root on the
# host, moved to the cgroup of the container, has one. The kernel must still refuse the access.
mknod -m 666 "$dir/foreign" c 195 "$foreign"
said=$(LC_ALL=C sh -c 'echo $$ >"$1" && exec 3<>"$2"' sh "$(cgroup_file devices cgroup.procs cgroup.procs)" "$dir/foreign" 2>&1 || true)
[[ $said == *"Operation not permitted"* ]] || die "opening another GPU said '$said'"
ok "GPU $foreign of another user is refused by the kernel (${said##*: })"
show "$BERTH" admin device ls
if [[ -n $real ]] && command -v nvidia-smi >/dev/null; then show nvidia-smi -L; fi

say "a file on its volume, read through its published port"
show "$BERTH" exec gpu-box -- /bin/sh -c 'echo "written before the stop" >/workspace/index.html; df -h /workspace'
# where sets url to the address of the page. fetch prints the page.
where() {
  "$BERTH" get gpu-box --show-secrets -o json >"$dir/access.json"
  url=$(field "$dir/access.json" url)
}
fetch() {
  if command -v curl >/dev/null; then curl -sS --max-time 10 "$url" 2>&1; else "${BERTH_BUSYBOX:-/bin/busybox}" wget -qO- -T 10 "$url" 2>&1; fi
}
where
said=$(fetch) || die "$url says '$said'"
equals "$url" "written before the stop" "$said"
first_url=$url

# counter is a file in the container. Five times per second, the workload adds a line with a number
# and the time in ms.
counter=/proc/$pid/root/tmp/counter
start_time() { awk '{print $22}' "/proc/$pid/stat"; }

say "kill berthd with SIGKILL, and wait 3 s while the container continues"
first_start=$(start_time)
kill -9 "$daemon"
wait "$daemon" 2>/dev/null || true
killed=$(up_ms)
sleep 3
[[ -d /proc/$pid ]] || die "the container ended with the daemon"
start_daemon
old_run=$run old_pid=$pid
look
equals "run" "$old_run" "$run"
equals "PID" "$old_pid" "$pid"
equals "start time of the process (ticks since boot)" "$first_start" "$(start_time)"
equals "status of the instance" RUNNING "$(field "$dir/instance.json" status)"
gap=$(awk -v since="$killed" 'p && $2 > since - 2000 && $2 - p > m {m = $2 - p} {p = $2} END {print m + 0}' "$counter")
after=$(awk -v since="$killed" '$2 > since {n++} END {print n + 0}' "$counter")
((after >= 10)) || die "the container wrote only $after lines since berthd was killed"
((gap <= 1500)) || die "the container's counter has a gap of $gap ms"
ok "berthd adopted the container; the longest gap in the counter is $gap ms"

say "stop, start, delete"
show "$BERTH" stop gpu-box --wait --timeout 20s
[[ ! -d /proc/$pid ]] || die "the process lives on after stop"
ok "its process is gone"
# A GPU becomes free when the node has confirmed the cleanup of the run.
for _ in $(seq 100); do
  [[ $(free_gpus) == "$gpus" ]] && break
  sleep 0.05
done
equals "free GPUs" "$gpus" "$(free_gpus)"
show "$BERTH" start gpu-box --wait --timeout 20s
look
[[ $run != "$old_run" ]] || die "the second start is still run $run"
ok "a new run, PID $pid"
where
said=$(fetch) || die "$url says '$said'"
equals "the address of the page" "$first_url" "$url"
equals "what the volume kept" "written before the stop" "$said"
show "$BERTH" rm gpu-box --yes --wait --timeout 20s
[[ ! -d /proc/$pid ]] || die "the process lives on after the delete"
"$BERTH" get gpu-box >/dev/null 2>&1 && die "the instance is still there after the delete"
ok "instance and container are gone"

say "budgets: one GPU costs 1 USD per second, and the workspace may spend 15 USD per day"
cat >"$dir/job.yaml" <<YAML
name: demo-job
description: counts until it is stopped
image: $IMAGE
command: [/bin/workload, count]
kind: job
stoppable: true
stop_grace_seconds: 1
YAML
show "$BERTH" template create -f "$dir/job.yaml"
show "$BERTH" admin price set gpu '*' 3600
show "$BERTH" workspace set demo --daily-budget 15
submit() { "$BERTH" run "$1" --template demo-job --gpus 1 "${kind[@]}" --max-duration 8s "${@:2}"; }
code=0
submit first --timeout 60s || code=$?
ok "the first job ran until its max duration (exit code of berth: $code)"
"$BERTH" get first -o json >"$dir/job.json"
equals "why it ended" max_duration "$(field "$dir/job.json" reason)"
submit second -d
"$BERTH" get second -o json >"$dir/job.json"
equals "why the second waits" WORKSPACE_DAILY_BUDGET_EXCEEDED "$(field "$dir/job.json" reason)"
show "$BERTH" workspace usage demo
show "$BERTH" usage --by workspace,gpu-type
"$BERTH" workspace usage demo -o json >"$dir/usage.json"
spent=$(field "$dir/usage.json" spent_micro_usd)
((spent > 6000000 && spent <= 8000000)) || die "the workspace has spent $spent micro-USD for a run of 8 s"
"$BERTH" admin ledger export -o json >"$dir/ledger.json"
equals "the sum of the ledger" "$spent" "$(sed -n 's/.*"amount_micro_usd": *\([0-9]*\).*/\1/p' "$dir/ledger.json" | awk '{s += $1} END {print s + 0}')"
show "$BERTH" rm second --yes
show "$BERTH" events
has_finished=yes
