package cgroup

import (
	"os"
	"path/filepath"
	"testing"

	"berth/test/support/tier"
)

// TestLimitAllProcesses checks that containers can't use a quarter of the host's processes. The smaller of
// two kernel settings limits the processes of the host.
func TestLimitAllProcesses(t *testing.T) {
	tier.Invariant(t)
	for _, c := range []struct{ pids, threads, want string }{
		{"32768\n", "190000\n", "24576"}, {"4194304\n", "1000\n", "750"}, {"4194304\n", "9999999\n", "3145728"},
	} {
		settings := writeFiles(t, map[string]string{"kernel/pid_max": c.pids, "kernel/threads-max": c.threads})
		for _, fs := range []FS{{}, {Unified: true}} {
			fs.Root = writeFiles(t, map[string]string{"pids/berth/pids.max": "max", "berth/pids.max": "max"})
			if err := fs.LimitAllProcesses("/berth", settings); err != nil {
				t.Error(err)
			}
			file := map[bool]string{false: "pids/berth/pids.max", true: "berth/pids.max"}[fs.Unified]
			if got, err := os.ReadFile(filepath.Join(fs.Root, file)); err != nil || string(got) != c.want {
				t.Errorf("unified %t: %s, %v; want %s", fs.Unified, got, err, c.want)
			}
		}
	}
}
