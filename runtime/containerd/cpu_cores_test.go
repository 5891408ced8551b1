package containerd

import (
	"fmt"
	"strings"
	"testing"

	"berth/runtime"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

// TestProgramsSeeTheirLimits checks the places where programs look for their cores and their memory, in the first
// process and in a process of Exec, and that root in the container can neither change the limits nor see other cgroups.
func TestProgramsSeeTheirLimits(t *testing.T) {
	tier.Invariant(t)
	f := newFixture(t, ociarchive.Options{})
	memory, cpu, wantCPU := "memory/memory.limit_in_bytes", "cpu/cpu.cfs_quota_us", "100000"
	if f.cgroups.Unified {
		memory, cpu, wantCPU = "memory.max", "cpu.max", "100000 100000"
	}
	look := "cd /sys/fs/cgroup; nproc; cat " + onlineCores + " " + memory + " " + cpu + "; awk '/Cpus_allowed_list/ {print $2}' /proc/self/status"
	limited := func(id, script string) runtime.Spec {
		spec := shellSpec(id, script)
		spec.Limits, spec.OwnCores = runtime.Limits{CPUMilli: 1000, MemoryMiB: 48}, true
		return spec
	}
	// checkView returns the core that the output of look names. The choice depends on the other containers of the host.
	checkView := func(who, prefix, got string) (core string) {
		lines := strings.Split(strings.TrimSpace(got), "\n")
		core = lines[len(lines)-1]
		if want := prefix + fmt.Sprintf("1\n%[1]s\n50331648\n%[2]s\n%[1]s\n", core, wantCPU); got != want {
			t.Errorf("%s sees\n%swant\n%s", who, got, want)
		}
		return core
	}

	f.start(limited("first", "sleep 600"))
	second := checkView("the second container", "", f.output(limited("second", look)))
	attack := `cd /sys/fs/cgroup
		for file in $(find . -type f) ` + onlineCores + `; do (: >>$file) 2>/dev/null && echo writes $file; done
		for dir in . */; do
			mkdir $dir/child 2>/dev/null && echo creates $dir/child
			mount -o remount,bind,rw $dir 2>/dev/null && echo remounts $dir
		done
		mkdir /tmp/cg; mount -t cgroup2 none /tmp/cg 2>/dev/null && echo mounts
		unshare -UrmC true 2>/dev/null && echo has namespaces
		find . -mindepth 2 -type d; cut -d: -f3 /proc/self/cgroup | sort -u
		taskset -p ffffffff $$ >/dev/null; `
	first := checkView("a command in the first container", "/\n", f.inside("first", attack+look))
	if first == second && offeredCores().Size() > 1 {
		t.Errorf("both containers have the core %s", first)
	}
	for line := range strings.Lines(f.inside("first", "grep ^cgroup /proc/self/mounts")) {
		if !strings.Contains(line, " ro,") {
			t.Errorf("a mount is writable: %s", line)
		}
	}
}
