package state

import (
	"fmt"
	"slices"

	"berth/internal/words"
	"berth/model"
	"berth/state/billing"
)

// A run keeps the prices that it was placed with, except that nothing stays free: when one of its resources gets its
// first price above zero, the run pays that price from then on. A run's lifetime is its billable time so far, in ms.

// PriceRuns starts charging active runs for the resources that have gotten a price since the runs were placed. The
// leader proposes it as soon as View.UnpricedRuns returns any.
type PriceRuns struct {
	Runs []RunToPrice `cbor:"1,keyasint"`
}

// RunToPrice is a run in PriceRuns.
type RunToPrice struct {
	Run string `cbor:"1,keyasint"`
	// Reported is the run's entry in its node's latest heartbeat, or nil if the leader has none.
	Reported *model.RunLifetime `cbor:"2,keyasint,omitempty"`
	// ReportAgeMS is how long ago the leader received that heartbeat.
	ReportAgeMS int64 `cbor:"3,keyasint,omitempty"`
}

// SinceVersion implements gate.Versioned.
func (*PriceRuns) SinceVersion() uint64 { return 2 }

func (c *PriceRuns) apply(t *entryTx) error {
	var changes []billing.NewPrices
	seen := map[string]bool{}
	for _, r := range c.Runs {
		m := billing.Meters.Get(t, r.Run)
		if m == nil || m.Node == "" || seen[r.Run] { // external runs have no node
			continue
		}
		seen[r.Run] = true

		run := runs.Get(t, "id", r.Run)
		rate, priced := t.view().pricesDue(run, m)
		if rate != m.Rate || !slices.Equal(priced, m.Priced) {
			changes = append(changes, billing.NewPrices{
				Run:    r.Run,
				Rate:   rate,
				Priced: priced,
				FromMS: t.lifetimeNow(run, m, &r),
			})
		}
	}
	t.books().Reprice(changes)

	for _, change := range changes {
		updated := *runs.Get(t, "id", change.Run)
		if updated.Rate == change.Rate {
			continue
		}

		updated.Rate = change.Rate
		updated.EarlierRates = billing.Meters.Get(t, change.Run).EarlierRates
		t.runs.put(&updated)
		t.addEventOf("run.priced", &updated, "",
			fmt.Sprintf("charged %s/h from now on, because a price was set", words.Money(updated.Rate)))
	}
	return nil
}

// lifetimeNow estimates an active run's lifetime at the time of the current entry. It assumes that the run has been
// working since its last report. So any error makes a new price start late, and never early.
func (t *entryTx) lifetimeNow(run *model.Run, m *billing.Meter, r *RunToPrice) int64 {
	lifetime := m.ChargedMS
	startedAt := run.Times.Running
	if startedAt.IsZero() {
		startedAt = run.Times.Starting // the process may have started without the node saying so yet
	}
	if !startedAt.IsZero() {
		lifetime += max(0, t.at.UnixMilli()-max(startedAt.UnixMilli(), m.ReportedAtMS))
	}

	if r.Reported == nil {
		if startedAt.IsZero() {
			return lifetime
		}
		sinceStart := t.at.Sub(startedAt).Milliseconds()
		return max(lifetime, sinceStart+m.Unused.StartupMS-m.Unused.BrokenMS)
	}

	// A heartbeat is more recent than the last charge.
	reported, _ := m.ClampTimes(r.Reported.LivedMS, r.Reported.Unused, t.at)
	if reported > 0 {
		reported += min(max(0, r.ReportAgeMS), t.at.Sub(m.AssignedAt).Milliseconds())
	}
	return max(lifetime, reported)
}

// UnpricedRuns returns the active runs that PriceRuns would change. It reads every active run.
func (v View) UnpricedRuns() (unpriced []*model.Run) {
	for m := range billing.Meters.All(v) {
		if m.Node == "" {
			continue
		}

		run := v.Run(m.Run)
		if rate, priced := v.pricesDue(run, m); rate != m.Rate || !slices.Equal(priced, m.Priced) {
			unpriced = append(unpriced, run)
		}
	}
	return unpriced
}

// pricesDue returns the rate that an active run should be paying, and the resources that the rate is for.
func (v View) pricesDue(run *model.Run, m *billing.Meter) (rate int64, priced []string) {
	prices := resourcePricesOf(v, run)
	priced = slices.Clip(m.Priced)
	if len(priced) == 0 && m.Rate > 0 {
		priced = inferPriced(prices, m.Rate)
	}

	rate = m.Rate
	for _, p := range prices {
		if !slices.Contains(priced, p.resource) {
			rate = min(rate+p.rate, model.MaxRate)
			priced = append(priced, p.resource)
		}
	}
	return rate, priced
}

// resourcePrice is what a run would pay per hour for one of its resources, in micro-USD.
type resourcePrice struct {
	resource string // "cpu", "memory" or a GPU's UUID
	rate     int64
}

// resourcePricesOf returns the current prices of a placed run's resources, leaving out the free ones.
func resourcePricesOf(v View, run *model.Run) []resourcePrice {
	granted := GrantOn(v, run.Node, run.Resources)
	var cpu, memory billing.Quote
	cpu.AddHost(v, run.Node, &model.Resources{CPUMilli: granted.CPUMilli})
	memory.AddHost(v, run.Node, &model.Resources{MemoryMiB: granted.MemoryMiB})
	prices := []resourcePrice{{"cpu", cpu.Rate}, {"memory", memory.Rate}}

	for _, held := range run.Devices {
		if d := v.Device(held.UUID); d != nil {
			var device billing.Quote
			device.AddGPU(v, d, int64(held.Milli))
			prices = append(prices, resourcePrice{held.UUID, device.Rate})
		}
	}
	return slices.DeleteFunc(prices, func(p resourcePrice) bool { return p.rate == 0 })
}

// resourcesOf returns the resources that prices are for.
func resourcesOf(prices []resourcePrice) (resources []string) {
	for _, p := range prices {
		resources = append(resources, p.resource)
	}
	return resources
}

// inferPriced works out which resources a rate pays for, if its meter doesn't say. It looks for the kinds of resources
// whose current prices add up to the rate. If none do, a price has changed since. It then returns all of them, so that
// nothing is charged twice.
func inferPriced(prices []resourcePrice, rate int64) []string {
	// Each set of kinds is a bit mask.
	const cpu, memory, gpus = 1, 2, 4
	for kinds := cpu | memory | gpus; kinds > 0; kinds-- {
		var sum int64
		var resources []string
		for _, p := range prices {
			kind := gpus
			switch p.resource {
			case "cpu":
				kind = cpu
			case "memory":
				kind = memory
			}

			if kinds&kind != 0 {
				sum += p.rate
				resources = append(resources, p.resource)
			}
		}
		if sum == rate {
			return resources
		}
	}
	return resourcesOf(prices)
}
