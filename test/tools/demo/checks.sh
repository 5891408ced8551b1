# What demo.sh asks berthd and the kernel to check its claims. A JOB is OWNER/NAME, and a RUN is a run's ID.

free_gpus() { berth status -o json | jq '.devices.free // 0'; }
has_free_gpus() { (($(free_gpus) >= $1)); }
run_of() { berth get "$1" -o json | jq -r .run; }

# has_status JOB STATUS [REASON]
has_status() {
  local status
  status=$(berth get "$1" -o json | jq -r '.status + " " + .reason')
  echo "$1 is $status"
  [[ $status == "$2 "${3:-*} ]]
}

# gpu_of JOB prints the UUID of the GPU that the scheduler chose, and assigned_gpu JOB prints its device file.
gpu_of() { berth get "$1" -o json | jq -r '.run as $id | .runs[] | select(.id == $id) | .devices[0].uuid'; }
assigned_gpu() { berth admin device ls -o json | jq -r --arg uuid "$(gpu_of "$1")" '.[] | select(.uuid == $uuid) | "/dev/nvidia\(.minor)"'; }

# last_step RUN reads the job's log file directly, so it works while berthd is down.
last_step() { awk '/ step [0-9]+: / {step = $5} END {print step + 0}' "$dir/data/logs/$1.log"; }
is_past_step() { (($(last_step "$1") > $2)); }

is_cgroup_v2() { [[ -e /sys/fs/cgroup/cgroup.controllers ]]; }

# cgroup_of RUN CONTROLLER
cgroup_of() { if is_cgroup_v2; then echo "/sys/fs/cgroup$cgroups/$1"; else echo "/sys/fs/cgroup/$2$cgroups/$1"; fi; }

# processes_of RUN prints each process's PID and start time.
processes_of() {
  local pid
  for pid in $(sort -n "$(cgroup_of "$1" pids)/cgroup.procs" 2>/dev/null); do cut -d' ' -f1,22 "/proc/$pid/stat"; done
}

# check_cgroup_limits JOB compares the kernel's limits with small.yaml.
check_cgroup_limits() {
  local run cpu memory swap want_swap bytes=$((128 << 20))
  run=$(run_of "$1") cpu=$(cgroup_of "$run" cpu) memory=$(cgroup_of "$run" memory)
  if is_cgroup_v2; then
    expect "CPU limit" "$(<"$cpu/cpu.max")" "25000 100000"
    expect "memory limit" "$(<"$memory/memory.max")" $bytes
    swap=$memory/memory.swap.max want_swap=0
  else
    expect "CPU limit" "$(<"$cpu/cpu.cfs_quota_us") $(<"$cpu/cpu.cfs_period_us")" "25000 100000"
    expect "memory limit" "$(<"$memory/memory.limit_in_bytes")" $bytes
    swap=$memory/memory.memsw.limit_in_bytes want_swap=$bytes
    [[ -e $swap ]] || return 0 # swap accounting is off
  fi
  expect "swap limit" "$(<"$swap")" $want_swap
}

# check_gpu_access HOLDER OTHER DEVICE checks that only the first job can open a GPU. The other has no device file for
# it, so a root process joins that job's cgroup and tries the holder's file.
check_gpu_access() {
  local pid want="*No such device or address*" # allowed, but there's no driver
  read -r pid _ <<<"$(processes_of "$(run_of "$1")")"
  expect "the major number of a simulated GPU" $((0x$(stat -c %t "/proc/$pid/root$3"))) 42
  expect "$1 opening $3" "$(berth exec "$1" -- sh -c "exec 3<>$3" 2>&1)" "$want"
  expect "$2 opening $3" "$(sh -c 'echo $$ >"$1/cgroup.procs" && exec 3<>"$2"' sh \
    "$(cgroup_of "$(run_of "$2")" devices)" "/proc/$pid/root$3" 2>&1)" "*$3: Operation not permitted"
}

check_ledger() {
  local spent
  spent=$(berth workspace usage -o json | jq .spent_micro_usd)
  expect "micro-USD spent" "$spent" "[1-9]*"
  expect "the sum of the ledger" "$(berth admin ledger export -o json | jq -s 'map(.amount_micro_usd) | add')" "$spent"
}

# check_readme checks that the demo has run each command in the README's console blocks and printed each line of output.
check_readme() {
  local lines
  lines=$(sed -n '/^```console/,/^```$/{/^```/d;s/^# /root$ /;s,/run/berth/berth.sock,$BERTH_SOCKET,;/./p}' "$repo/README.md")
  [[ -n $lines ]] || fail "README.md has no console block"
  expect "lines of README.md that the demo didn't print" "$(grep -Fxvf "$log" <<<"$lines")" ""
}
