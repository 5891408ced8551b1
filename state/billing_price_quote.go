package state

import (
	"cmp"

	"berth/gpu"
	"berth/model"
	"berth/state/billing"
	"berth/state/fit"
	"berth/state/memdb"
)

// PriceOf returns what an active run costs, and for how long the budgets pay; nil: the run isn't active, or it is free
// and needs no note. limitGap returns a note if a price or a budget has no effect on the run, for example because the run
// started before the price was set.
func (m Costs) PriceOf(run *model.Run, by Caller) *model.RunPrice {
	gap := m.limitGap(run)
	if !run.Phase.IsActive() || run.Rate == 0 && gap == "" {
		return nil
	}
	p := m.priceOf(run.Workspace, run.Rate, m.ShortfallsOf(run.ID), by)
	p.Note = cmp.Or(gap, m.brokenNote(run))
	return p
}

// PriceAt returns what a run would cost at a suggested place, and for how long the budgets would
// pay; nil: the run would cost nothing. A run without a workspace has no budgets.
func (m Costs) PriceAt(run *model.Run, s *Suggestion, by Caller) *model.RunPrice {
	rate := quoteFor(m, &run.Resources, s).Rate
	switch {
	case rate == 0:
		return nil
	case run.Workspace == "":
		return &model.RunPrice{Rate: rate}
	}
	return m.priceOf(run.Workspace, rate, m.ShortfallsWith(run.Workspace, run.User, billing.NewDemand(rate, run.Spec.MaxDuration)), by)
}

func (m Costs) priceOf(workspace string, rate int64, short []billing.Shortfall, by Caller) *model.RunPrice {
	p := &model.RunPrice{Rate: rate}
	if len(short) > 0 {
		p.PaidUntil, p.Budget, p.Fix = short[0].EndsAt, short[0].Title, m.adviseRaise(m.Workspace(workspace), rate, short, by)
	}
	return p
}

// quoteFor returns the price of a run where the scheduler would place the run.
func quoteFor(in memdb.Reader, r *model.Resources, s *Suggestion) (q billing.Quote) {
	if s == nil || s.Node == "" {
		return q
	}
	for _, a := range s.Devices {
		if d := devices.Get(in, "id", a.UUID); d != nil { // the placement fails without the device
			q.AddGPU(in, d, int64(a.Milli))
		}
	}
	q.AddHost(in, s.Node, new(GrantOn(in, s.Node, *r)))
	return q
}

// MaxRate returns the price of a run at the most expensive place that the run could get, in micro-USD an hour.
func MaxRate(in memdb.Reader, workspace string, r *model.Resources) (rate int64) {
	for node := range memdb.Filter(nodes.Scan(in, "id"), NodeRuleOf(in, workspace, r).Allows) {
		host := billing.Quote{}
		host.AddHost(in, node.ID, new(GrantOn(in, node.ID, *r)))
		if r.GPUCount == 0 {
			rate = max(rate, host.Rate)
			continue
		}

		for d := range memdb.Filter(devices.Scan(in, "node", node.ID), func(d *gpu.Device) bool { return !d.Missing && fit.CheckHardware(&d.Info, r) == 0 }) {
			one := billing.Quote{}
			one.AddGPU(in, d, int64(r.MilliPerGPU()))
			rate = max(rate, host.Rate+int64(r.GPUCount)*one.Rate)
		}
	}
	return rate
}

// NodePrice returns the sum of the hourly prices of some devices of a node, of all cores and of the whole
// memory of the node, in micro-USD.
func (m Costs) NodePrice(n *model.Node, devices []*gpu.Device) int64 {
	quote := billing.Quote{}
	for _, d := range devices {
		quote.AddGPU(m, d, gpu.MilliPerDevice)
	}
	quote.AddHost(m, n.ID, &model.Resources{CPUMilli: n.Facts.CPUMilli, MemoryMiB: n.Facts.MemoryMiB})
	return quote.Rate
}

// brokenNote says why an active run is free; empty: all its GPUs work, or the run accepts the fault.
func (m Costs) brokenNote(run *model.Run) string {
	if d := m.UnchargedGPU(run); d != nil {
		return "not charged: " + describeFault(m, d)
	}
	return ""
}

// UnchargedGPU returns the broken GPU because of which the time of an active run isn't charged; nil: the time is charged.
func (v View) UnchargedGPU(run *model.Run) *gpu.Device {
	if paysForBrokenGPU(v, run) {
		return nil
	}
	return brokenGPUOf(v, run)
}

// paysForBrokenGPU reports whether a run has a broken GPU, and is charged because it accepts the fault: its fault policy
// is "observe", which lets runs use faulty GPUs.
func paysForBrokenGPU(in memdb.Reader, run *model.Run) bool {
	d := brokenGPUOf(in, run)
	node := nodes.Get(in, "id", run.Node)
	return d != nil && !d.IsLost() && node != nil && node.Facts.OnFault.AcceptsFaults(run.Spec.OnFault)
}
