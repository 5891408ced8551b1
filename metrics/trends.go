package metrics

import (
	"maps"
	"slices"
	"sync"
	"time"

	"berth/gpu"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

// Trends returns warnings for problems that are only visible in how fast this node's counters grow. This lets
// `berth status` show the same problems as berth's Prometheus alerts, even without a Prometheus server.
func (m *Metrics) Trends() (warnings []model.StatusWarning) {
	warn := func(code string, text message.Text) {
		warnings = append(warnings, model.StatusWarning{Severity: model.SeverityWarning, Code: code, Text: text})
	}

	// Compare the current counters with their values at the start of each window.
	now := m.readCounters()
	hourAgo := m.counterHistory.oldest(now, time.Hour)
	errorsBaseline := m.counterHistory.oldest(now, errorWindow)
	reportsBaseline := m.counterHistory.oldest(now, reportWindow)

	// Each election starts a new Raft term.
	frequentElections := hourAgo.term > 0 && now.term > hourAgo.term+maxElections
	if frequentElections && m.isLeader() {
		warn("leader_changes_often",
			message.New("%d leader elections in the last hour", now.term-hourAgo.term).
				Advise("Check the servers for slow disks, packet loss or CPU starvation"))
	}

	onlyFailedReports := now.reportFailures >= reportsBaseline.reportFailures+minFailures &&
		now.reports == reportsBaseline.reports
	if onlyFailedReports {
		warn("reports_fail", message.New("can't report to the cluster, so finished runs may still show as running").
			Advise("Check the node's berthd log (component agent)"))
	}

	if now.internalErrors >= errorsBaseline.internalErrors+minFailures {
		warn("api_errors", message.New("%d requests failed with an internal error in the last 10m",
			now.internalErrors-errorsBaseline.internalErrors).
			Advise("Check the node's berthd log (component api)"))
	}

	if now.driverRestarts > hourAgo.driverRestarts+maxDriverRestarts {
		warn("driver_restarts",
			message.New("GPU driver helper process crashed or hung %d times in the last hour",
				now.driverRestarts-hourAgo.driverRestarts).
				Advise("Check dmesg and run sudo berth admin doctor on the node"))
	}

	lastSuccess := m.GPU.Status().LastSuccess
	silence := now.at.Sub(lastSuccess)
	if !lastSuccess.IsZero() && silence > maxDriverSilence {
		warn("driver_silent",
			message.New("GPU driver hasn't responded for %s", words.Duration(silence)).
				Advise("Check dmesg on the node and reboot it if the driver doesn't recover"))
	}

	for _, uuid := range slices.Sorted(maps.Keys(errorsBaseline.pcieReplays)) {
		replays := now.pcieReplays[uuid] - errorsBaseline.pcieReplays[uuid]
		if replays > maxReplaysPerMinute*errorWindow.Minutes() {
			warn("pcie_errors", message.New("%s had %.0f PCIe replays in the last 10m", uuid, replays).
				Advise("Power off the node and reseat the card and its riser"))
		}
	}
	return warnings
}

// These thresholds match the alerts in packaging/prometheus/alerts.yml.
const (
	maxElections        = 5 // per hour
	maxDriverRestarts   = 3 // per hour
	minFailures         = 3 // applies to both agent reports and API requests
	maxDriverSilence    = 2 * time.Minute
	maxReplaysPerMinute = 31
	errorWindow         = 10 * time.Minute // for API errors and PCIe replays
	reportWindow        = 2 * time.Minute  // for the agent's status reports to the cluster
)

// counterSample is a point-in-time reading of the counters that Trends watches.
type counterSample struct {
	at                      time.Time
	term, driverRestarts    uint64
	reports, reportFailures uint64
	internalErrors          uint64
	pcieReplays             map[string]float64 // keyed by device UUID
}

func (m *Metrics) readCounters() counterSample {
	agent := m.Agent()
	s := counterSample{
		at:             time.Now(),
		term:           m.Raft().Term,
		driverRestarts: m.GPU.Status().Restarts,
		reports:        agent.Reports,
		reportFailures: agent.ReportFailures,
		internalErrors: m.api.internalErrors.Load(),
		pcieReplays:    map[string]float64{},
	}

	for _, sample := range m.gpuSamples.get(maxSampleAge) {
		if replays, ok := sample.Values[gpu.PCIeReplays]; ok {
			s.pcieReplays[sample.UUID] = replays
		}
	}
	return s
}

// counterSamples holds the samples from the last hour, oldest first.
type counterSamples struct {
	mu      sync.Mutex
	samples []counterSample
}

func (c *counterSamples) add(s counterSample) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.samples = slices.DeleteFunc(c.samples, func(old counterSample) bool { return s.at.Sub(old.at) > time.Hour })
	c.samples = append(c.samples, s)
}

// oldest returns the oldest sample taken within the given duration before now, or now itself if there is none.
func (c *counterSamples) oldest(now counterSample, within time.Duration) counterSample {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, s := range c.samples {
		if now.at.Sub(s.at) <= within {
			return s
		}
	}
	return now
}
