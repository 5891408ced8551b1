package simhost

import (
	"context"

	"berth/gpu"
	"berth/model"
)

// Warnings implements [model.NodeService]. It returns no warnings, because a simulated node has no real machine to
// check.
func (h *Host) Warnings(context.Context) ([]model.StatusWarning, error) { return nil, nil }

// CheckGPUHealth implements [model.NodeService]. Every free GPU passes unless it's broken.
func (h *Host) CheckGPUHealth(
	_ context.Context, in model.HealthCheckRequest,
) (results []model.DeviceHealthCheck, err error) {
	for d := range h.Cluster.View().NodeDevices(h.ID) {
		result := model.DeviceHealthCheck{UUID: d.UUID, Name: d.NameOn(h.Name)}
		switch {
		case len(d.Holders) > 0:
			result.Skipped = "GPU is in use"
		case d.Health != gpu.Healthy:
			result.Result = &gpu.HealthCheck{Failure: d.Message}
		default:
			// Report plausible transfer rates.
			result.Result = &gpu.HealthCheck{
				ToDevice:    25e9,
				FromDevice:  26e9,
				ToPeer:      240e9,
				LoadSeconds: in.LoadSeconds,
			}
		}
		results = append(results, result)
	}
	return results, nil
}

// gangInterface returns the node's made-up network interface for multi-node jobs.
func (h *Host) gangInterface() model.NetworkInterface {
	return model.NetworkInterface{Name: "ens1", Address: h.Address, SpeedMbit: 100_000, MTU: 9000}
}
