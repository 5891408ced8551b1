package e2e

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"berth/internal/words"
	"berth/model"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/tier"
)

// One GPU costs 1 USD per second in these tests, so that a budget runs out during a test.
// failover is the shortest allowed failover time of an instance, which also gives the shortest
// leases: 31 s with the stop grace.
const (
	usdPerHour = "3600"
	rate       = 3_600_000_000 // micro-USD per hour
	failover   = 30            // seconds
)

// TestBudgetRunsOut checks that the containers of runs end when the budget is spent, also while
// berthd is paused or dead: their cgroups are empty before berthd works again, but not before
// the paid time is over. The containers can read the time and the reason of the end, and the
// ledger matches the granted time and the run time. The tests of agent/guard check the exact
// deadline in simulated time.
func TestBudgetRunsOut(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	for name, c := range map[string]struct {
		budget string // USD per day, for two GPUs
		after  func(*daemon)
		before func(*daemon)
	}{
		"with berthd running": {budget: "80", after: func(*daemon) {}, before: func(*daemon) {}},
		"with berthd paused": {
			budget: "62",
			after:  func(d *daemon) { _ = d.Cmd.Process.Signal(syscall.SIGSTOP) },
			before: func(d *daemon) { _ = d.Cmd.Process.Signal(syscall.SIGCONT) },
		},
		"with berthd killed": {budget: "62", after: (*daemon).Kill, before: func(d *daemon) { d.Up() }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newDaemon(t)
			d.Up()
			d.Prepare()
			d.Template("stubborn", "ignore-term")
			d.CreateTemplate(model.Template{Name: "polite", Spec: model.Spec{Command: testdaemon.Shell(readsNotice)}})
			d.Run("admin", "price", "set", "gpu", "*", usdPerHour)
			d.Run("workspace", "set", "default", "--daily-budget", c.budget)
			polite, stubborn := d.createLeased("polite", "polite"), d.createLeased("stubborn", "stubborn")
			soon := d.waitForWarning(polite)
			d.waitForWarning(stubborn)
			ends := []runEnd{{polite, d.leaseEnd(polite)}, {stubborn, d.leaseEnd(stubborn)}}
			slices.SortFunc(ends, func(a, b runEnd) int { return cmp.Compare(a.at, b.at) })
			c.after(d)
			for _, end := range ends {
				if name == "with berthd running" { // unused time of one run may be granted to the other run
					end.at = d.followLeaseEnd(end)
				}
				if late := d.waitForEmptyCgroup(end.run, end.at); end.run == stubborn && late < 0 {
					t.Errorf("the run that ignores SIGTERM ended %s before the end of its paid time", -late)
				}
			}
			c.before(d)
			d.checkMoney(polite, stubborn)
			warned, stopping := d.notices(polite)
			warned.warns(t, soon.Reason, soon.EndsAt)
			stopping.stops(t, model.ReasonLeaseExpired, soon.EndsAt)
		})
	}
}

// createLeased starts an instance with a lease and returns the run's ID.
func (d *daemon) createLeased(name, template string) string {
	d.T.Helper()
	n := testdaemon.NewInstance(name, template, 1)
	n.FailoverAfter = new(failover)
	if _, err := d.Client.Instances.Create(d.T.Context(), n); err != nil {
		d.T.Fatal(err)
	}
	return d.WaitFor(name, "running").Run
}

// waitForWarning waits until berthd warns that the lease of a run will not be extended.
func (d *daemon) waitForWarning(run string) (soon *model.Warning) {
	d.T.Helper()
	d.Eventually("run "+run+" has a warning", func(ctx context.Context) error {
		r, err := d.Client.Runs.Get(ctx, run)
		switch {
		case err != nil:
			return err
		case r.Warnings == nil:
			return fmt.Errorf("the run is %s and has no warning: paid until %v", r.Phase, r.PaidUntil)
		case r.Warnings[0].Reason != string(model.CodeWorkspaceBudget):
			d.T.Fatalf("the warning is %+v", r.Warnings)
		}
		soon = &r.Warnings[0]
		return nil
	})
	return soon
}

// leaseEnd returns the end of a run's lease, in ms of the boot clock.
func (d *daemon) leaseEnd(run string) int64 {
	d.T.Helper()
	m := d.State().Meter(run)
	if m == nil || !m.Lease.IsDeadline || m.Lease.End.BootID == "" {
		d.T.Fatalf("run %s has no deadline: %+v", run, m)
	}
	return m.Lease.End.BoottimeMS
}

// runEnd has the time at which a run must end, in ms of the boot clock.
type runEnd struct {
	run string
	at  int64
}

// followLeaseEnd waits until the lease of a run has expired without an extension, or until the
// run has ended.
func (d *daemon) followLeaseEnd(e runEnd) int64 {
	d.T.Helper()
	var paidUntil time.Time
	for boottimeMS(d.T) < e.at {
		time.Sleep(5 * time.Millisecond)
		r, err := d.Client.Runs.Get(d.T.Context(), e.run)
		if err != nil {
			d.T.Fatal(err)
		}
		if r.Phase.IsTerminal() {
			break
		}
		if r.PaidUntil.Equal(paidUntil) { // no extension
			continue
		}
		if m := d.State().Meter(e.run); m != nil && m.Lease.IsDeadline {
			e.at, paidUntil = m.Lease.End.BoottimeMS, r.PaidUntil
		}
	}
	return e.at
}

func boottimeMS(t *testing.T) int64 {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		t.Fatal(err)
	}
	return ts.Sec*1000 + ts.Nsec/1_000_000
}

// waitForEmptyCgroup waits until the cgroup of a run is empty, and returns the delay after end.
func (d *daemon) waitForEmptyCgroup(run string, end int64) (late time.Duration) {
	d.T.Helper()
	limit := end + testdaemon.Patience.Milliseconds()
	for !emptyCgroup(d.T, run) {
		if boottimeMS(d.T) > limit {
			d.T.Fatalf("the cgroup of run %s still has processes %s after the end of the run", run, testdaemon.Patience)
		}
		time.Sleep(5 * time.Millisecond)
	}
	late = time.Duration(boottimeMS(d.T)-end) * time.Millisecond
	d.T.Logf("the cgroup of run %s was seen empty %s after its end", run, late)
	return late
}

func emptyCgroup(t *testing.T, run string) bool {
	t.Helper()
	dir := testdaemon.CgroupOf(t, "pids", run)
	if dir == "" {
		return true
	}
	raw, err := os.ReadFile(filepath.Join(dir, "cgroup.procs"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENODEV) {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(raw)) == ""
}

// checkMoney waits until both runs have ended and checks their costs.
func (d *daemon) checkMoney(polite, stubborn string) {
	d.T.Helper()
	ended := map[string]*model.Run{}
	d.Eventually("both runs have ended", func(ctx context.Context) error {
		for _, id := range []string{polite, stubborn} {
			r, err := d.Client.Runs.Get(ctx, id)
			if err != nil || !r.Phase.IsTerminal() {
				return fmt.Errorf("%+v %w", r, err)
			}
			ended[id] = r
		}
		return nil
	})
	var cost int64
	for id, r := range ended {
		d.T.Logf("run %s: %s (%s): %d ms charged, %s, %d ms unpaid: %s", id, r.Phase, r.Reason, r.ChargedMS, words.ExactMoney(r.Cost), r.UnpaidMS, r.Message)
		if r.Phase != model.PhaseStopped || r.Reason != string(model.CodeWorkspaceBudget) {
			d.T.Errorf("run %s is %s (%s): %s", id, r.Phase, r.Reason, r.Message)
		}
		if r.Cost != model.Cost(rate, r.ChargedMS) || r.ChargedMS < 10_000 {
			d.T.Errorf("run %s cost %d micro-USD for %d ms", id, r.Cost, r.ChargedMS)
		}
		cost += r.Cost
	}
	u := testdaemon.RunJSON[model.WorkspaceUsage](d.Daemon, "workspace", "usage", "default")
	if u.Spent != cost || u.Reserved != 0 || u.Budgets[0].Spent > *u.Budgets[0].Limit {
		d.T.Errorf("the workspace has spent %d and reserved %d micro-USD, but the runs cost %d micro-USD: %+v", u.Spent, u.Reserved, cost, u.Budgets)
	}
	var ledger int64
	for _, line := range strings.Split(strings.TrimSpace(d.Run("admin", "ledger", "export", "-o", "json")), "\n") {
		e := decodeEntry(d.T, line)
		ledger += e.Amount
	}
	equal(d.T, "the sum of the ledger", ledger, cost)
	d.allFree()
}

// TestStoppedByTheKillSwitch checks that the kill switch stops all runs and prevents starts,
// and that turning the switch off doesn't restart a run.
func TestStoppedByTheKillSwitch(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.Create("box", "demo")
	first := d.WaitFor("box", "running").Run
	if r := d.RunWithInput("", "workspace", "kill-switch", "on", "default"); r.Code != 2 {
		t.Errorf("kill-switch on without a confirmation: exit code %d\n%s%s", r.Code, r.Stdout, r.Stderr)
	}
	d.Run("workspace", "kill-switch", "on", "default", "--yes")
	d.WaitFor("box", "stopped")
	if _, err := d.Client.StartInstance(t.Context(), "box"); model.CodeOf(err) != model.CodeKillSwitch {
		t.Errorf("a start while the kill switch is on: %v", err)
	}
	d.Run("workspace", "kill-switch", "off", "default", "--yes")
	if inst := d.WaitFor("box", "stopped"); inst.Run != first {
		t.Errorf("the instance was restarted: run %s", inst.Run)
	}
	d.allFree()
}

func decodeEntry(t *testing.T, line string) (e model.LedgerEntry) {
	t.Helper()
	if err := json.Unmarshal([]byte(line), &e); err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	return e
}
