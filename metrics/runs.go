package metrics

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"berth/model"
	"berth/state"
)

// runCounters derives run starts, ends and durations from the state's events. Every server
// reads the events, but only the leader counts them, so that summing across servers gives
// the right total.
type runCounters struct {
	starts         *prometheus.CounterVec
	ends           *prometheus.CounterVec // by phase and reason
	endsByPhase    *prometheus.CounterVec // like ends, but without the reason, so every series can start at 0
	restarts       prometheus.Counter
	evictions      prometheus.Counter
	wakes          prometheus.Counter
	pendingTime    prometheus.Histogram
	startTime      prometheus.Histogram
	deniedRenewals *prometheus.CounterVec
	expiredLeases  prometheus.Counter // a lease is run time that has been paid for in advance
	unpaidTime     prometheus.Counter // seconds that runs kept running after their leases expired

	// registry holds the metrics above. It's separate from the main registry so that collectRuns can count the latest
	// events before it collects the metrics.
	registry *prometheus.Registry

	mu        sync.Mutex
	lastEvent string // ID of the last event read, or empty before the first read
}

// startBuckets are in seconds. They range from a start with a local image to the pull of a large image.
var startBuckets = []float64{.05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 300, 1800}

// waitBuckets are in seconds, and measure how long a run was pending.
var waitBuckets = []float64{.01, .1, 1, 10, 60, 300, 900, 3600, 4 * 3600, 12 * 3600, 24 * 3600}

func newRunCounters() *runCounters {
	registry := prometheus.NewRegistry()
	register := promauto.With(registry)

	counterOpts := func(name, help string) prometheus.CounterOpts {
		return prometheus.CounterOpts{Name: "berth_" + name, Help: help + ". Counted by the leader."}
	}
	histogram := func(name, help string, buckets []float64) prometheus.Histogram {
		return register.NewHistogram(prometheus.HistogramOpts{
			Name:    "berth_" + name,
			Help:    help + ". Counted by the leader.",
			Buckets: buckets,
		})
	}

	c := &runCounters{
		starts: newCounterVec(registry, counterOpts("run_starts_total", "Total number of runs started"),
			oneOf("kind", kinds...)),
		ends: newCounterVec(registry,
			counterOpts("run_completions_total", "Total number of finished runs by phase and reason"),
			openEnded("phase"), openEnded("reason")),
		endsByPhase: newCounterVec(registry, counterOpts("run_ends_total", "Total number of finished runs by phase"),
			oneOf("phase", terminalPhases()...)),
		restarts: register.NewCounter(counterOpts("run_restarts_total",
			"Total number of runs created by a restart policy")),
		evictions: register.NewCounter(counterOpts("run_evictions_total",
			"Total number of runs evicted because of a GPU failure")),
		wakes: register.NewCounter(counterOpts("service_wakes_total",
			"Total number of times a request woke a sleeping service")),
		pendingTime: histogram("run_pending_seconds",
			"Time from when a run is created until it's scheduled", waitBuckets),
		startTime: histogram("run_start_seconds", "Time from when a run is scheduled until it starts", startBuckets),
		deniedRenewals: newCounterVec(registry,
			counterOpts("lease_renewals_denied_total",
				"Total number of lease renewals denied because a budget ran out. The code label identifies the budget"),
			oneOf("code", model.AdmissionCodes...)),
		expiredLeases: register.NewCounter(counterOpts("leases_expired_total",
			"Total number of runs stopped because their lease expired")),
		unpaidTime: register.NewCounter(counterOpts("lease_overrun_seconds_total",
			"Total time that runs kept running after their leases expired. Updated when each run finishes")),
		registry: registry,
	}

	// The possible reasons aren't known in advance, so initialize only the series that the BerthStartsFail alert uses.
	startFailures := slices.Concat(model.NodeStartFailures, model.AmbiguousStartFailures)
	startAtZero(c.ends, oneOf("phase", model.PhaseFailed), oneOf("reason", startFailures...))

	return c
}

func terminalPhases() []model.Phase {
	var terminal []model.Phase
	for _, phase := range phases {
		if phase.IsTerminal() {
			terminal = append(terminal, phase)
		}
	}
	return terminal
}

// collectRuns counts new events before it sends the counts.
func (m *Metrics) collectRuns(ch chan<- prometheus.Metric) {
	m.runs.countNewEvents(m)
	m.runs.registry.Collect(ch)
}

// countNewEvents counts the events since the last call. It does nothing until m.Ready is closed, and the first call
// after that only records the starting point.
func (c *runCounters) countNewEvents(m *Metrics) {
	if !m.isReady() {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	view := m.View()
	leader := m.isLeader()

	// Skip all existing events on the first call, and when a snapshot restore has rewound the state past lastEvent.
	if c.lastEvent == "" || eventIndex(c.lastEvent) > view.Index() {
		// Event IDs have the form LOG_INDEX.NUMBER, so this one sorts after every event in the current state.
		c.lastEvent = fmt.Sprintf("%d.%d", view.Index(), math.MaxUint32)
		return
	}

	events, err := view.Events(c.lastEvent)
	if err != nil {
		return // Can't happen: lastEvent is always a well-formed ID.
	}

	for e := range events {
		c.lastEvent = e.ID
		if leader {
			c.countEvent(view, e)
		}
	}
}

// eventIndex returns the Raft log index in an event ID.
func eventIndex(event string) uint64 {
	head, _, _ := strings.Cut(event, ".")
	index, _ := strconv.ParseUint(head, 10, 64) // The state's event IDs always start with a number.
	return index
}

func (c *runCounters) countEvent(view state.View, e *model.Event) {
	if e.Type == "instance.woken" {
		c.wakes.Inc()
	}

	name, ok := strings.CutPrefix(e.Type, "run.")
	if !ok {
		return
	}

	run := view.Run(e.Run)
	if run == nil {
		return
	}

	phase := model.Phase(name) // Events for phase changes are named after the new phase.
	switch {
	case name == "ends_soon" && model.Code(e.Reason).IsAdmission():
		// The run will be stopped soon because a budget can't pay to renew its lease.
		c.deniedRenewals.WithLabelValues(e.Reason).Inc()
	case name == "stop_requested" && e.Reason == model.ReasonGPUFailed:
		c.evictions.Inc()
	case phase == model.PhasePending && run.Restarts > 0:
		c.restarts.Inc()
	case phase == model.PhaseAssigned:
		observeDuration(c.pendingTime, run.Times.Created, run.Times.Assigned)
	case phase == model.PhaseRunning:
		c.starts.WithLabelValues(string(run.Kind)).Inc()
		observeDuration(c.startTime, run.Times.Assigned, run.Times.Running)
	case phase.IsTerminal():
		c.ends.WithLabelValues(name, reasonCode(e.Reason)).Inc()
		c.endsByPhase.WithLabelValues(name).Inc()
		c.unpaidTime.Add(float64(run.UnpaidMS) / 1000)
		if isLeaseEnd(phase, e.Reason) {
			c.expiredLeases.Inc()
		}
	}
}

// observeDuration records the time between from and to. It records nothing if either is zero or they're out of order.
func observeDuration(h prometheus.Histogram, from, to time.Time) {
	if !from.IsZero() && !to.Before(from) {
		h.Observe(to.Sub(from).Seconds())
	}
}
