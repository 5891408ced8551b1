package fakecluster

import (
	"context"

	"berth/gpu"
	"berth/model"
)

// CheckGPUHealth fakes a health check. GPUs in use are skipped, unhealthy GPUs fail, and the rest pass.
func (c *cluster) CheckGPUHealth(
	_ context.Context, in model.HealthCheckRequest,
) (results []model.DeviceHealthCheck, err error) {
	node := c.View().Node(NodeID)
	for d := range c.View().NodeDevices(NodeID) {
		result := model.DeviceHealthCheck{UUID: d.UUID, Name: d.NameOn(node.Name)}
		switch {
		case len(d.Holders) > 0:
			result.Skipped = "run " + d.Holders[0].Run + " uses the GPU"
		case d.Health != gpu.Healthy:
			result.Result = &gpu.HealthCheck{Failure: d.Message}
		default:
			result.Result = &gpu.HealthCheck{
				ToDevice:    25e9,
				FromDevice:  26e9,
				ToPeer:      200e9,
				LoadSeconds: in.LoadSeconds,
			}
		}
		results = append(results, result)
	}
	return results, nil
}
