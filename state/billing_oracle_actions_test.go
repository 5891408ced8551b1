package state

import (
	"fmt"
	"slices"
	"time"

	"berth/model"
	"berth/state/billing"
)

// The random events of TestBiller.

// startRun starts a new instance or an ended one.
func (l *billingSim) startRun() {
	x := &simRun{instance: l.id("i"), gpus: l.IntN(3), milli: 1000, cpu: 10 + l.Int64N(4000), mem: 64 + l.Int64N(9000)}
	ws, again := l.workspace(), len(l.idle) > 0 && l.chance(30)
	if again {
		n := l.IntN(len(l.idle))
		old := l.idle[n]
		l.idle = slices.Delete(l.idle, n, n+1)
		x.instance, x.gpus, x.milli, x.cpu, x.mem, ws = old.instance, old.gpus, old.milli, old.cpu, old.mem, old.workspace
	} else if x.gpus == 1 && l.chance(50) {
		x.milli = 100 + l.Int64N(900)
	}
	x.host = l.hosts[l.IntN(len(l.hosts))]
	place := PlaceRuns{Placements: []Placement{{Suggestion: *l.suggestPlace(x)}}}
	user, run := fmt.Sprintf("user%d", l.IntN(3)), l.id("r")
	if again {
		l.propose(&StartInstance{ID: x.instance, Run: run}, l.admin(user))
	} else {
		l.propose(&CreateInstance{ID: x.instance, Workspace: ws, Name: x.instance, Template: model.TemplateRef{Name: "shell"}, Kind: model.KindInteractive,
			Resources: model.Resources{GPUCount: x.gpus, GPUFraction: int(x.milli % 1000), CPUMilli: x.cpu, MemoryMiB: x.mem, StorageMiB: 1},
			Spec:      model.RunSpec{Image: "i", Stoppable: true, MaxDuration: []int64{0, 0, 0, 1 + l.Int64N(9999)}[l.IntN(4)]},
			Policies:  model.Policies{RestartPolicy: model.RestartPolicy{Mode: model.RestartNever}, FailoverAfter: []int{0, 0, 0, 30 + l.IntN(5000)}[l.IntN(4)]},
			Start:     true, Run: run}, l.admin(user))
	}
	place.Placements[0].Run = run
	l.mustPropose(&place, Caller{Role: model.RoleSystem})
	r := l.store.View().Run(run)
	if r == nil || r.Phase != model.PhaseAssigned {
		if r != nil {
			l.propose(&StopInstance{ID: x.instance}, l.admin(user))
		}
		return
	}
	rate := l.biller.rate(x.host.id, x.host.gpuType, x.gpus, x.milli, x.cpu, x.mem)
	if r.Rate != rate {
		l.t.Fatalf("biller: run %s costs %d an hour, the state says %d", run, rate, r.Rate)
	}
	x.bill = l.biller.open(run, ws, user, rate)
	l.showBiller(x, 0)
	l.live = append(l.live, x)
}

// suggestPlace returns devices with enough free milli.
func (l *billingSim) suggestPlace(x *simRun) *Suggestion {
	s := &Suggestion{Node: x.host.id}
	if l.chance(80) {
		stamp := l.stamp(x.host)
		s.Stamp = &stamp
	}
	v := l.store.View()
	for n := range gpusPerHost {
		d := v.Device(fmt.Sprintf("%s-gpu%d", x.host.id, n))
		if len(s.Devices) < x.gpus && int64(d.HeldMilli())+x.milli <= 1000 {
			s.Devices = append(s.Devices, model.DeviceAllocation{UUID: d.UUID, Milli: int(x.milli)})
		}
	}
	return s
}

// showBiller tells the biller what the state says about a run, after an entry with some
// lifetime of the run.
func (l *billingSim) showBiller(x *simRun, lived int64) {
	l.showTimes(x, model.RunLifetime{LivedMS: lived})
}

// showTimes is showBiller for a run with broken time.
func (l *billingSim) showTimes(x *simRun, r model.RunLifetime) {
	v, lived := l.store.View(), r.LivedMS-r.Unused.BrokenMS
	if m := v.Meter(x.run); m != nil {
		l.biller.observe(x.bill, lived, r.Unused.BrokenMS, m.GrantedMS, m.Lease.IsDeadline, l.at)
		x.extended = billing.Meters.Get(v, x.run).ExtendedMS
		return
	}
	l.biller.ended(x.bill, lived, r.Unused.BrokenMS, v.Run(x.run).ChargedMS, v.Run(x.run).Phase == model.PhaseLost && lived == 0, l.at)
}

func (l *billingSim) removeEnded() {
	l.live = slices.DeleteFunc(l.live, func(x *simRun) bool {
		if x.over {
			l.idle = append(l.idle, x)
		}
		return x.over
	})
}

// pickRuns returns some active runs of a host, either started or not.
func (l *billingSim) pickRuns(h *host, started bool, most int) (all []*simRun) {
	for _, n := range l.Perm(len(l.live)) {
		if x := l.live[n]; len(all) < most && x.host == h && x.started.IsZero() != started {
			all = append(all, x)
		}
	}
	return all
}

// renewLeases is a heartbeat of a node with some of its runs, sometimes delivered late.
func (l *billingSim) renewLeases() {
	h := l.hosts[l.IntN(len(l.hosts))]
	c := &RenewLeases{Node: h.id, Stamp: l.stamp(h)}
	late := int64(0)
	if l.chance(10) {
		late = l.Int64N(100_000)
		c.Stamp.BoottimeMS -= late
	}
	some := slices.Concat(l.pickRuns(h, true, 1+l.IntN(9)), l.pickRuns(h, false, l.IntN(2)))
	for _, x := range some {
		r := model.RunLifetime{Run: x.run, LivedMS: max(0, l.livedMS(x)-late)}
		r.Unused.BrokenMS = min(r.LivedMS, max(0, l.brokenMS(x)-late))
		c.Runs = append(c.Runs, r)
	}
	l.mustPropose(c, Caller{Role: model.RoleSystem})
	for n, x := range some {
		l.showTimes(x, c.Runs[n])
	}
}

// reportProgress starts assigned runs, and reports the lifetime of some running runs.
func (l *billingSim) reportProgress() {
	h := l.hosts[l.IntN(len(l.hosts))]
	fresh := l.pickRuns(h, false, 9)
	for _, x := range fresh {
		x.started = l.wall
	}
	some := slices.Concat(fresh, l.pickRuns(h, true, l.IntN(3)))
	l.report(h, func(r *model.Report) {
		for _, x := range some {
			r.Runs = append(r.Runs, model.RunReport{Run: x.run, Epoch: l.store.View().Run(x.run).Epoch, Phase: model.PhaseRunning,
				LivedMS: l.livedMS(x), Unused: l.unused(x)})
		}
	})
	for _, x := range some {
		l.showTimes(x, model.RunLifetime{LivedMS: l.livedMS(x), Unused: l.unused(x)})
	}
}

func (l *billingSim) unused(x *simRun) model.UnusedTime {
	return model.UnusedTime{BrokenMS: l.brokenMS(x)}
}

// endRuns ends some runs of a host, stopped by a user or not.
func (l *billingSim) endRuns() {
	h := l.hosts[l.IntN(len(l.hosts))]
	some := slices.Concat(l.pickRuns(h, true, 1+l.IntN(4)), l.pickRuns(h, false, l.IntN(2)))
	if len(some) == 0 {
		return
	}
	if l.chance(50) {
		l.mustPropose(&StopInstance{ID: some[0].instance}, l.admin("root"))
	}
	ends := []model.Phase{model.PhaseSucceeded, model.PhaseFailed, model.PhaseStopped}
	l.report(h, func(r *model.Report) {
		for _, x := range some {
			run := l.store.View().Run(x.run)
			r.Runs = append(r.Runs, model.RunReport{Run: x.run, Epoch: run.Epoch, Phase: ends[l.IntN(3)], LivedMS: l.livedMS(x), Unused: l.unused(x)})
			for _, d := range run.Devices {
				r.Released = append(r.Released, model.DeviceRelease{Device: d.UUID, Run: x.run, Epoch: run.Epoch})
			}
		}
	})
	for _, x := range some {
		l.showTimes(x, model.RunLifetime{LivedMS: l.livedMS(x), Unused: l.unused(x)})
	}
	l.removeEnded()
}

func (l *billingSim) tick() {
	l.mustPropose(&Tick{}, Caller{Role: model.RoleSystem})
}

// changeLimits sets or removes budgets. Most workspaces have budgets and use them up.
func (l *billingSim) changeLimits() {
	if l.chance(2) {
		c := &UpdateCluster{Limits: model.LimitChanges{DailyBudget: model.Optional[int64]{Set: true}}}
		if l.chance(30) {
			c.Limits.DailyBudget = some(1_000_000_000 + l.Int64N(4_000_000_000))
		}
		l.mustPropose(c, l.admin("root"))
		l.biller.cluster = c.Limits.DailyBudget.Value != nil
		return
	}
	ws := l.workspace()
	old := l.store.View().Workspace(ws)
	c := &UpdateWorkspace{ID: ws, Limits: model.LimitChanges{MaxConcurrentRuns: some(int64(3 + l.IntN(20)))}}
	budget := func(likely int, most int64) model.Optional[int64] {
		if l.chance(likely) {
			return some(l.Int64N(most))
		}
		return model.Optional[int64]{Set: true}
	}
	c.Limits.DailyBudget, c.Limits.UserDailyBudget = budget(60, 90_000_000), budget(40, 60_000_000)
	if l.chance(50) {
		c.Limits.SpendingLimit = budget(60, 400_000_000)
		if s := c.Limits.SpendingLimit.Value; s != nil && old.Limits.SpendingLimit != nil {
			a := l.store.View().Costs(l.at).Account(ws)
			*s += a.GenerationSpent + a.GenerationReserved // the state refuses a lower limit
		}
	}
	l.mustPropose(c, l.admin("root"))
	l.biller.budgets[ws] = c.Limits.DailyBudget.Value != nil || c.Limits.UserDailyBudget.Value != nil
	if c.Limits.SpendingLimit.Set {
		l.biller.spendingLimit(ws, c.Limits.SpendingLimit.Value != nil)
	}
}

// loseContact makes a node unreachable for a while. Its runs with a deadline are lost; the node
// releases their devices later.
func (l *billingSim) loseContact() {
	h := l.hosts[l.IntN(len(l.hosts))]
	c := &ExpireLeases{Term: 1}
	for _, x := range l.live {
		if m := l.store.View().Meter(x.run); x.host == h {
			c.Runs = append(c.Runs, ExpiredLease{Run: x.run, Grant: m.Lease.GrantNumber})
		}
	}
	l.mustPropose(&SetReachable{Node: h.id}, Caller{Role: model.RoleSystem})
	for _, x := range l.live {
		if x.host == h {
			l.biller.grantOverrun(x.bill, x.extended, l.store.View().Meter(x.run).GrantedMS, l.at)
		}
	}
	l.mustPropose(c, Caller{Role: model.RoleSystem})
	l.mustPropose(&SetReachable{Node: h.id, Reachable: true}, Caller{Role: model.RoleSystem})
	l.reportLost(h)
}

// reboot ends all runs of a node.
func (l *billingSim) reboot() {
	h := l.hosts[l.IntN(len(l.hosts))]
	h.boot++
	h.booted = l.wall.Add(-time.Second)
	l.reportInventory(h)
	l.reportLost(h)
}

// reportLost tells the biller about lost runs.
func (l *billingSim) reportLost(h *host) {
	v := l.store.View()
	l.report(h, func(r *model.Report) {
		for _, x := range l.live {
			if run := v.Run(x.run); x.host == h && run.Phase == model.PhaseLost {
				l.showBiller(x, 0)
				r.Lifetimes = append(r.Lifetimes, model.RunLifetime{Run: x.run})
				for _, d := range run.Devices {
					r.Released = append(r.Released, model.DeviceRelease{Device: d.UUID, Run: x.run, Epoch: run.Epoch})
				}
			}
		}
	})
	l.removeEnded()
}
