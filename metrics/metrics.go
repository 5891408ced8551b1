// Package metrics exports berthd's Prometheus metrics. State gauges are computed on each scrape. Label values are IDs,
// fixed strings, node names and workspace slugs, never free-form user input.
//
// Each berthd exports its own node, device, volume and disk metrics. Only the Raft leader exports cluster-wide metrics
// (runs, workspaces, node readiness), so sums across nodes don't double count. The leader also exports what the cluster
// state knows about workers, which are nodes that have no copy of that state.
package metrics

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"berth/gpu"
	"berth/model"
	"berth/state"
)

// Config holds the sources of the metrics. Scrapes call its functions from any goroutine, so they must not block.
// GPU.Samples, Disks and Guard may block, because only Run calls them.
type Config struct {
	Version string
	Node    string            // this node's ID
	View    func() state.View // returns the current cluster state

	// Ready is closed once View reflects every Raft entry that was committed before this daemon
	// started. Earlier events aren't counted. It may be nil for ClusterHandler.
	Ready <-chan struct{}

	Raft  func() Raft
	Agent func() Agent
	GPU   gpu.Driver

	// RunSamples returns the latest measurements of the runs on this node.
	RunSamples func() []model.RunSample
	// GPUSamples returns the agent's latest samples. Unlike GPU.Samples, they record when each GPU became idle.
	GPUSamples func() []gpu.Sample
	Disks      func(context.Context) ([]Disk, error)

	// Guard polls the separate process that stops runs at their deadlines. An error means it isn't responding.
	Guard     func(context.Context) (Guard, error)
	History   func() History
	Snapshots func() Snapshots

	// Deliveries returns notification delivery counts, keyed by service. It may be nil.
	Deliveries func() map[string]DeliveryCount
	// Warnings returns the problems detected on this node. It may be nil.
	Warnings func() []model.StatusWarning

	// DCGM, if set, also exports GPU samples under dcgm-exporter's metric names.
	DCGM     DCGMNames
	NodeName string // this node's name
}

const (
	readInterval = 10 * time.Second // how often Run polls GPU samples, disks and the guard
	readTimeout  = 5 * time.Second
	maxSampleAge = 3 * readInterval // older readings aren't exported

	// eventInterval is how often new events are counted. It must be short enough that the
	// state doesn't drop events before they've been counted.
	eventInterval = time.Second

	maxConcurrentScrapes = 8
	scrapeTimeout        = 10 * time.Second
)

// Metrics collects and serves all metrics. All methods are safe for concurrent use.
type Metrics struct {
	Config
	handler        http.Handler
	gpuSamples     cachedSample[[]gpu.Sample]
	disks          cachedSample[[]Disk]
	guard          cachedSample[*guardStatus]
	runs           *runCounters
	api            *apiCounters
	services       *serviceCounters
	driverEvents   *driverEvents
	counterHistory counterSamples // the last hour's counter readings, for Trends
}

// New registers all metrics. Device, disk and guard readings are only exported while Run is running.
func New(c Config) *Metrics {
	registry := prometheus.NewRegistry()
	registry.MustRegister(
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)

	m := &Metrics{
		Config:       c,
		runs:         newRunCounters(),
		api:          newAPICounters(registry),
		services:     newServiceCounters(registry),
		driverEvents: newDriverEvents(registry),
	}

	scrapeCollectors := []collector{
		m.collectBuildInfo,
		m.collectRaft,
		m.collectAgent,
		m.collectGuard,
		m.collectDriver,
		m.driverEvents.collectErrors,
		m.collectDevices,
		m.collectDCGM,
		m.collectRuns,
		m.collectRunLoad,
		m.collectNode,
		m.collectCluster,
		m.collectSnapshots,
		m.collectNotifications,
		m.collectWarnings,
		m.collectIdleDevices,
	}
	for _, collect := range scrapeCollectors {
		registry.MustRegister(collect)
	}

	m.handler = serve(registry)
	return m
}

// ClusterHandler serves only the Raft and cluster-wide metrics, for a cluster without real nodes, such as the demo. It
// uses c.View, c.Raft and c.History.
func ClusterHandler(c Config) http.Handler {
	m := &Metrics{Config: c}
	registry := prometheus.NewRegistry()
	registry.MustRegister(collector(m.collectRaft), collector(m.collectCluster))
	return serve(registry)
}

func serve(registry *prometheus.Registry) http.Handler {
	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{
		MaxRequestsInFlight: maxConcurrentScrapes,
		Timeout:             scrapeTimeout,
	})
}

var buildInfo = gauge("build_info", "berthd version and node name, with a constant value of 1.", "version", "node_name")

func (m *Metrics) collectBuildInfo(ch chan<- prometheus.Metric) {
	buildInfo.send(ch, 1, m.Version, m.NodeName)
}

// Handler serves /metrics.
func (m *Metrics) Handler() http.Handler { return m.handler }

// Run polls devices, disks and the guard, and counts run events, until ctx is done. Scrapes
// use the latest readings, so they never wait for a driver or a disk.
func (m *Metrics) Run(ctx context.Context) error {
	var loops sync.WaitGroup
	loops.Go(func() { m.gpuSamples.refresh(ctx, readInterval, m.GPU.Samples) })
	loops.Go(func() { m.disks.refresh(ctx, readInterval, m.Disks) })
	loops.Go(func() { m.guard.refresh(ctx, readInterval, m.readGuard) })
	loops.Go(func() {
		runEvery(ctx, readInterval, func() { m.counterHistory.add(m.readCounters()) })
	})
	loops.Go(func() {
		select {
		case <-m.Ready:
			runEvery(ctx, eventInterval, func() { m.runs.countNewEvents(m) })
		case <-ctx.Done():
		}
	})

	loops.Wait()
	return nil
}

// isLeader reports whether this server is the Raft leader, which exports the cluster-wide metrics.
func (m *Metrics) isLeader() bool { return m.Raft().Leader }

// isReady reports whether the cluster state has caught up with the Raft log (see Config.Ready).
func (m *Metrics) isReady() bool {
	if m.Ready == nil {
		return true
	}

	select {
	case <-m.Ready:
		return true
	default:
		return false
	}
}

// runEvery calls run immediately and then once per interval until ctx is done.
func runEvery(ctx context.Context, interval time.Duration, run func()) {
	tick := time.NewTicker(interval)
	defer tick.Stop()

	for ctx.Err() == nil {
		run()
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
}
