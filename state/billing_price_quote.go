package state

import (
	"cmp"

	"berth/gpu"
	"berth/model"
	"berth/state/billing"
	"berth/state/fit"
	"berth/state/memdb"
)

// PriceOf returns what an active run costs, and how long the budgets will pay for it. It adds a note if a price or a
// budget has no effect on the run, for example because the run started before the price was set. It returns nil if the
// run isn't active, or if it's free and needs no note.
func (m Costs) PriceOf(run *model.Run, by Caller) *model.RunPrice {
	if !run.Phase.IsActive() {
		return nil
	}
	note := m.limitGap(run)
	if run.Rate == 0 && note == "" {
		return nil
	}

	p := m.priceOf(run.Workspace, run.Rate, m.ShortfallsOf(run.ID), by)
	p.Note = cmp.Or(note, m.brokenNote(run))
	return p
}

// PriceAt returns what a run would cost at a suggested placement, and how long the budgets would pay for it. It returns
// nil if the run would be free. A run without a workspace has no budgets.
func (m Costs) PriceAt(run *model.Run, s *Suggestion, by Caller) *model.RunPrice {
	rate := quoteFor(m, &run.Resources, s).Rate
	if rate == 0 {
		return nil
	}
	if run.Workspace == "" {
		return &model.RunPrice{Rate: rate}
	}

	demand := billing.NewDemand(rate, run.Spec.MaxDuration)
	shortfalls := m.ShortfallsWith(run.Workspace, run.User, demand)
	return m.priceOf(run.Workspace, rate, shortfalls, by)
}

// priceOf builds a RunPrice. shortfalls lists the budgets that will run out, earliest first.
func (m Costs) priceOf(workspace string, rate int64, shortfalls []billing.Shortfall, by Caller) *model.RunPrice {
	p := &model.RunPrice{Rate: rate}
	if len(shortfalls) > 0 {
		p.PaidUntil = shortfalls[0].EndsAt
		p.Budget = shortfalls[0].Title
		p.Fix = m.adviseRaise(m.Workspace(workspace), rate, shortfalls, by)
	}
	return p
}

// quoteFor returns the price of a run at the placement that the scheduler suggests.
func quoteFor(in memdb.Reader, r *model.Resources, s *Suggestion) (q billing.Quote) {
	if s == nil || s.Node == "" {
		return q
	}

	for _, a := range s.Devices {
		if d := devices.Get(in, "id", a.UUID); d != nil { // if the device is gone, the placement fails anyway
			q.AddGPU(in, d, int64(a.Milli))
		}
	}
	q.AddHost(in, s.Node, new(GrantOn(in, s.Node, *r))) // the CPUs and memory that the run would get there
	return q
}

// MaxRate returns the price of a run at its most expensive possible placement, in micro-USD per hour.
func MaxRate(in memdb.Reader, workspace string, r *model.Resources) (rate int64) {
	for node := range memdb.Filter(nodes.Scan(in, "id"), NodeRuleOf(in, workspace, r).Allows) {
		host := billing.Quote{}
		host.AddHost(in, node.ID, new(GrantOn(in, node.ID, *r)))
		if r.GPUCount == 0 {
			rate = max(rate, host.Rate)
			continue
		}

		for d := range devices.Scan(in, "node", node.ID) {
			unsuitable := d.Missing || fit.CheckHardware(&d.Info, r) != 0
			if unsuitable {
				continue
			}
			perGPU := billing.Quote{}
			perGPU.AddGPU(in, d, int64(r.MilliPerGPU()))
			rate = max(rate, host.Rate+int64(r.GPUCount)*perGPU.Rate)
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

// brokenNote explains why an active run isn't being charged. It returns "" if all of its GPUs work, or if the run
// accepts the fault.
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

// paysForBrokenGPU reports whether a run is charged despite a broken GPU. That's the case if its fault policy is
// "observe", which lets runs keep using faulty GPUs.
func paysForBrokenGPU(in memdb.Reader, run *model.Run) bool {
	d := brokenGPUOf(in, run)
	node := nodes.Get(in, "id", run.Node)
	return d != nil && !d.IsLost() && node != nil && node.Facts.OnFault.AcceptsFaults(run.Spec.OnFault)
}
