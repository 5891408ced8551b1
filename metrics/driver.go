package metrics

import (
	"context"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"berth/gpu"
)

var (
	driverLastSuccess = gauge("nvml_last_success_timestamp_seconds",
		"Unix time of the last successful GPU driver call, or 0 if none.")
	driverUnresponsive = gauge("nvml_unresponsive", "Whether the GPU driver failed to respond to the last call.")
	driverRestarts     = counter("nvml_restarts_total",
		"Total number of times berthd restarted the helper process that calls the GPU driver.")
)

// collectDriver reports how earlier driver calls went. It doesn't call the driver itself.
func (m *Metrics) collectDriver(ch chan<- prometheus.Metric) {
	s := m.GPU.Status()
	driverLastSuccess.send(ch, unixSeconds(s.LastSuccess))
	driverUnresponsive.send(ch, boolValue(s.Unresponsive))
	driverRestarts.send(ch, float64(s.Restarts))
}

var (
	deviceRecoveryAction = gauge("device_recovery_action",
		"Code of the recovery action that the GPU driver recommends, or 0 if none.", "device")
	deviceLastError = gauge("device_last_xid",
		"Most recent Xid error code since berthd started. Absent if none.", "device")
)

// driverEvents counts the events that the GPU driver reports for this node's devices.
type driverEvents struct {
	events *prometheus.CounterVec

	mu            sync.Mutex
	lastErrorCode map[string]float64 // keyed by device UUID
}

func newDriverEvents(registry prometheus.Registerer) *driverEvents {
	return &driverEvents{
		lastErrorCode: map[string]float64{},
		events: newCounterVec(registry, prometheus.CounterOpts{
			Name: "berth_device_events_total",
			Help: "Total number of device events reported by the driver, by kind.",
		}, openEnded("device"), eventKinds),
	}
}

var eventKinds = oneOf("kind", gpu.EventKinds...)

// addDevice creates the device's event counters at 0. Counters that already exist keep their values.
func (e *driverEvents) addDevice(uuid string) {
	startAtZero(e.events, oneOf("device", uuid), eventKinds)
}

// count adds an event to its device's counter. If the event is an error, count also saves its code.
func (e *driverEvents) count(event gpu.Event) {
	e.addDevice(event.UUID)

	// The driver can report one occurrence through two channels, and it merges identical events into Repeats.
	if !event.IsDuplicate {
		kind := reasonCode(string(event.Kind))
		e.events.WithLabelValues(event.UUID, kind).Add(float64(1 + event.Repeats))
	}

	if event.Kind == gpu.EventError {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.lastErrorCode[event.UUID] = float64(event.Code)
	}
}

// lastError returns the code of a device's latest error, or 0 if it has had none.
func (e *driverEvents) lastError(device string) float64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.lastErrorCode[device]
}

func (e *driverEvents) collectErrors(ch chan<- prometheus.Metric) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for device, code := range e.lastErrorCode {
		deviceLastError.send(ch, code, device)
	}
}

// ObserveDriver returns a wrapper around d that updates the metrics with every device, event and sample that passes
// through it. This package can't subscribe to events separately, because the driver reports each event only once.
// Reusing samples that another caller has fetched also saves a driver call.
func (m *Metrics) ObserveDriver(d gpu.Driver) gpu.Driver {
	return observedDriver{d, m}
}

type observedDriver struct {
	gpu.Driver
	m *Metrics
}

func (d observedDriver) Inventory(ctx context.Context) (gpu.Inventory, error) {
	inventory, err := d.Driver.Inventory(ctx)
	for _, device := range inventory.Devices {
		d.m.driverEvents.addDevice(device.UUID)
	}
	return inventory, err
}

func (d observedDriver) Events(ctx context.Context, handle func(gpu.Event)) error {
	return d.Driver.Events(ctx, func(e gpu.Event) {
		d.m.driverEvents.count(e)
		handle(e)
	})
}

// Samples caches the returned slice for scrapes, so callers must not modify it.
func (d observedDriver) Samples(ctx context.Context) ([]gpu.Sample, error) {
	samples, err := d.Driver.Samples(ctx)
	if err == nil {
		d.m.gpuSamples.set(samples)
	}
	return samples, err
}
