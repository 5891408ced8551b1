package demo

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/api"
	"berth/api/client"
	"berth/model"
	"berth/model/timeline"
	"berth/test/support/tier"
)

func TestMain(m *testing.M) {
	time.Local = time.UTC // the routine depends on the local time of day
	m.Run()
}

// visit is a lab with a wall clock that the test sets.
type visit struct {
	*lab
	t      *testing.T
	wall   time.Time
	client *client.Client
}

func openLab(t *testing.T, at time.Time) *visit {
	t.Helper()
	v := &visit{t: t, wall: at}
	var err error
	v.lab, err = newLab(t.Context(), api.Config{Version: "test", Log: slog.New(slog.DiscardHandler)}, func() time.Time { return v.wall })
	v.check(err)
	server := httptest.NewServer(v.api.Handler())
	t.Cleanup(server.Close)
	v.client, err = client.New(client.Options{Addr: server.URL, Token: v.visitorKey})
	v.check(err)
	v.pass(0)
	return v
}

func (v *visit) check(err error) {
	v.t.Helper()
	if err != nil {
		v.t.Fatal(err)
	}
}

func (v *visit) pass(d time.Duration) {
	v.t.Helper()
	v.wall = v.wall.Add(d)
	v.check(v.catchUp(v.t.Context()))
}

func (v *visit) instance(name string) *model.Instance {
	v.t.Helper()
	inst, err := v.client.Instances.Get(v.t.Context(), name)
	v.check(err)
	return inst
}

func (v *visit) timeline(from time.Time, step time.Duration) *timeline.Timeline {
	v.t.Helper()
	answer, err := v.client.Timeline(v.t.Context(), timeline.Query{From: from, To: v.wall.Add(2 * day), StepSeconds: int64(step.Seconds())})
	v.check(err)
	return answer
}

// TestLab opens the lab shortly before a year ends, and at noon. Both visitors find the same situation.
func TestLab(t *testing.T) {
	tier.Gate(t)
	t.Run("before midnight", func(t *testing.T) {
		v := openLab(t, time.Date(2027, 12, 31, 23, 59, 30, 0, time.UTC))
		v.checkSituation()
		v.pass(2 * day) // as if the computer had slept
		if sweep := v.instance("plover/lr-sweep").JobArray.Counts; sweep.Succeeded != 29 || v.instance("heron/pretrain-13b").Reason != model.ReasonExited {
			t.Errorf("after two days the work of the script isn't done: sweep %s, pretrain-13b %s", sweep, v.instance("heron/pretrain-13b").Message)
		}
		v.checkHistory()
	})
	t.Run("at noon", func(t *testing.T) {
		v := openLab(t, time.Date(2028, 3, 30, 12, 7, 0, 0, time.UTC))
		v.checkSituation()
		v.checkHistory()
		v.checkMetrics()
		v.checkLargestGang()
		v.checkVisitorsChanges()
	})
}

func (v *visit) checkSituation() {
	v.t.Helper()
	if got := v.instance("plover/lr-sweep").JobArray.Counts; got.Running != 4 || got.Failed != 1 || got.Succeeded < 15 || got.Waiting < 3 {
		v.t.Errorf("the sweep: %s", got)
	}
	if chat := v.instance("chat"); !chat.IsSleeping() || chat.Attempts != 3 {
		v.t.Errorf("after %d runs, the service is %s: %s", chat.Attempts, chat.Status, chat.Message)
	}
	queue, err := v.client.Queue.List(v.t.Context(), client.ListOptions{})
	v.check(err)
	if len(queue.Items) != 4 || slices.ContainsFunc(queue.Items, func(e model.QueueEntry) bool { return !e.StartsAt.After(v.wall) }) {
		v.t.Errorf("want four runs with expected starts: %+v", queue.Items)
	}
	status, err := v.client.Status(v.t.Context())
	if v.check(err); slices.ContainsFunc(status.Warnings, func(w model.StatusWarning) bool { return w.Code == "backup_late" }) {
		v.t.Errorf("backups are late: %+v", status.Warnings)
	}
	var found []string
	for _, host := range v.timeline(v.wall.Add(-time.Minute), time.Minute).Nodes {
		for _, run := range host.Runs {
			if n := len(run.Idle); n > 0 && run.Idle[n-1].Until.IsZero() {
				found = append(found, run.Owner+" idles for "+v.wall.Sub(run.Idle[n-1].From).String())
			}
		}
		for _, outage := range host.Outages {
			found = append(found, host.Name+" has "+outage.Cause)
		}
		for _, reservation := range host.Reservations {
			found = append(found, reservation.Name)
		}
	}
	if want := []string{"grebe idles for 3h42m0s", "gpu-course", "tern idles for 2h18m0s", "h100-b has memory errors"}; !slices.Equal(found, want) {
		v.t.Errorf("the timeline has %q, want %q", found, want)
	}
}

// checkMetrics looks for the metrics that the README shows.
func (v *visit) checkMetrics() {
	request, response := httptest.NewRequest(http.MethodGet, "http://localhost/metrics", nil), httptest.NewRecorder()
	request.Header.Set("Authorization", "Bearer "+v.visitorKey)
	v.api.Handler().ServeHTTP(response, request)
	for _, want := range []string{"berth_devices_allocated{", "berth_raft_leader 1", "berth_runs_pending_reason{"} {
		if !strings.Contains(response.Body.String(), want) {
			v.t.Errorf("/metrics has no %s:\n%s", want, response.Body)
		}
	}
}

// checkHistory compares the ledger with the runs and idle times of the timeline, and these with the load.
func (v *visit) checkHistory() {
	v.t.Helper()
	var spent, idle int64
	owners := map[string]bool{}
	for from := v.opening.Add(-pastLength); from.Before(v.wall); from = from.Add(day) {
		var held time.Duration
		answer, err := v.client.Timeline(v.t.Context(), timeline.Query{From: from, To: from.Add(day), StepSeconds: 60})
		v.check(err)
		for _, host := range answer.Nodes {
			for _, run := range host.Runs {
				owners[run.Owner] = true
				until := slices.MinFunc([]time.Time{orNow(run.Until, v.wall), from.Add(day)}, time.Time.Compare)
				part := max(0, until.Sub(slices.MaxFunc([]time.Time{run.From, from}, time.Time.Compare)))
				held, spent = held+part*time.Duration(len(run.GPUs)), spent+model.Cost(run.Rate, part.Milliseconds())
				if !run.From.Before(from) && run.From.Before(from.Add(day)) {
					idle += run.IdleCost
				}
				v.checkLoad(answer, &host, &run)
			}
		}
		if held < 24*day/3 {
			v.t.Errorf("on the day from %s the GPUs were held for only %s", from, held)
		}
	}
	const idleLag = 3 * dollar // the ledger learns of idle time with the next renewal of a lease
	usage, err := v.client.Usage(v.t.Context(), client.UsageQuery{})
	v.check(err)
	if total := usage.Total; max(spent-total.Spent, total.Spent-spent) > dollar || max(idle-total.IdleSpent, total.IdleSpent-idle) > idleLag || idle < 100*dollar {
		v.t.Errorf("the timeline has %d micro-USD, %d of them idle; the ledger has %+v", spent, idle, total)
	}
	if len(owners) != 15 {
		v.t.Errorf("the people with runs: %v", owners)
	}
}

func orNow(at, now time.Time) time.Time {
	if at.IsZero() {
		return now
	}
	return at
}

// checkLoad checks that a run has load in its first minutes, and none in the middle of its idle times.
func (v *visit) checkLoad(answer *timeline.Timeline, host *timeline.NodeLanes, run *timeline.LaneRun) {
	v.t.Helper()
	check := func(at, until time.Time, idle bool) {
		load, step := host.Lanes[run.GPUs[0]].Load, int(at.Sub(answer.From)/time.Minute)
		if until.Sub(at) > 15*time.Minute && step >= 0 && step < len(load) && (load[step] == timeline.UnknownLoad || (load[step] == 0) != idle) {
			v.t.Errorf("%s has the load %d at %s; idle: %t", run.Name, load[step], at, idle)
		}
	}
	check(run.From.Add(15*time.Minute), orNow(run.Until, v.wall), false)
	for _, span := range run.Idle {
		check(span.From.Add(15*time.Minute), orNow(span.Until, v.wall), true)
	}
}

// checkLargestGang starts and deletes more runs at once than fit into one report of a host.
func (v *visit) checkLargestGang() {
	v.t.Helper()
	_, err := v.client.Instances.Create(v.t.Context(), model.CreateInstanceRequest{Name: "wide", Ranks: model.MaxGangSize,
		Template:  model.TemplateChoice{Name: "job", Variables: map[string]string{"command": "python train.py"}},
		Resources: model.ResourceRequest{GPUCount: new(0), CPUMilli: new(int64(100)), MemoryMiB: new(int64(64)), StorageMiB: new(int64(64))}})
	v.check(err)
	v.pass(time.Second)
	gang := v.instance("wide")
	if gang.Status != model.StatusRunning {
		v.t.Errorf("the largest gang is %s: %s", gang.Status, gang.Message)
	}
	v.check(v.client.Instances.Delete(v.t.Context(), "wide"))
	v.pass(time.Second)
	if left := v.cluster.View().Gang(gang.ID); len(left) > 0 {
		v.t.Errorf("%d members of the deleted gang are left", len(left))
	}
}

// checkVisitorsChanges repairs the broken GPU, forgets a notebook, and then makes changes that the script doesn't expect.
func (v *visit) checkVisitorsChanges() {
	v.t.Helper()
	ctx, broken := v.t.Context(), v.cluster.nodes[1].UUIDs()[7]
	_, err := v.client.Devices.Do(ctx, broken, "clear")
	v.check(err)
	v.pass(time.Second)
	if holders := v.cluster.View().Device(broken).Holders; len(holders) != 1 {
		v.t.Errorf("no waiting run has got the repaired GPU: %v", holders)
	}
	_, err = v.client.Instances.Create(ctx, model.CreateInstanceRequest{Name: "nb", Template: model.TemplateChoice{Name: "shell"},
		Spec: model.Spec{IdleTimeout: new(int64(600))}, Resources: model.ResourceRequest{GPUCount: new(1)}})
	v.check(err)
	v.pass(time.Second)
	v.pass(15 * time.Minute)
	if nb := v.instance("nb"); nb.Reason != model.ReasonIdle {
		v.t.Errorf("the visitor's forgotten notebook is %s: %s", nb.Status, nb.Message)
	}
	v.moveAndRestore("nb")
	if _, err = v.client.SetNodeRole(ctx, "a100-a", model.NodeWorker); model.CodeOf(err) != model.CodeConflict {
		v.t.Errorf("a change of the role, which would never end: %v", err)
	}
	_, err = v.client.DrainNode(ctx, "h100-a", 0, false)
	v.check(err)
	v.pass(time.Second)
	v.check(v.client.RemoveNode(ctx, "h100-a", true))
	v.check(v.client.Members("default").Delete(ctx, "gull"))
	_, err = v.client.SetClusterKillSwitch(ctx, true)
	v.check(err)
	v.pass(3 * time.Hour)
	if active := slices.Collect(v.cluster.View().ActiveRuns(v.workspace())); len(active) > 0 {
		v.t.Errorf("%d runs have survived the kill switch", len(active))
	}
}

// moveAndRestore moves the volume of a stopped instance, and starts the instance from its automatic backup.
func (v *visit) moveAndRestore(name string) {
	ctx := v.t.Context()
	_, err := v.client.MoveVolume(ctx, name, "")
	v.check(err)
	v.pass(15 * time.Minute)
	_, err = v.client.Files(ctx, name, "/")
	v.check(err)
	_, err = v.client.RestoreVolume(ctx, name, "")
	v.check(err)
	_, err = v.client.StartInstance(ctx, name)
	v.check(err)
	v.pass(time.Second)
	v.pass(time.Minute)
	if inst := v.instance(name); inst.Status != model.StatusRunning {
		v.t.Errorf("the restored instance is %s: %s", inst.Status, inst.Message)
	}
}
