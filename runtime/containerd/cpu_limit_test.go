package containerd

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/runtime"
	"berth/runtime/containerd/cgroup"
	"berth/test/support/ociarchive"
)

// TestCPULimitAppliesAtStart checks that a container is created without a limit of its processor time, and
// that the limit is set by each Start, also by the Start of a berthd that hasn't created the container.
func TestCPULimitAppliesAtStart(t *testing.T) {
	f := newFixture(t, ociarchive.Options{})
	file, unlimited, limited := "cpu/berth/%/cpu.cfs_quota_us", "-1", "10000"
	if f.cgroups.Unified {
		file, unlimited, limited = "berth/%/cpu.max", "max 100000", "10000 1000000"
	}
	file = filepath.Join(f.cgroups.Root, strings.Replace(file, "berth/%", f.newCgroupPath("slow"), 1))
	check := func(when, want string) {
		t.Helper()
		if got, err := os.ReadFile(file); err != nil || strings.TrimSpace(string(got)) != want {
			t.Errorf("%s: %s is %q (%v), want %s", when, file, got, err, want)
		}
	}
	spec := shellSpec("slow", "sleep 60")
	spec.Limits.CPUMilli = 10
	f.create(spec)
	check("after Create", unlimited)

	next := &fixture{Runtime: shared.open(t), t: t}
	if _, err := next.Start(t.Context(), "slow"); err != nil {
		t.Fatal(err)
	}
	check("after Start", limited)
	if c, err := f.Inspect(t.Context(), "slow"); err != nil || len(c.Labels) > 0 {
		t.Errorf("the container has the labels %v (%v), want none", c.Labels, err)
	}
}

// TestNoStartWithoutCPULimit checks that no process of a container runs if its limit can't be set.
func TestNoStartWithoutCPULimit(t *testing.T) {
	f := newFixture(t, ociarchive.Options{})
	spec := shellSpec("unlimited", "sleep 60")
	spec.Limits.CPUMilli = 10
	f.create(spec)
	f.cgroups.Root = t.TempDir()
	_, err := f.Start(t.Context(), "unlimited")
	f.cgroups = cgroup.Host()
	if !errors.Is(err, runtime.ErrNotFound) {
		t.Errorf("Start: %v, want not found", err)
	}
	if c, err := f.Inspect(t.Context(), "unlimited"); err != nil || c.State != runtime.StateCreated {
		t.Errorf("Inspect gives %+v, %v; want created", c, err)
	}
}
