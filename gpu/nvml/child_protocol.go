package nvml

import (
	"encoding/json"
	"slices"

	"berth/gpu"
	"berth/internal/message"
)

// Methods of the child (the process that calls NVML), with the types of arguments and result.
const (
	methodHello     = "hello"     // settings → nothing; loads NVML
	methodInventory = "inventory" // nothing → inventoryReply
	methodSamples   = "samples"   // nothing → []gpu.Reading
	methodProcesses = "processes" // nothing → []gpu.Process
	methodMemory    = "memory"    // nothing → []gpu.MemoryUse
	methodWatch     = "watch"     // watchArgs → watchReply
)

// request and response are the messages of the protocol, in JSON. Each request has one
// response; a later request may be answered first. Before the response, the child
// sends a response with a Step for each step of the request.
type request struct {
	ID     uint64          `json:"id"`
	Method string          `json:"method"`
	Args   json.RawMessage `json:"args,omitempty"`
}

type response struct {
	ID     uint64          `json:"id"`
	Error  string          `json:"error,omitempty"`
	Result json.RawMessage `json:"result,omitempty"`
	Step   *step           `json:"step,omitempty"`
}

// step is a part of a request. The child reports a step before the step begins, so that
// the parent knows which GPU is the cause if the child hangs or crashes.
type step struct {
	GPU       int  `json:"gpu"`               // index; noGPU: the step calls no GPU
	IsWaking  bool `json:"waking,omitempty"`  // the driver may have to initialise the GPU first
	IsWaiting bool `json:"waiting,omitempty"` // the request waits until another request has ended its GPU calls
}

const noGPU = -1

// settings configure a new child.
type settings struct {
	LibraryPath string `json:"library_path,omitempty"`
	Root        string `json:"root"`
	Skip        []int  `json:"skip,omitempty"` // indexes of GPUs that the child must not call
	Only        *int   `json:"only,omitempty"` // index of the only GPU that the child may call
}

// includes reports whether the child may call a GPU.
func (s *settings) includes(index int) bool {
	if s.Only != nil {
		return index == *s.Only
	}
	return !slices.Contains(s.Skip, index)
}

type inventoryReply struct {
	Inventory    gpu.Inventory          `json:"inventory"`
	Count        int                    `json:"count"`            // number of all GPUs, including GPUs that the child must not call
	Failed       map[int]failure        `json:"failed,omitempty"` // GPUs that can't be read, by index
	Files        []gpu.DriverFile       `json:"files,omitempty"`  // of the driver, for containers
	MIGInstances map[string]migInstance `json:"slices,omitempty"` // by UUID
	SwitchPorts  switchPorts            `json:"switch_ports,omitempty"`
	NVLinks      map[string]gpu.NVLinks `json:"nvlinks,omitempty"` // by UUID
	CUDAProblem  message.Text           `json:"no_cuda,omitzero"`  // why CUDA can't work in containers, and what to do
}

// failure is an error that NVML returns for a GPU.
type failure struct {
	IsLost bool   `json:"lost,omitempty"`
	Error  string `json:"error"`
}

// migInstance identifies a MIG device in /proc/driver/nvidia/capabilities.
type migInstance struct {
	GPUInstance     int `json:"gi"`
	ComputeInstance int `json:"ci"`
}

type watchArgs struct {
	WaitMillis uint32 `json:"wait_millis"`
}

type watchReply struct {
	Events []gpu.Event     `json:"events,omitempty"`
	Failed map[int]failure `json:"failed,omitempty"` // GPUs that the driver has lost, by index
}
