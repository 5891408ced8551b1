package cgroup

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"k8s.io/utils/cpuset"
)

// TestAssignCores starts and ends containers on a host with 8 cores, of which 0 to 6 are offered.
func TestAssignCores(t *testing.T) {
	for _, c := range []FS{{Root: t.TempDir()}, {Root: t.TempDir(), Unified: true}} {
		effective := map[bool]string{false: "cpuset.effective_cpus", true: "cpuset.cpus.effective"}[c.Unified]
		write := func(controller, path, name, content string) {
			file := c.file(controller, path, name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(content), 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		offered := cpuset.New(0, 1, 2, 3, 4, 5, 6)
		if got, err := c.AssignCores("/berth/a", 1000, offered, cpuset.New()); err != nil || !got.Equals(offered) {
			t.Errorf("without the controller: %s, %v", got, err)
		}
		for _, parent := range []string{"/", "/berth", "/other", "/other/berth"} {
			write("cpuset", parent, effective, "0-7\n")
		}
		for _, step := range []struct {
			name, ended string
			milli       int64
			near        []int
			want        string
		}{
			{name: "all", milli: 64000, want: "0-6"},
			{name: "near", milli: 2000, near: []int{4, 5, 6, 7}, want: "4-5"},
			{name: "first", milli: 1500, want: "0-1"},
			{name: "second", milli: 1500, want: "1-2"},
			{name: "too-few-near", milli: 2000, near: []int{4, 5, 6, 7}, want: "3,6"},
			{name: "successor", ended: "near", milli: 1000, want: "4"},
			{name: "small", milli: 10, want: "5"},
			{name: "beside-small", milli: 900, want: "5"},
			{name: "overbooked", milli: 1000, want: "5"},
			{name: "../other/berth/elsewhere", ended: "too-few-near", milli: 1000, want: "3"},
			{name: "avoids-other-berth", milli: 1000, want: "6"},
			{name: "rather-other-berth-than-sibling", milli: 1000, want: "3"},
		} {
			if step.ended != "" {
				write("cpuset", "/berth/"+step.ended, "cgroup.procs", "")
			}
			path := filepath.Join("/berth", step.name)
			write("cpuset", path, "cpuset.cpus", "")
			write("cpuset", path, "cgroup.procs", "77\n")
			for _, name := range []string{"cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"} {
				write("cpu", path, name, "")
			}
			got, err := c.AssignCores(path, step.milli, offered, cpuset.New(step.near...))
			written, _ := os.ReadFile(c.file("cpuset", path, "cpuset.cpus"))
			if err := errors.Join(err, c.LimitCPU(path, step.milli)); err != nil || got.String() != step.want || string(written) != step.want {
				t.Errorf("v2 %t: %s gets the cores %s, its cgroup %s, %v; want %s", c.Unified, step.name, got, written, err, step.want)
			}
			write("cpuset", path, effective, string(written)+"\n")
		}
	}
}
