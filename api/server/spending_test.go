package server

import (
	"iter"
	"slices"
	"testing"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/gpu"
	"berth/internal/message"
	"berth/model"
	"berth/state"
	"berth/test/support/tier"
)

// newPricedRig returns a server on which a GPU costs one micro-USD a millisecond. The clock of the server is ahead of the
// last log entry by *later.
func newPricedRig(t *testing.T) (r *rig, later *time.Duration) {
	r, later = newRig(t), new(time.Duration)
	r.now = func() time.Time { return r.View().At().Add(*later) }
	decode[model.Price](t, r.request("PUT", "prices", `{"resource":"gpu","gpu_type":"*","amount_micro_usd_per_hour":3600000}`), 200)
	return r, later
}

// TestSumsDontLag checks that all answers count the time since the latest report of a node, and that the ledger doesn't.
func TestSumsDontLag(t *testing.T) {
	r, later := newPricedRig(t)
	r.request("PATCH", "workspaces/default", `{"limits":{"monthly_budget_micro_usd":900000000,"spending_limit_micro_usd":800000000}}`)
	inst := r.started("one")
	check := func(when string, want, rate int64) {
		t.Helper()
		one, run := decode[model.Instance](t, r.request("GET", "instances/one", ""), 200), decode[model.Run](t, r.request("GET", "runs/"+inst.Run, ""), 200)
		total := decode[model.UsageReport](t, r.request("GET", "usage", ""), 200).Total
		usage := decode[model.WorkspaceUsage](t, r.request("GET", "workspaces/default/usage", ""), 200)
		spending := decode[model.Spending](t, r.request("GET", "spending", ""), 200)
		sums := map[string]int64{"instance": one.Cost, "run": run.Cost, "time of the run": run.ChargedMS, "usage": total.Spent, "GPU time": total.GPUMS,
			"list":            decode[api.Page[model.Instance]](t, r.request("GET", "instances", ""), 200).Items[0].Cost,
			"workspaces":      decode[api.Page[model.Workspace]](t, r.request("GET", "workspaces", ""), 200).Items[0].Limits.Spending.Accrued,
			"usage by hour":   decode[model.UsageReport](t, r.request("GET", "usage?by=hour", ""), 200).Items[0].Spent,
			"whole workspace": usage.Spent, "day": spending.Day.Spent, "month": spending.Month.Spent}
		for _, b := range usage.Budgets {
			sums[b.Budget] = b.Spent
		}
		for name, got := range sums {
			if got != want {
				t.Errorf("%s: %s has %d, want %d", when, name, got, want)
			}
		}
		if one.CostRate != rate || spending.Rate != rate {
			t.Errorf("%s: the costs grow by %d and %d, want %d", when, one.CostRate, spending.Rate, rate)
		}
	}
	*later = time.Minute
	check("after a minute", 60_000, 3_600_000)
	*later = 13 * time.Minute
	check("after 13 minutes", 780_000, 3_600_000)
	if ledger := r.request("GET", "ledger", "").Body; len(ledger) != 0 {
		t.Errorf("the ledger has time that no node has reported: %s", ledger)
	}

	r.At = r.At.Add(15 * time.Minute)
	r.lives(inst.Run, model.PhaseRunning, 890_000)
	*later = time.Minute
	check("a minute after a report", 950_000, 3_600_000)

	reported := r.View().At()
	r.At = r.At.Add(2 * time.Minute)
	r.Report(model.Report{Health: []model.DeviceHealth{
		{Device: gpuUUID, Health: gpu.Unhealthy, Reason: gpu.ReasonLost, Text: message.New("gone"), Severity: gpu.Broken}}})
	check("with a broken GPU", 890_000+r.View().At().Sub(reported).Milliseconds(), 0)
}

// TestSumsStayWithinTheLease checks that a silent node adds no more than the reserved money.
func TestSumsStayWithinTheLease(t *testing.T) {
	r, later := newPricedRig(t)
	r.started("one")
	*later = 72 * time.Hour
	if one := decode[model.Instance](t, r.request("GET", "instances/one", ""), 200); one.Cost != 3_600_000 || one.CostRate != 0 {
		t.Errorf("the cost is %d and grows by %d", one.Cost, one.CostRate)
	}
}

// TestForecast follows the forecast of one workspace through active runs, usual days and budgets.
func TestForecast(t *testing.T) {
	tier.Invariant(t)
	const usd, day = 1_000_000, 86_400_000
	r, later := newPricedRig(t)
	read := func() model.Spending { return decode[model.Spending](t, r.request("GET", "spending", ""), 200) }
	inst := r.started("one")
	s := read()
	today := s.Day.Until.Sub(s.At).Milliseconds()
	if s.Day.Forecast != today || s.Month.Forecast != today+29*day || s.Month.Limit != nil || len(s.Budgets) != 0 {
		t.Errorf("a run without an end on 2 January: %+v", s)
	}

	r.request("PATCH", "workspaces/default", `{"limits":{"daily_budget_micro_usd":36000000}}`)
	r.request("PATCH", "cluster", `{"limits":{"monthly_budget_micro_usd":90000000}}`)
	s = read()
	if s.Day.Forecast != 36*usd || *s.Day.Limit != 36*usd || s.Day.UsedUpAt.Sub(s.At).Round(10*time.Minute) != 10*time.Hour {
		t.Errorf("the daily budget pays for 10 hours: %+v", s.Day)
	}
	if s.Month.Forecast != 90*usd || *s.Month.Limit != 90*usd || s.Month.UsedUpAt.Day() != 4 || len(s.Budgets) != 2 || s.Budgets[1].UsedUpAt != s.Month.UsedUpAt {
		t.Errorf("the monthly budget pays for two and a half days: %+v", s)
	}
	r.workspaceOf("mallory", "own")
	other := decode[model.Spending](t, r.requestAs(access.Principal{User: "mallory", Role: model.RoleMember}, "GET", "spending?workspace=*", ""), 200)
	if other.Month.Forecast != 0 || other.Rate != 0 || other.Month.Limit != nil || len(other.Budgets) != 1 || other.Budgets[0].Budget != "cluster_monthly" {
		t.Errorf("a member of another workspace sees %+v", other)
	}

	r.lives(inst.Run, model.PhaseSucceeded, 2*usd)
	*later = 48 * time.Hour
	if s = read(); s.Day.Forecast != 0 || s.Month.Spent != 2*usd || s.Month.Forecast != (2+27)*usd || !s.Month.UsedUpAt.IsZero() {
		t.Errorf("on 4 January, after two days that have cost 1 USD on average: %+v", s)
	}
}

// fixedForecaster expects every waiting run to start on the GPU of the test at a time.
type fixedForecaster struct {
	api.Forecaster
	start time.Time
}

func (f fixedForecaster) Queue(v state.View, _ time.Time, _ func(*model.Run) (string, string)) iter.Seq[*model.QueueRow] {
	var all []*model.QueueRow
	for run := range v.PendingRuns() {
		entry := &model.QueueEntry{Run: run.ID, StartsAt: f.start, Node: nodeID, Devices: []model.DeviceAllocation{{UUID: gpuUUID, Milli: 1000}}}
		all = append(all, &model.QueueRow{Run: run, Describe: func(*model.Run, int) *model.QueueEntry { return entry }})
	}
	return slices.Values(all)
}

// TestForecastHasExpectedStarts checks that a waiting run counts from its expected start until its max duration.
func TestForecastHasExpectedStarts(t *testing.T) {
	r, _ := newPricedRig(t)
	r.api = newAPI(t, r.Cluster, func(c *api.Config) {
		c.Now, c.Forecaster = r.now, fixedForecaster{start: model.DayOf(r.At).Start().Add(23 * time.Hour)}
	})
	decode[model.Instance](t, r.request("POST", "instances", `{"name":"one","template":{"name":"demo"},"max_duration_seconds":10800}`), 201)
	if s := decode[model.Spending](t, r.request("GET", "spending", ""), 200); s.Rate != 0 || s.Day.Forecast != 3_600_000 || s.Month.Forecast != 10_800_000 {
		t.Errorf("three hours from 23:00 on: %+v", s)
	}
}
