package state

import (
	"berth/model"
	"berth/state/billing"
)

// ChargeRuns charges active runs for the times in the latest heartbeats of their nodes, and renews no lease. Heartbeats
// aren't in the log, so without this command a run whose host is lost would pay only until its last renewal.
type ChargeRuns struct {
	Runs []model.RunLifetime `cbor:"1,keyasint"`
}

func (c *ChargeRuns) apply(t *entryTx) error {
	for _, r := range c.Runs {
		if m := billing.Meters.Get(t, r.Run); m != nil && m.Node != "" {
			lifetime, unused := m.ClampTimes(r.LivedMS, r.Unused, t.at)
			t.books().Charge(r.Run, lifetime, unused)
		}
	}
	return nil
}

// UnchargedRuns returns the runs of a heartbeat that are on its node, and have time that isn't charged yet.
func UnchargedRuns(v View, beat model.Heartbeat) (all []model.RunLifetime) {
	for _, r := range beat.Runs {
		m := billing.Meters.Get(v, r.Run)
		if m != nil && m.Node == beat.Node && r.LivedMS-r.Unused.BrokenMS-m.AgeAtAdoptionMS > m.ChargedMS {
			all = append(all, r)
		}
	}
	return all
}
