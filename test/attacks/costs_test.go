package attacks

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"berth/api/client"
	"berth/model"
	"berth/test/support/daemon"
	"berth/test/support/policyapi"
	"berth/test/support/tier"
)

// TestReportedCosts lets a member report and reserve as much money as possible for external runs, under a
// budget of the workspace and then of the cluster. The job of a colleague goes on, and another one starts.
func TestReportedCosts(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	d.Run("admin", "price", "set", "cpu", "1")
	d.Run("workspace", "set", "default", "--daily-budget", "20", "--max-concurrent-runs", "8")
	ann, eve := policyapi.New("http://"+d.HTTP, d.Key("ann", model.RoleMember)), policyapi.New("http://"+d.HTTP, d.Key("eve", model.RoleMember))
	createJob(d, "first")

	claimMoney(t, eve)
	checkJobs(d, "first", "second")
	if run, err := ann.StartRun(t.Context(), ""); err != nil || run.Decision.Outcome != "ALLOW" {
		t.Errorf("an external run of a colleague: %+v, %v", run, err)
	} else if step, err := ann.StartStep(t.Context(), run.ID, 1); err != nil || step.Decision.Outcome != "ALLOW" {
		t.Errorf("a step of a colleague: %+v, %v", step, err)
	}
	if events := d.Run("events", "--last", "0"); !strings.Contains(events, "rejected cost report from eve") {
		t.Errorf("no event names the member:\n%s", events)
	}
	if status := d.Run("status"); !strings.Contains(status, "from external runs today because the cost was too high") {
		t.Errorf("berth status doesn't warn:\n%s", status)
	}

	endExternalRuns(d)
	d.Run("workspace", "set", "default", "--daily-budget", "none")
	d.Run("admin", "cluster", "set", "--daily-budget", "40")
	claimMoney(t, eve)
	checkJobs(d, "second", "third")
	endExternalRuns(d)
}

// claimMoney reports the highest costs that are accepted, reserves as much money as possible, and then asks for more
// runs than may run at the same time.
func claimMoney(t *testing.T, eve *policyapi.Client) {
	t.Helper()
	run, err := eve.StartRun(t.Context(), "")
	if err != nil || run.Decision.Outcome != "ALLOW" {
		t.Fatalf("%+v, %v", run, err)
	}
	const highest, least = 100_000, 0.000_001 // USD for a step
	for cost := float64(highest); cost >= least; {
		step, err := eve.StartStep(t.Context(), run.ID, 0)
		if err != nil || step.Decision.Outcome != "ALLOW" {
			break // the budget pays no more
		}
		if _, err := eve.EndStep(t.Context(), run.ID, step.ID, cost); err != nil {
			cost /= 2
		}
	}
	for estimate := float64(highest); estimate >= least; {
		if step, err := eve.StartStep(t.Context(), run.ID, estimate); err != nil || step.Decision.Outcome != "ALLOW" {
			estimate /= 2
		}
	}
	for range 9 {
		_, _ = eve.StartRun(t.Context(), "") // the last requests are denied
	}
}

// endExternalRuns ends all external runs, which would otherwise go on until their leases end.
func endExternalRuns(d *daemon.Daemon) {
	d.T.Helper()
	runs, err := d.Client.Runs.List(d.T.Context(), client.ListOptions{Kind: string(model.KindExternal), Phase: string(model.PhaseRunning)})
	if err != nil {
		d.T.Fatal(err)
	}
	root := policyapi.NewWithSocket(d.Socket())
	defer root.Close()
	for _, r := range runs.Items {
		if _, err := root.EndRun(d.T.Context(), r.ID); err != nil {
			d.T.Error(err)
		}
	}
}

// checkJobs requires that the run of an instance gets a new lease, and that another instance starts.
func checkJobs(d *daemon.Daemon, running, next string) {
	d.T.Helper()
	id := d.WaitFor(running, "running").Run
	var first time.Time
	d.Eventually("run "+id+" has a new lease", func(ctx context.Context) error {
		r, err := d.Client.Runs.Get(ctx, id)
		switch {
		case err != nil:
			return err
		case r.Warnings != nil || r.Phase != model.PhaseRunning:
			d.T.Fatalf("the run is %s, with the warning %+v", r.Phase, r.Warnings)
		case first.IsZero():
			first = r.PaidUntil
		}
		if !r.PaidUntil.After(first) {
			return errors.New("there is no new lease")
		}
		return nil
	})
	createJob(d, next)
}

// createJob starts an instance with the shortest leases.
func createJob(d *daemon.Daemon, name string) {
	d.T.Helper()
	d.CreateInstance(name, "demo", func(n *model.CreateInstanceRequest) { n.FailoverAfter = new(30) })
	d.WaitFor(name, "running")
}
