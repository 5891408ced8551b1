// Package metrics exports berthd's Prometheus metrics. State gauges are computed on each scrape. Label values are IDs,
// fixed strings, node names and workspace slugs, never free-form user input.
//
// Each berthd exports its own node, device, volume and disk metrics. Only the leader exports cluster-wide metrics
// (runs, workspaces, node readiness) and what the state knows about workers, so sums across nodes don't double count.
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

// Config has the sources of the metrics. Scrapes call the functions from any goroutine, so they must not block.
// GPU.Samples, Disks and Guard may block: only Run calls them. The guard is a separate process that ends runs at their
// deadlines.
type Config struct {
	Version string
	Node    string // id of this host's node
	View    func() state.View
	// Ready is closed once View has all entries that were committed before this daemon
	// started. Earlier events aren't counted. ClusterHandler doesn't need it.
	Ready      <-chan struct{}
	Raft       func() Raft
	Agent      func() Agent
	GPU        gpu.Driver
	RunSamples func() []model.RunSample // of this host
	GPUSamples func() []gpu.Sample      // the agent's latest samples, which say since when a GPU has been idle
	Disks      func(context.Context) ([]Disk, error)
	Guard      func(context.Context) (Guard, error) // an error: the guard doesn't answer
	History    func() History
	Snapshots  func() Snapshots
	Deliveries func() map[string]DeliveryCount // of notifications, by service; nil: none
	Warnings   func() []model.StatusWarning    // of this host; nil: none
	DCGM       DCGMNames                       // also export the GPU samples under the names of dcgm-exporter
	Host       string                          // name of this host
}

const (
	readInterval = 10 * time.Second // of Samples, Disks and Guard
	readTimeout  = 5 * time.Second
	maxSampleAge = 3 * readInterval // an older reading isn't shown
	// eventInterval is the time between two counts of new events. The state must not drop
	// its oldest events within this time.
	eventInterval = time.Second

	maxConcurrentScrapes = 8
	scrapeTimeout        = 10 * time.Second
)

// Metrics collects and serves all metrics. All methods are safe for concurrent use.
type Metrics struct {
	Config
	handler      http.Handler
	gpuSamples   cachedSample[[]gpu.Sample]
	disks        cachedSample[[]Disk]
	guard        cachedSample[*guardStatus]
	runs         *runCounters
	api          *apiCounters
	services     *serviceCounters
	driverEvents *driverEvents
	samples      counterSamples
}

// New registers all metrics. Samples of devices, disks and the guard need Run.
func New(c Config) *Metrics {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	m := &Metrics{
		Config:       c,
		runs:         newRunCounters(),
		api:          newAPICounters(registry),
		services:     newServiceCounters(registry),
		driverEvents: newDriverEvents(registry),
	}

	for _, collect := range []collector{
		func(ch chan<- prometheus.Metric) { buildInfo.send(ch, 1, m.Version, m.Host) },
		m.collectRaft, m.collectAgent, m.collectGuard, m.collectDriver, m.driverEvents.collectErrors, m.collectDevices, m.collectDCGM,
		m.collectRuns, m.collectRunLoad, m.collectNode, m.collectCluster, m.collectSnapshots, m.collectNotifications, m.collectWarnings,
		m.collectIdleDevices,
	} {
		registry.MustRegister(collect)
	}

	m.handler = serve(registry)
	return m
}

// ClusterHandler serves only the Raft and cluster-wide metrics, for a cluster without real nodes. It uses c.View, c.Raft
// and c.History.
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

// Handler serves /metrics.
func (m *Metrics) Handler() http.Handler { return m.handler }

// Run reads devices, disks and the guard, and counts events of runs, until ctx ends. A
// scrape shows the latest samples and never waits for a driver or a disk.
func (m *Metrics) Run(ctx context.Context) error {
	var loops sync.WaitGroup
	loops.Go(func() { m.gpuSamples.refresh(ctx, readInterval, m.GPU.Samples) })
	loops.Go(func() { m.disks.refresh(ctx, readInterval, m.Disks) })
	loops.Go(func() { m.guard.refresh(ctx, readInterval, m.readGuard) })
	loops.Go(func() { runEvery(ctx, readInterval, func() { m.samples.add(m.readCounters()) }) })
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

// isLeader reports whether this server sends the metrics of the whole cluster.
func (m *Metrics) isLeader() bool { return m.Raft().Leader }

// isReady reports whether the state has caught up with the log.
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

// runEvery calls run at once and then at each interval until ctx ends.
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
