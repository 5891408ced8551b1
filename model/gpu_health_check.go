package model

import "berth/gpu"

// MaxHealthCheckLoad is the largest value of HealthCheckRequest.LoadSeconds.
const MaxHealthCheckLoad = 600

// HealthCheckRequest asks a node to test its free GPUs.
type HealthCheckRequest struct {
	LoadSeconds int `json:"load_seconds,omitempty" minimum:"0" maximum:"600" doc:"how long to keep the GPUs under load (default: a brief test)"`
}

// NodeHealthCheck holds the results of testing a node's GPUs.
type NodeHealthCheck struct {
	Node string              `json:"node" doc:"node ID"`
	Name string              `json:"name"`
	GPUs []DeviceHealthCheck `json:"gpus"`
}

// DeviceHealthCheck is the result for one GPU or MIG slice. Either Skipped or Result is set.
type DeviceHealthCheck struct {
	UUID    string           `json:"uuid"`
	Name    string           `json:"name" doc:"display name, e.g. GPU 3 on gpu-1 (A100-SXM4-80GB)"`
	Skipped string           `json:"skipped,omitempty" doc:"why the GPU wasn't tested, e.g. a run is using it"`
	Result  *gpu.HealthCheck `json:"result,omitempty"`
}
