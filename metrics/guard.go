package metrics

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"
)

// Guard is the status of this host's guard: the process that ends runs at their deadlines, even without berthd.
type Guard struct {
	Entries  int  // number of deadlines that the guard enforces
	HasError bool // the guard has had an error since it started
}

// guardStatus is the answer of a guard, or the lack of an answer.
type guardStatus struct {
	Guard
	isUp bool
}

var (
	guardUp        = gauge("guard_up", "Whether this node's guard, which ends runs at their deadlines, answers: 1 or 0.")
	guardEntries   = gauge("guard_entries", "Deadlines that the guard has.")
	guardLastError = gauge("guard_last_error", "Whether the guard has had an error since it started: 1 or 0. The guard's log has the error.")
)

// readGuard returns no error: a guard that doesn't answer is a valid reading.
func (m *Metrics) readGuard(ctx context.Context) (*guardStatus, error) {
	g, err := m.Guard(ctx)
	return &guardStatus{Guard: g, isUp: err == nil}, nil
}

// collectGuard sends nothing before the guard was asked for the first time.
func (m *Metrics) collectGuard(ch chan<- prometheus.Metric) {
	g := m.guard.get(maxReadingAge)
	if g == nil {
		return
	}
	guardUp.send(ch, boolValue(g.isUp))
	if g.isUp {
		guardEntries.send(ch, float64(g.Entries))
		guardLastError.send(ch, boolValue(g.HasError))
	}
}
