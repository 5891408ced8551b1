package main

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"
)

// versionsScript gets the path of berthd as $0.
const versionsScript = `echo "berth:    $("$0" version | paste -sd, | sed 's/,/, /g')"
echo "Driver:   $(head -n 1 /proc/driver/nvidia/version 2>/dev/null || echo not loaded)"
echo "OS:       $(. /etc/os-release && echo "$PRETTY_NAME"), $(uname -srm), $(stat -fc %T /sys/fs/cgroup | sed 's/cgroup2fs/cgroup v2/; s/tmpfs/cgroup v1/')"
echo "Machine:  $(nproc) CPUs, $(awk '/MemTotal/ { printf "%.0f GiB", $2 / 1048576 }' /proc/meminfo), virtualization: $(systemd-detect-virt 2>/dev/null)"`

// machineScripts only read. TestRecordedHosts in gpu/nvml replays nvidia-smi.txt and memory.txt.
var machineScripts = []section{
	{"nvidia-smi.txt", "nvidia-smi -q"},
	{"topology.txt", "nvidia-smi -L; nvidia-smi topo -m; nvidia-smi nvlink -s"},
	{"kernel.txt", "dmesg | grep -iE 'nvrm|xid|nvidia' | tail -n 200"},
	{"memory.txt", "grep -H MemTotal /proc/meminfo /sys/devices/system/node/node*/meminfo; " +
		"grep -H '' /sys/devices/system/node/node*/cpulist /proc/driver/nvidia/gpus/*/numa_status"},
	{"driver.txt", "cat /proc/driver/nvidia/version /proc/driver/nvidia/params /proc/driver/nvidia/gpus/*/information; " +
		"ls -lR /dev/nvidia*; ldconfig -p | grep -iE 'cuda|nvidia'"},
}

// berthScripts get the path of berth as $0.
var berthScripts = []section{
	{"status.txt", `"$0" status; "$0" admin node get host-1`},
	{"devices.json", `"$0" admin device ls -o json`},
	{"events.txt", `"$0" events --last 0`},
	{"metrics.txt", `curl -sS http://127.0.0.1:7180/metrics | grep -E '^berth_(device|nvml)'`},
}

const collectTimeout = 30 * time.Second

// collect adds the driver's answers and berthd's state to the report. A missing program or file is an answer too.
func (s *suite) collect(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, collectTimeout, fmt.Errorf("timed out after %s", collectTimeout))
	defer cancel()
	sections := append([]section{}, machineScripts...)
	if s.host != nil && s.host.IsRunning() {
		sections = append(sections, berthScripts...)
	}
	var all sync.WaitGroup // a driver that hangs mustn't use up the time of the other commands
	for i := range sections {
		all.Go(func() {
			out, stderr, _ := s.execute(ctx, "sh", "-c", "exec 2>&1; "+sections[i].text+"; true", s.program("berth"))
			sections[i].text = strings.TrimSpace(out + "\n" + stderr)
		})
	}
	all.Wait()
	if s.host != nil {
		sections = append(sections, section{"berthd.log", s.host.Log()})
	}
	s.report.sections = append(s.report.sections, sections...)
	return "", context.Cause(ctx)
}
