package nvml

import (
	"encoding/json"
	"slices"

	"berth/gpu"
	"berth/internal/message"
)

// berthd calls NVML, NVIDIA's driver library, in a child process. This file defines the JSON messages that the two
// exchange over the child's stdin and stdout.

// The methods that the child serves, with their argument and result types.
const (
	methodHello     = "hello"     // settings → nothing; loads NVML
	methodInventory = "inventory" // nothing → inventoryReply
	methodSamples   = "samples"   // nothing → []gpu.Sample
	methodProcesses = "processes" // nothing → []gpu.Process
	methodMemory    = "memory"    // nothing → []gpu.MemoryUse
	methodWatch     = "watch"     // watchArgs → watchReply
)

// request is a JSON message from berthd to the child. Each request gets one answer, but
// answers may arrive out of order.
type request struct {
	ID     uint64          `json:"id"`
	Method string          `json:"method"`
	Args   json.RawMessage `json:"args,omitempty"`
}

// response is a JSON message from the child. For each request, the child sends any number of progress reports, which
// have Step set, followed by the answer, which doesn't.
type response struct {
	ID     uint64          `json:"id"`
	Error  string          `json:"error,omitempty"`
	Result json.RawMessage `json:"result,omitempty"`
	Step   *step           `json:"step,omitempty"`
}

// step is one part of the work on a request. The child announces each step before starting it, so that the parent knows
// which GPU is to blame if the child hangs or crashes.
type step struct {
	// GPU is the index of the GPU that the step calls, or noGPU.
	GPU int `json:"gpu"`
	// IsWaking reports that the driver may have to initialize the GPU first.
	IsWaking bool `json:"waking,omitempty"`
	// IsWaiting reports that the request is waiting for another request to finish its GPU calls.
	IsWaiting bool `json:"waiting,omitempty"`
}

// noGPU is the GPU index of a step that doesn't call any GPU.
const noGPU = -1

// settings configure a new child.
type settings struct {
	LibraryPath string `json:"library_path,omitempty"`
	Root        string `json:"root"`
	Skip        []int  `json:"skip,omitempty"` // indexes of GPUs that the child must not call
	Only        *int   `json:"only,omitempty"` // if set, the index of the only GPU that the child may call
}

// includes reports whether the child may call a GPU.
func (s *settings) includes(index int) bool {
	if s.Only != nil {
		return index == *s.Only
	}
	return !slices.Contains(s.Skip, index)
}

// inventoryReply is the result of methodInventory.
type inventoryReply struct {
	Inventory gpu.Inventory `json:"inventory"`
	// Count is the total number of GPUs, including those that the child must not call.
	Count int `json:"count"`
	// Failed holds the errors of the GPUs that couldn't be read, keyed by index.
	Failed map[int]failure `json:"failed,omitempty"`
	// Files lists the driver files that containers need.
	Files        []gpu.DriverFile       `json:"files,omitempty"`
	MIGInstances map[string]migInstance `json:"slices,omitempty"` // keyed by UUID
	SwitchPorts  switchPorts            `json:"switch_ports,omitempty"`
	NVLinks      map[string]gpu.NVLinks `json:"nvlinks,omitempty"` // keyed by UUID
	// CUDAProblem says why CUDA can't work in containers, and what to do about it. It's empty if CUDA can work.
	CUDAProblem message.Text `json:"no_cuda,omitzero"`
}

// failure is an error that NVML returns for a GPU.
type failure struct {
	IsLost bool   `json:"lost,omitempty"`
	Error  string `json:"error"`
}

// migInstance identifies a MIG device (a partition of a GPU) in /proc/driver/nvidia/capabilities.
type migInstance struct {
	GPUInstance     int `json:"gi"`
	ComputeInstance int `json:"ci"`
}

// watchArgs holds the arguments of methodWatch, which waits up to WaitMillis milliseconds for GPU events.
type watchArgs struct {
	WaitMillis uint32 `json:"wait_millis"`
}

// watchReply is the result of methodWatch.
type watchReply struct {
	Events []gpu.Event     `json:"events,omitempty"`
	Failed map[int]failure `json:"failed,omitempty"` // GPUs that the driver has lost, keyed by index
}
