package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"berth/model"
	"berth/state"
)

var (
	runsPerHost = sized(1000, 10)
	endedRuns   = sized(100_000, 100)
	moneyRounds = sized(2000, 10) // measured starts
)

const hostCount = 10

// measureMoney measures starts among 10 000 active runs without and with budgets and prices,
// the renewal of all leases, and the usage query for a workspace with 100 000 ended runs.
func measureMoney(ctx context.Context) ([]result, error) {
	r := newReplica()
	free, err := r.fill(ctx)
	if err != nil {
		return nil, err
	}
	if err := r.createRuns(ctx); err != nil {
		return nil, err
	}
	without, err := r.timeStarts(ctx, free, moneyRounds)
	if err != nil {
		return nil, err
	}
	if err := r.limitMoney(); err != nil {
		return nil, err
	}
	with, err := r.timeStarts(ctx, free, moneyRounds)
	if err != nil {
		return nil, err
	}
	renewals, err := r.renewals()
	if err != nil {
		return nil, err
	}
	usage, query, err := measureUsage(ctx)
	if err != nil {
		return nil, err
	}
	reference := measureReference() / 1000
	return []result{
		newResult("Apply a start command with 10,000 existing runs (median)", 1000*median(without), "µs"),
		newResult("… with pricing and four budgets enabled, vs. with both disabled", 1000*median(with), "µs").beside(1000 * median(without)),
		newResult("Renew 10,000 leases (1,000 per Raft log entry)", median(renewals), "ms").beside(reference).ratioAtMost(200),
		newResult("Query the usage of a workspace with 100,000 finished runs", median(usage), "ms").beside(reference).ratioAtMost(50),
		newResult("… grouped by user and day", median(query), "ms").beside(reference).ratioAtMost(50),
	}, nil
}

// createRuns creates ten hosts with 1 000 runs each.
func (r *replica) createRuns(ctx context.Context) error {
	enough := 2 * hostCount * runsPerHost
	if err := r.apply(&state.UpdateWorkspace{ID: "lab", Limits: model.LimitChanges{MaxConcurrentRuns: model.Some(int64(enough))}}); err != nil {
		return err
	}
	for h := range hostCount {
		host := hostName(h)
		facts := &model.NodeFacts{Name: host, BootID: "boot", CPUMilli: 1 << 30, MemoryMiB: 1 << 30, StorageMiB: 1 << 30}
		err := r.applyAs(&state.Report{Report: model.Report{Node: host, Stamp: model.BootTimestamp{BootID: "boot"}, Facts: facts,
			Ready: &model.Readiness{Ready: true}}}, state.Caller{Role: model.RoleNode, Principal: host})
		for n := 0; n < runsPerHost && err == nil; n++ {
			run := newRun(runName(h, n), 0)
			run.Resources.StorageMiB = 1
			if err = r.apply(run); err == nil {
				err = errors.Join(ctx.Err(), r.apply(placeRun(run.Run, state.Suggestion{Node: host, Stamp: &model.BootTimestamp{BootID: "boot"}})))
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func hostName(h int) string { return fmt.Sprintf("host-%d", h) }

func runName(h, n int) string { return fmt.Sprintf("box-%d-%d", h, n) }

// limitMoney sets prices and all four kinds of budgets.
func (r *replica) limitMoney() error {
	plenty := model.Optional[int64]{Set: true, Value: new(int64)}
	*plenty.Value = 1 << 50
	commands := []state.Command{
		&state.UpdateWorkspace{ID: "lab", Limits: model.LimitChanges{DailyBudget: plenty, UserDailyBudget: plenty, SpendingLimit: plenty}},
		&state.UpdateCluster{Limits: model.LimitChanges{DailyBudget: plenty}},
		&state.SetPrice{Resource: "cpu", Amount: 20_000},
		&state.SetPrice{Resource: "memory", Amount: 5_000},
	}
	for _, gpuType := range []string{"*", "A100", "A100-SXM4", "H100", "L4"} {
		commands = append(commands, &state.SetPrice{Resource: "gpu", GPUType: gpuType, Amount: 2_500_000})
	}
	for _, cmd := range commands {
		if err := r.apply(cmd); err != nil {
			return err
		}
	}
	return nil
}

// renewals measures ten rounds of lease renewals. Each round has one entry per host, and all
// leases of the host are due.
func (r *replica) renewals() (times []time.Duration, err error) {
	const step = 20 * 60_000 // ms
	for round := int64(1); round <= 10; round++ {
		r.clock = r.clock.Add(step * time.Millisecond)
		took := time.Duration(0)
		for h := range hostCount {
			c := &state.RenewLeases{Node: hostName(h), Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: round * step}}
			for n := range runsPerHost {
				c.Runs = append(c.Runs, model.RunLifetime{Run: "run-" + runName(h, n), LivedMS: round * step})
			}
			entry, err := r.encode(c, state.Caller{Role: model.RoleSystem})
			if err != nil {
				return nil, err
			}
			began := time.Now()
			_, err = r.applyEntry(entry)
			took += time.Since(began)
			if err != nil {
				return nil, err
			}
		}
		times = append(times, took)
	}
	if m := r.store.View().Meter("run-" + runName(0, 0)); m == nil || m.Lease.GrantNumber < 10 {
		return nil, fmt.Errorf("the leases weren't renewed: %+v", m)
	}
	return times, nil
}

// measureUsage fills a workspace with ended external runs of ten users in 30 days, and measures
// two usage queries.
func measureUsage(ctx context.Context) (usage, query []time.Duration, err error) {
	r := newReplica()
	if err := r.apply(&state.InitCluster{ID: "cluster", Name: "bench", Workspace: "lab"}); err != nil {
		return nil, nil, err
	}
	cost := int64(5_000)
	for n := range endedRuns {
		r.clock = r.clock.Add(26 * time.Second)
		id := fmt.Sprintf("01980000-0000-7000-9000-%012d", n)
		by := state.Caller{Principal: fmt.Sprintf("user%d", n%10), Role: model.RoleClusterAdmin}
		for _, cmd := range []state.Command{
			&state.StartExternal{Run: id, Workspace: "lab"},
			&state.StartStep{Run: id, ID: "step", Model: "gpt"}, &state.EndStep{Run: id, ID: "step", Cost: &cost},
			&state.EndExternal{Run: id, Phase: model.PhaseSucceeded},
		} {
			if err := r.applyAs(cmd, by); err != nil {
				return nil, nil, err
			}
		}
		if ctx.Err() != nil {
			return nil, nil, ctx.Err()
		}
	}
	for range 200 {
		began := time.Now()
		r.store.View().Costs(r.clock).WorkspaceUsage("lab")
		usage = append(usage, time.Since(began))
		began = time.Now()
		r.store.View().Costs(time.Time{}).Usage(model.UsageQuery{Workspace: "lab", By: []string{"user", "day"}})
		query = append(query, time.Since(began))
	}
	return usage, query, nil
}
