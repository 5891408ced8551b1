package model

import (
	"berth/gpu"
	"berth/internal/message"
)

// Report is a batch of changes that an agent has observed since its last report. A nil field
// means no change.
type Report struct {
	Node     string          `json:"node" cbor:"1,keyasint"`
	Stamp    BootTimestamp   `json:"stamp" cbor:"2,keyasint"`
	Facts    *NodeFacts      `json:"facts,omitempty" cbor:"3,keyasint,omitempty"`
	Devices  *gpu.Inventory  `json:"inventory,omitempty" cbor:"4,keyasint,omitempty"`
	Images   *[]NodeImage    `json:"images,omitempty" cbor:"5,keyasint,omitempty" max:"images"` // the complete list
	Ready    *Readiness      `json:"ready,omitempty" cbor:"6,keyasint,omitempty"`
	Runs     []RunReport     `json:"runs,omitempty" cbor:"7,keyasint,omitempty"`
	Released []DeviceRelease `json:"released,omitempty" cbor:"8,keyasint,omitempty"`
	Orphans  *[]Orphan       `json:"orphans,omitempty" cbor:"9,keyasint,omitempty" max:"orphans"` // the complete list
	Health   []DeviceHealth  `json:"health,omitempty" cbor:"10,keyasint,omitempty"`
	Volumes  []VolumeReport  `json:"volumes,omitempty" cbor:"11,keyasint,omitempty"`
	Expired  []string        `json:"expired,omitempty" cbor:"12,keyasint,omitempty"`             // ids of the runs whose logs were deleted as ordered
	Shares   *[]Share        `json:"shares,omitempty" cbor:"20,keyasint,omitempty" max:"shares"` // the complete list
	// RDMAWorkspaces is the value for Node.RDMAWorkspaces. It is sent together with Facts: if Facts is set, nil means an
	// empty list.
	RDMAWorkspaces []string `json:"rdma_workspaces,omitempty" cbor:"380,keyasint,omitempty" max:"workspaces"`
	// Idle has the runs whose Assignment.IsIdle is out of date.
	Idle *[]RunIdle `json:"idle,omitempty" cbor:"30,keyasint,omitempty" max:"changes"`
	// GPUMemory has the runs that are above their GPU fraction, and the runs that are warned of this.
	GPUMemory *[]RunGPUMemory `json:"gpu_memory,omitempty" cbor:"830,keyasint,omitempty" max:"changes"`
	// ProgramErrors has errors of programs on GPUs.
	ProgramErrors []RunProgramError `json:"program_errors,omitempty" cbor:"40,keyasint,omitempty"`
	// Lifetimes has the final run times for NodeOrders.UnsettledRuns, and for runs that were interrupted by a reboot.
	Lifetimes []RunLifetime `json:"lifetimes,omitempty" cbor:"850,keyasint,omitempty" max:"lifetimes"` // the complete list
	// BasicFacts stands in for Facts while the container runtime or the GPU driver doesn't answer: an upgrade must know
	// the version of every node, and messages need the node's name.
	BasicFacts *BasicFacts `json:"basic_facts,omitempty" cbor:"490,keyasint,omitempty"`
}

// BasicFacts are the fields of NodeFacts with the same names.
type BasicFacts struct {
	Version        string `json:"version" cbor:"1,keyasint"`
	ClusterVersion uint64 `json:"cluster_version" cbor:"2,keyasint"`
	Name           string `json:"name" cbor:"3,keyasint"`
}

// VolumeReport is a change of a volume on its node.
type VolumeReport struct {
	ID      string `json:"id" cbor:"1,keyasint"`
	OnDisk  bool   `json:"on_disk,omitempty" cbor:"2,keyasint,omitempty"`                 // the volume was created on the disk
	Deleted bool   `json:"deleted,omitempty" cbor:"3,keyasint,omitempty"`                 // the volume is gone: as ordered by PurgeVolumes, otherwise lost
	Message string `json:"message,omitempty" cbor:"4,keyasint,omitempty" max:"message"`   // why the volume can't be deleted yet
	IdleMiB int64  `json:"idle_mib,omitempty" cbor:"5,keyasint,omitempty" max:"capacity"` // space on the disk after the volume was unmounted; 0: unchanged
	// TrimIndex confirms the TrimOrder (an order to delete unneeded files of the volume) with this Index. IsEmpty adds
	// that the volume has no files left.
	TrimIndex uint64 `json:"trim_index,omitempty" cbor:"600,keyasint,omitempty"`
	IsEmpty   bool   `json:"is_empty,omitempty" cbor:"181,keyasint,omitempty"`
	// Found describes a volume from before a restore, which the cluster may not know.
	Found *VolumeLabel `json:"found,omitempty" cbor:"630,keyasint,omitempty"`
}

// VolumeLabel says whose run has mounted a volume last. The node of the volume stores the label.
type VolumeLabel struct {
	Workspace   string `json:"workspace" cbor:"1,keyasint"`
	Instance    string `json:"instance" cbor:"2,keyasint"`
	Name        string `json:"name" cbor:"3,keyasint" max:"name"` // of the instance
	Owner       string `json:"owner" cbor:"4,keyasint" max:"name"`
	SizeMiB     int64  `json:"size_mib" cbor:"5,keyasint" max:"capacity"`
	Incarnation uint64 `json:"incarnation" cbor:"6,keyasint"` // of the cluster; rises with each restore from a backup
}

// Readiness reports whether a node accepts runs, and why not.
type Readiness struct {
	Ready        bool   `json:"ready" cbor:"1,keyasint"`
	Reason       string `json:"reason,omitempty" cbor:"2,keyasint,omitempty"`
	message.Text `cbor:"3,keyasint,omitzero"`
}

// RunReport reports that a run has reached a phase. Epoch identifies the log entry that placed the run. The cluster
// ignores a report from another node, with another epoch, or of an earlier phase.
type RunReport struct {
	Run      string       `json:"run" cbor:"1,keyasint"`
	Epoch    gpu.Epoch    `json:"epoch" cbor:"2,keyasint"`
	Phase    Phase        `json:"phase" cbor:"3,keyasint"`
	Reason   string       `json:"reason" cbor:"4,keyasint"`
	Message  string       `json:"message" cbor:"5,keyasint" max:"message"`
	ExitCode *int         `json:"exit_code,omitempty" cbor:"6,keyasint,omitempty"`
	OOM      bool         `json:"oom_killed,omitempty" cbor:"7,keyasint,omitempty"`
	Access   []AccessInfo `json:"access_information,omitempty" cbor:"8,keyasint,omitempty" max:"ports"`
	LivedMS  int64        `json:"lived_ms,omitempty" cbor:"9,keyasint,omitempty"` // age of the process at the time of Report.Stamp, in milliseconds
	// Unused has the parts of LivedMS in which GPUs of the run were broken or idle, and the start-up before LivedMS.
	Unused UnusedTime `json:"unused,omitzero" cbor:"15,keyasint,omitzero"`
	// HasNoVolume reports that the run has ended before the node has created the run's new volume.
	HasNoVolume bool `json:"has_no_volume,omitempty" cbor:"16,keyasint,omitempty"`
	// UnreachableRanks has the gang ranks that haven't answered the pings, with ReasonGangUnreachable.
	UnreachableRanks []int `json:"unreachable_ranks,omitempty" cbor:"330,keyasint,omitempty" max:"ranks"`
	// DroppedMTU is set if UnreachableRanks answered small pings, but no pings of this size.
	DroppedMTU int `json:"dropped_mtu,omitempty" cbor:"331,keyasint,omitempty" max:"capacity"`

	LocalRestarts LocalRestarts `json:"local_restarts,omitzero" cbor:"850,keyasint,omitzero"`
	// IsFromEarlierBoot marks the final report of a process that exited before the node rebooted.
	IsFromEarlierBoot bool `json:"is_from_earlier_boot,omitempty" cbor:"851,keyasint,omitempty"`
}

// DeviceRelease confirms that the cgroup of a run is empty and that no process of the run uses
// the device. Stuck reports that the node can't confirm so.
type DeviceRelease struct {
	Device       string    `json:"device" cbor:"1,keyasint"`
	Run          string    `json:"run" cbor:"2,keyasint"`
	Epoch        gpu.Epoch `json:"epoch" cbor:"3,keyasint"`
	Stuck        bool      `json:"stuck,omitempty" cbor:"4,keyasint,omitempty"`
	message.Text `cbor:"5,keyasint,omitzero"`
}

// DeviceHealth is a change in the health of a device.
type DeviceHealth struct {
	Device       string     `json:"device" cbor:"1,keyasint"`
	Health       gpu.Health `json:"health" cbor:"2,keyasint"`
	Reason       string     `json:"reason,omitempty" cbor:"3,keyasint,omitempty"`
	message.Text `cbor:"4,keyasint,omitzero"`
	// Severity of the fault with Reason.
	Severity gpu.Severity `json:"severity,omitempty" cbor:"5,keyasint,omitempty"`
	// RepairResult is the result of a step of a repair that has just ended; nil: none has.
	RepairResult *gpu.RepairResult `json:"repair_result,omitempty" cbor:"460,keyasint,omitempty"`
	// HealthCheck is the result of a test that has just ended; nil: none has. The state sets the time.
	HealthCheck *gpu.HealthCheck `json:"health_check,omitempty" cbor:"6,keyasint,omitempty"`
	// Repair ends the fault with Reason.
	Repair gpu.Repair `json:"repair,omitempty" cbor:"7,keyasint,omitempty"`
	// CanClear reports that "berth admin device clear" ends the fault with Reason.
	CanClear bool `json:"can_clear,omitempty" cbor:"9,keyasint,omitempty"`
	// Notices is the complete list.
	Notices []gpu.Notice `json:"notices,omitempty" cbor:"8,keyasint,omitempty" max:"notices"`
	// Tolerated has the names of the processes of the host that use the device and keep no run away.
	Tolerated []string `json:"tolerated,omitempty" cbor:"490,keyasint,omitempty" max:"tolerated"`
}
