package state

import (
	"fmt"
	"slices"

	"berth/gpu"
	"berth/model"
	"berth/state/billing"
)

// ratesFrozen requires that a placed run has the rate of the price book, computed
// independently, and keeps the rate until one of its resources gets a first price.
func ratesFrozen(before, after View, cmd Command) error {
	_, prices := cmd.(*PriceRuns)
	for old, r := range changes(before, after, runs) {
		switch {
		case r == nil || r.Kind == model.KindExternal:
		case prices && old != nil && old.Rate != r.Rate:
			if err := firstPriceHolds(before, after, old, r); err != nil {
				return err
			}
		case old != nil && old.Node != "":
			if old.Rate != r.Rate {
				return fmt.Errorf("price: %T changed the rate of run %s from %d to %d", cmd, r.ID, old.Rate, r.Rate)
			}
		case r.Node != "":
			if want := rateOf(after, r); r.Rate != want {
				return fmt.Errorf("price: %T placed run %s at %d an hour, the price book says %d: %+v", cmd, r.ID, r.Rate, want, after.Prices())
			}
		case r.Rate != 0:
			return fmt.Errorf("price: run %s is %s and has a rate of %d", r.ID, r.Phase, r.Rate)
		}
	}
	return nil
}

// firstPriceHolds requires that a run pays the price book's prices for the resources that were free, and only for time
// that hasn't been charged yet. Its lease stays, because its node may be unreachable.
func firstPriceHolds(before, after View, old, r *model.Run) error {
	was, is := billing.Meters.Get(before.txn, r.ID), billing.Meters.Get(after.txn, r.ID)
	free := *r
	free.Devices = slices.DeleteFunc(slices.Clone(r.Devices), func(a model.DeviceAllocation) bool {
		return slices.Contains(was.Priced, a.UUID)
	})
	if slices.Contains(was.Priced, "cpu") {
		free.Resources.CPUMilli = 0
	}
	if slices.Contains(was.Priced, "memory") {
		free.Resources.MemoryMiB = 0
	}

	want := min(model.MaxRate, old.Rate+rateOf(after, &free))
	recorded := old.Rate == 0 || len(was.Priced) > 0
	if r.Rate < old.Rate || r.Rate > want || recorded && r.Rate != want {
		return fmt.Errorf("price: run %s went from %d to %d an hour, want %d: %+v", r.ID, old.Rate, r.Rate, want, after.Prices())
	}

	last := r.EarlierRates[len(r.EarlierRates)-1]
	if last.Rate != old.Rate || last.EndMS < was.ChargedMS || is.Spent() != was.Spent() || is.Lease != was.Lease {
		return fmt.Errorf("price: a first price changed the past or the lease of run %s: %+v, then %+v", r.ID, was, is)
	}
	return nil
}

func rateOf(v View, r *model.Run) int64 {
	sum := int64(0)
	for _, a := range r.Devices {
		sum += bestPrice(v, r.Node, "gpu", v.Device(a.UUID)) * int64(a.Milli) / 1000
	}
	sum += bestPrice(v, r.Node, "cpu", nil) * r.Resources.CPUMilli / 1000
	return min(model.MaxRate, sum+bestPrice(v, r.Node, "memory", nil)*r.Resources.MemoryMiB/1024)
}

// bestPrice returns the most specific price: of the node first, then of the longest GPU type.
func bestPrice(v View, node, resource string, d *gpu.Device) (amount int64) {
	highest := -1
	for _, p := range v.Prices() {
		rank := len(p.GPUType)
		switch {
		case p.Resource != resource || p.Node != "" && p.Node != node:
			continue
		case p.GPUType == "*":
			rank = 0
		case d != nil && !gpu.Matches(p.GPUType, &d.Info):
			continue
		}
		if p.Node != "" {
			rank += 1000
		}
		if rank > highest {
			highest, amount = rank, p.Amount
		}
	}
	return amount
}
