package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"berth/gpu"
)

var (
	deviceInfo          = gauge("device_info", "Node, type, model and place of the device; always 1.", "node", "device", "type", "model", "pci_bus_id", "parent")
	deviceState         = gauge("device_state", "1 for the device's state, 0 for the other states.", "device", "state")
	deviceHealthy       = gauge("device_healthy", "Whether the device is healthy, the driver lists it, and runs work there: 1 or 0.", "device")
	deviceUnhealthyInfo = gauge("device_unhealthy_info", "Why the device is unhealthy; absent for a healthy device.", "device", "reason")
	deviceHeldRatio     = gauge("device_allocated_ratio", "Share of the device that runs have, 0 to 1.", "device")
	deviceBlocked       = gauge("device_blocked", "Whether a container in quarantine uses the device, so that no run gets it: 1 or 0.", "device")
)

var deviceStates = []gpu.State{gpu.Free, gpu.Held, gpu.Releasing, gpu.Stuck, gpu.Unavailable}

// collectDevices sends the metrics of this host's devices. Only device_info has the label node; queries join it by the
// label device. A node id on every series would be most of a scrape's bytes.
func (m *Metrics) collectDevices(ch chan<- prometheus.Metric) {
	for d := range m.View().NodeDevices(m.Node) {
		deviceInfo.send(ch, 1, d.Node, d.UUID, d.Type, d.Model, d.PCIBusID, d.Parent)
		for _, s := range deviceStates {
			deviceState.send(ch, boolValue(d.State == s), d.UUID, string(s))
		}
		healthy := isHealthy(d)
		deviceHealthy.send(ch, boolValue(healthy), d.UUID)
		if !healthy {
			deviceUnhealthyInfo.send(ch, 1, d.UUID, reasonCode(d.Problem().Reason))
		}
		deviceHeldRatio.send(ch, float64(d.HeldMilli())/gpu.MilliPerDevice, d.UUID)
		deviceBlocked.send(ch, boolValue(d.Blocked != ""), d.UUID)
	}
	for _, r := range m.readings.get(maxReadingAge) {
		collectReading(ch, r)
	}
}

func isHealthy(d *gpu.Device) bool {
	return d.Health == gpu.Healthy && !d.Missing && d.RunsFailSince.IsZero()
}
