package leader

import (
	"testing"
	"time"

	"berth/model"
	"berth/state"
)

// An instance or a gang that no node could ever run is refused at once. The scheduler is asked only for valid
// resources: a negative number of GPUs once crashed the leader.
func TestPrepareRefusesImpossibleStarts(t *testing.T) {
	l := newTestState(t)
	for name, c := range map[string]struct {
		resources model.Resources
		unused    bool // the instance isn't started
		ranks     int
		want      model.Code
	}{
		"possible":              {resources: model.Resources{CPUMilli: 8000, MemoryMiB: 100}},
		"too many cores":        {resources: model.Resources{CPUMilli: 8001, MemoryMiB: 100}, want: model.CodeResourcesImpossible},
		"too many cores, later": {resources: model.Resources{CPUMilli: 8001, MemoryMiB: 100}, unused: true},
		"a possible gang":       {resources: model.Resources{CPUMilli: 4000, MemoryMiB: 100}, ranks: 2},
		"a gang too large":      {resources: model.Resources{CPUMilli: 4000, MemoryMiB: 100}, ranks: 3, want: model.CodeResourcesImpossible},
		"invalid resources":     {resources: model.Resources{GPUCount: -1, CPUMilli: 100, MemoryMiB: 100}},
	} {
		instance := &state.CreateInstance{Start: !c.unused, Resources: c.resources}
		instance.Ranks = make([]string, c.ranks)
		l.prepare(instance)
		if got := instance.Impossible; got == nil && c.want != "" || got != nil && got.Code != c.want {
			t.Errorf("%s: %v, want %q", name, got, c.want)
		}
	}
}

// A placement has the timestamp of the node's latest heartbeat, at which the first lease
// begins, if the heartbeat is recent.
func TestPrepareStamps(t *testing.T) {
	l := newTestState(t)
	now := time.Hour
	l.heartbeats = newHeartbeatTable(func() time.Duration { return now })
	l.heartbeats.record(model.Heartbeat{Node: "n1", Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: 5}})
	for age, recent := range map[time.Duration]bool{0: true, maxHeartbeatAge: true, maxHeartbeatAge + 1: false} {
		now = time.Hour + age
		place := &state.PlaceRuns{Placements: []state.Placement{{Suggestion: state.Suggestion{Node: "n1"}}, {}}}
		l.prepare(place)
		if s := place.Placements[0].Suggestion; (s.Stamp != nil) != recent || recent && s.Stamp.BoottimeMS != 5 {
			t.Errorf("%s after a heartbeat: %+v", age, s)
		}
		if s := place.Placements[1].Suggestion; s.Stamp != nil {
			t.Errorf("a suggestion without a node: %+v", s)
		}
	}
}
