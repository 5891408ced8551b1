package model

import "berth/gpu"

// MaxVerifyLoad is the largest value of VerifyNodeRequest.LoadSeconds.
const MaxVerifyLoad = 600

// VerifyNodeRequest asks for a test of the free GPUs of a node.
type VerifyNodeRequest struct {
	LoadSeconds int `json:"load_seconds,omitempty" minimum:"0" maximum:"600" doc:"how long the GPUs compute without a pause; default: a moment"`
}

// NodeVerification has the results of a test of the GPUs of a node.
type NodeVerification struct {
	Node string               `json:"node" doc:"id of the node"`
	Name string               `json:"name"`
	GPUs []DeviceVerification `json:"gpus"`
}

// DeviceVerification is the result for one GPU or MIG slice. Either Skipped or Result is set.
type DeviceVerification struct {
	UUID    string            `json:"uuid"`
	Name    string            `json:"name" doc:"for people, such as GPU 3 of gpu-1 (A100-SXM4-80GB)"`
	Skipped string            `json:"skipped,omitempty" doc:"why the GPU wasn't tested, such as a run that uses it"`
	Result  *gpu.Verification `json:"result,omitempty"`
}
