package metrics

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"
)

// Guard is the status of this node's guard, the process that stops runs at their deadlines even if berthd is down.
type Guard struct {
	Entries  int  // number of deadlines that the guard enforces
	HasError bool // the guard has had an error since it started
}

// guardStatus is the result of polling the guard. Guard is only meaningful if the guard responded.
type guardStatus struct {
	Guard
	up bool
}

var (
	guardUp        = gauge("guard_up", "Whether berth-guard is responding.")
	guardDeadlines = gauge("guard_deadlines", "Number of run deadlines that berth-guard is enforcing.")
	guardHasErrors = gauge("guard_has_errors", "Whether berth-guard has logged an error since it started.")
)

// readGuard polls the guard. It never returns an error, because an unresponsive guard is a result worth exporting.
func (m *Metrics) readGuard(ctx context.Context) (*guardStatus, error) {
	g, err := m.Guard(ctx)
	return &guardStatus{Guard: g, up: err == nil}, nil
}

// collectGuard sends the guard's status. It sends nothing if the guard hasn't been polled within maxSampleAge.
func (m *Metrics) collectGuard(ch chan<- prometheus.Metric) {
	g := m.guard.get(maxSampleAge)
	if g == nil {
		return
	}

	guardUp.send(ch, boolValue(g.up))
	if g.up {
		guardDeadlines.send(ch, float64(g.Entries))
		guardHasErrors.send(ch, boolValue(g.HasError))
	}
}
