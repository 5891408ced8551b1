package state

import (
	"cmp"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state/billing"
	"berth/state/fit"
	"berth/state/memdb"
)

// This file works out the prices that users see for runs and nodes. It only reads the state, and charges nothing. A
// rate is a price in micro-USD per hour. A shortfall is a forecast that a budget will run out before the run ends.

// PriceOf returns what an active run costs, and how long the budgets will pay for it. The result has a note if a price
// or a budget has no effect on the run, for example because its GPUs have no price. PriceOf returns
// nil if the run isn't active, or if the run is free and needs no note.
func (m Costs) PriceOf(run *model.Run, by Caller) *model.RunPrice {
	if !run.Phase.IsActive() {
		return nil
	}
	note := m.limitGap(run) // explains why a price or a budget doesn't apply to this run
	if run.Rate == 0 && note == "" {
		return nil
	}

	// It no longer matters when a budget would have stopped a run that's already stopping.
	var shortfalls []billing.Shortfall
	if run.Desired != model.RunDesiredStopped {
		shortfalls = m.ShortfallsOf(run.ID)
	}

	p := m.priceOf(run.Workspace, run.Rate, shortfalls, by)
	p.Note = cmp.Or(note, m.brokenNote(run))
	return p
}

// PriceAt returns what a run would cost on the node and GPUs that the scheduler suggests, and how long the budgets
// would pay for it. It returns nil if the run would be free.
func (m Costs) PriceAt(run *model.Run, s *Suggestion, by Caller) *model.RunPrice {
	rate := quoteFor(m, &run.Resources, s).Rate
	if rate == 0 {
		return nil
	}
	if run.Workspace == "" {
		return &model.RunPrice{Rate: rate} // a run without a workspace has no budgets
	}

	demand := billing.NewDemand(rate, run.Spec.MaxDuration)
	shortfalls := m.ShortfallsWith(run.Workspace, run.User, demand)
	return m.priceOf(run.Workspace, rate, shortfalls, by)
}

// budgetAdviceTime is how soon a budget must run out for a price to advise raising it. Any budget runs out eventually
// under a run that has no max duration, even if that run needs only a second. A day covers a run left on overnight.
const budgetAdviceTime = 24 * time.Hour

// priceOf builds the result of PriceOf and PriceAt. shortfalls lists the budgets that will run out, earliest first.
func (m Costs) priceOf(workspace string, rate int64, shortfalls []billing.Shortfall, by Caller) *model.RunPrice {
	p := &model.RunPrice{Rate: rate}
	if len(shortfalls) == 0 {
		return p
	}

	p.PaidUntil = shortfalls[0].EndsAt
	p.Budget = shortfalls[0].Title
	if p.PaidUntil.Sub(m.at) <= budgetAdviceTime {
		p.Fix = m.adviseRaise(m.Workspace(workspace), rate, shortfalls, by)
	}
	return p
}

// quoteFor returns the price of a run at the placement that the scheduler suggests. Without one, the quote is zero.
func quoteFor(in memdb.Reader, r *model.Resources, s *Suggestion) (q billing.Quote) {
	if s == nil || s.Node == "" {
		return q
	}

	for _, assigned := range s.Devices {
		// Skip a device that no longer exists, since the placement will fail anyway.
		if d := devices.Get(in, "id", assigned.UUID); d != nil {
			q.AddGPU(in, d, int64(assigned.Milli))
		}
	}

	// Add the CPUs and memory that the run would be granted on that node.
	q.AddHost(in, s.Node, new(GrantOn(in, s.Node, *r)))
	return q
}

// MaxRate returns the price of a run at its most expensive possible placement, in micro-USD per hour.
func MaxRate(in memdb.Reader, workspace string, r *model.Resources) (rate int64) {
	for node := range memdb.Filter(nodes.Scan(in, "id"), NodeRuleOf(in, workspace, r).Allows) {
		cpuAndMemory := billing.Quote{}
		cpuAndMemory.AddHost(in, node.ID, new(GrantOn(in, node.ID, *r)))
		if r.GPUCount == 0 {
			rate = max(rate, cpuAndMemory.Rate)
			continue
		}

		for d := range devices.Scan(in, "node", node.ID) {
			unsuitable := d.Missing || fit.CheckHardware(&d.Info, r) != 0
			if unsuitable {
				continue
			}
			perGPU := billing.Quote{}
			perGPU.AddGPU(in, d, int64(r.MilliPerGPU()))
			rate = max(rate, cpuAndMemory.Rate+int64(r.GPUCount)*perGPU.Rate)
		}
	}
	return rate
}

// NodePrice returns the hourly price of the given devices plus all of a node's CPUs and memory, in micro-USD.
func (m Costs) NodePrice(n *model.Node, devices []*gpu.Device) int64 {
	quote := billing.Quote{}
	for _, d := range devices {
		quote.AddGPU(m, d, gpu.MilliPerDevice)
	}
	quote.AddHost(m, n.ID, &model.Resources{CPUMilli: n.Facts.CPUMilli, MemoryMiB: n.Facts.MemoryMiB})
	return quote.Rate
}

// brokenNote returns a note that a run isn't being charged because one of its GPUs is broken. It returns "" if all of
// the run's GPUs work, or if the run is charged despite the fault (see paysForBrokenGPU).
func (m Costs) brokenNote(run *model.Run) string {
	if d := m.UnchargedGPU(run); d != nil {
		return "not charged: " + describeFault(m, d)
	}
	return ""
}

// UnchargedGPU returns the broken GPU that keeps an active run from being charged, or nil if the run is charged.
func (v View) UnchargedGPU(run *model.Run) *gpu.Device {
	if paysForBrokenGPU(v, run) {
		return nil
	}
	return brokenGPUOf(v, run)
}

// paysForBrokenGPU reports whether a run is charged despite a broken GPU. That's the case if the GPU is still present
// and the run's fault policy is "observe", which lets runs keep using faulty GPUs.
func paysForBrokenGPU(in memdb.Reader, run *model.Run) bool {
	d := brokenGPUOf(in, run)
	node := nodes.Get(in, "id", run.Node)
	return d != nil && !d.IsLost() && node != nil && node.Facts.OnFault.AcceptsFaults(run.Spec.OnFault)
}
