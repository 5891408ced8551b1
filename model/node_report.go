package model

import (
	"berth/gpu"
	"berth/internal/message"
)

// Report is a batch of changes that a node's agent has observed since its last report. The agent sends it to the
// cluster, which applies it as one Raft log entry. A nil field means no change. Images, Orphans, Shares and Lifetimes
// are complete lists instead of changes.
type Report struct {
	Node     string          `json:"node" cbor:"1,keyasint"`
	Stamp    BootTimestamp   `json:"stamp" cbor:"2,keyasint"`
	Facts    *NodeFacts      `json:"facts,omitempty" cbor:"3,keyasint,omitempty"`
	Devices  *gpu.Inventory  `json:"inventory,omitempty" cbor:"4,keyasint,omitempty"`
	Images   *[]NodeImage    `json:"images,omitempty" cbor:"5,keyasint,omitempty" max:"images"`
	Ready    *Readiness      `json:"ready,omitempty" cbor:"6,keyasint,omitempty"`
	Runs     []RunReport     `json:"runs,omitempty" cbor:"7,keyasint,omitempty"`
	Released []DeviceRelease `json:"released,omitempty" cbor:"8,keyasint,omitempty"`
	Orphans  *[]Orphan       `json:"orphans,omitempty" cbor:"9,keyasint,omitempty" max:"orphans"`
	Health   []DeviceHealth  `json:"health,omitempty" cbor:"10,keyasint,omitempty"`
	Volumes  []VolumeReport  `json:"volumes,omitempty" cbor:"11,keyasint,omitempty"`
	// Expired lists the IDs of the runs whose logs the node has deleted at the cluster's request.
	Expired []string `json:"expired,omitempty" cbor:"12,keyasint,omitempty"`
	Shares  *[]Share `json:"shares,omitempty" cbor:"20,keyasint,omitempty" max:"shares"`
	// RDMAWorkspaces is the new value of Node.RDMAWorkspaces. It's always sent along with Facts, so if Facts is set,
	// nil means an empty list.
	RDMAWorkspaces []string `json:"rdma_workspaces,omitempty" cbor:"380,keyasint,omitempty" max:"workspaces"`
	// Idle lists the runs that have become idle or busy, compared with Assignment.IsIdle.
	Idle *[]RunIdle `json:"idle,omitempty" cbor:"30,keyasint,omitempty" max:"changes"`
	// GPUMemory lists the runs that use more than their share of a GPU's memory, or that have been warned for doing so.
	GPUMemory *[]RunGPUMemory `json:"gpu_memory,omitempty" cbor:"830,keyasint,omitempty" max:"changes"`
	// ProgramErrors lists the GPU errors that were caused by users' programs.
	ProgramErrors []RunProgramError `json:"program_errors,omitempty" cbor:"40,keyasint,omitempty"`
	// StartOvers lists the runs that have started their jobs' training over.
	StartOvers []RunStartOver `json:"start_overs,omitempty" cbor:"1300,keyasint,omitempty"`
	// Models lists what services' servers say about their models, where that has changed.
	Models []RunModelDetails `json:"models,omitempty" cbor:"1302,keyasint,omitempty"`
	// Lifetimes holds the final run times of NodeInstructions.UnsettledRuns and of runs that a reboot interrupted.
	Lifetimes []RunLifetime `json:"lifetimes,omitempty" cbor:"850,keyasint,omitempty" max:"lifetimes"`
	// BasicFacts is sent instead of Facts while the container runtime or the GPU driver isn't responding. Upgrades
	// still need to know every node's version, and messages need its name.
	BasicFacts *BasicFacts `json:"basic_facts,omitempty" cbor:"490,keyasint,omitempty"`
}

// BasicFacts is the subset of NodeFacts that a node can always report.
type BasicFacts struct {
	Version        string `json:"version" cbor:"1,keyasint"`
	ClusterVersion uint64 `json:"cluster_version" cbor:"2,keyasint"`
	Name           string `json:"name" cbor:"3,keyasint"`
}

// VolumeReport describes a change to a volume on its node.
type VolumeReport struct {
	ID string `json:"id" cbor:"1,keyasint"`
	// OnDisk reports that the volume has been created on disk.
	OnDisk bool `json:"on_disk,omitempty" cbor:"2,keyasint,omitempty"`
	// Deleted reports that the volume is gone. If the cluster didn't ask for the deletion (see
	// NodeInstructions.PurgeVolumes), the volume has been lost.
	Deleted bool `json:"deleted,omitempty" cbor:"3,keyasint,omitempty"`
	// Message says why the volume can't be deleted yet.
	Message string `json:"message,omitempty" cbor:"4,keyasint,omitempty" max:"message"`
	// IdleMiB is the disk space that the volume uses, measured after it was unmounted. 0 means no change.
	IdleMiB int64 `json:"idle_mib,omitempty" cbor:"5,keyasint,omitempty" max:"capacity"`
	// TrimIndex confirms that the node has carried out the TrimInstruction with this Index, by deleting the volume's
	// unneeded files. IsEmpty is also set if no files are left.
	TrimIndex uint64 `json:"trim_index,omitempty" cbor:"600,keyasint,omitempty"`
	IsEmpty   bool   `json:"is_empty,omitempty" cbor:"181,keyasint,omitempty"`
	// Outputs says what became of the files that a job wrote. A report with Outputs sets no other field but ID.
	Outputs *Outputs `json:"outputs,omitempty" cbor:"1300,keyasint,omitempty"`
	// Found describes a volume that predates a cluster restore, so the cluster may not know about it.
	Found *VolumeLabel `json:"found,omitempty" cbor:"630,keyasint,omitempty"`
}

// VolumeLabel records which instance last mounted a volume. It's stored on the volume's node.
type VolumeLabel struct {
	Workspace string `json:"workspace" cbor:"1,keyasint"`
	Instance  string `json:"instance" cbor:"2,keyasint"`
	Name      string `json:"name" cbor:"3,keyasint" max:"name"` // instance name
	Owner     string `json:"owner" cbor:"4,keyasint" max:"name"`
	SizeMiB   int64  `json:"size_mib" cbor:"5,keyasint" max:"capacity"`
	// Incarnation is the cluster's incarnation, which increases each time the cluster is restored from a backup.
	Incarnation uint64 `json:"incarnation" cbor:"6,keyasint"`
}

// Readiness says whether a node can accept runs and, if it can't, why.
type Readiness struct {
	Ready        bool   `json:"ready" cbor:"1,keyasint"`
	Reason       string `json:"reason,omitempty" cbor:"2,keyasint,omitempty"`
	message.Text `cbor:"3,keyasint,omitzero"`
}

// RunReport tells the cluster that a run has reached a phase. Epoch identifies the log entry that placed the run. The
// cluster ignores reports that come from the wrong node, carry the wrong epoch, or name an earlier phase.
type RunReport struct {
	Run      string       `json:"run" cbor:"1,keyasint"`
	Epoch    gpu.Epoch    `json:"epoch" cbor:"2,keyasint"`
	Phase    Phase        `json:"phase" cbor:"3,keyasint"`
	Reason   string       `json:"reason" cbor:"4,keyasint"`
	Message  string       `json:"message" cbor:"5,keyasint" max:"message"`
	ExitCode *int         `json:"exit_code,omitempty" cbor:"6,keyasint,omitempty"`
	OOM      bool         `json:"oom_killed,omitempty" cbor:"7,keyasint,omitempty"`
	Access   []AccessInfo `json:"access_information,omitempty" cbor:"8,keyasint,omitempty" max:"ports"`
	// LivedMS is how long the process had been running as of Report.Stamp.
	LivedMS int64 `json:"lived_ms,omitempty" cbor:"9,keyasint,omitempty"`
	// Unused holds the time in which the run made no use of its GPUs: the parts of LivedMS when they were broken or
	// idle, and the startup time before LivedMS began.
	Unused UnusedTime `json:"unused,omitzero" cbor:"15,keyasint,omitzero"`
	// HasNoVolume reports that the run ended before the node created its new volume.
	HasNoVolume bool `json:"has_no_volume,omitempty" cbor:"16,keyasint,omitempty"`
	// UnreachableRanks lists the other members of the run's multi-node job that didn't answer pings, by rank. It's set
	// only if Reason is ReasonGangUnreachable.
	UnreachableRanks []int `json:"unreachable_ranks,omitempty" cbor:"330,keyasint,omitempty" max:"ranks"`
	// DroppedMTU is a packet size that doesn't get through to UnreachableRanks. It's set only if small pings did.
	DroppedMTU int `json:"dropped_mtu,omitempty" cbor:"331,keyasint,omitempty" max:"capacity"`

	// NeedsCUDA is the major CUDA version of a program that can't use the run's GPUs. If it's set, Message ends with an
	// explanation.
	NeedsCUDA int `json:"needs_cuda,omitempty" cbor:"1500,keyasint,omitempty" max:"capacity"`

	LocalRestarts LocalRestarts `json:"local_restarts,omitzero" cbor:"850,keyasint,omitzero"`
	// IsFromEarlierBoot marks the final report of a process that exited before the node rebooted.
	IsFromEarlierBoot bool `json:"is_from_earlier_boot,omitempty" cbor:"851,keyasint,omitempty"`
	// At is when the process started running, began to stop or exited, depending on Phase. It's zero for the earlier
	// phases, and if the time is unknown.
	At BootTimestamp `json:"at,omitzero" cbor:"1700,keyasint,omitzero" since:"2"`
}

// DeviceRelease confirms that a run's cgroup is empty and that none of its processes still uses the device. If the
// node can't confirm that, it sets Stuck.
type DeviceRelease struct {
	Device       string    `json:"device" cbor:"1,keyasint"`
	Run          string    `json:"run" cbor:"2,keyasint"`
	Epoch        gpu.Epoch `json:"epoch" cbor:"3,keyasint"`
	Stuck        bool      `json:"stuck,omitempty" cbor:"4,keyasint,omitempty"`
	message.Text `cbor:"5,keyasint,omitzero"`
}

// DeviceHealth describes a change in a device's health.
type DeviceHealth struct {
	Device       string     `json:"device" cbor:"1,keyasint"`
	Health       gpu.Health `json:"health" cbor:"2,keyasint"`
	Reason       string     `json:"reason,omitempty" cbor:"3,keyasint,omitempty"`
	message.Text `cbor:"4,keyasint,omitzero"`
	// Severity says how serious the fault in Reason is.
	Severity gpu.Severity `json:"severity,omitempty" cbor:"5,keyasint,omitempty"`
	// RepairResult is set if a repair step has just finished.
	RepairResult *gpu.RepairResult `json:"repair_result,omitempty" cbor:"460,keyasint,omitempty"`
	// HealthCheck is set if a health check has just finished. The cluster fills in its time.
	HealthCheck *gpu.HealthCheck `json:"health_check,omitempty" cbor:"6,keyasint,omitempty"`
	// Repair is the kind of repair that would fix the fault.
	Repair gpu.Repair `json:"repair,omitempty" cbor:"7,keyasint,omitempty"`
	// CanClear reports whether "berth admin device clear" can clear the fault.
	CanClear bool `json:"can_clear,omitempty" cbor:"9,keyasint,omitempty"`
	// Notices lists all of the device's notices, not just the new ones.
	Notices []gpu.Notice `json:"notices,omitempty" cbor:"8,keyasint,omitempty" max:"notices"`
	// Tolerated names the host processes that use the device but don't keep runs from being placed on it.
	Tolerated []string `json:"tolerated,omitempty" cbor:"490,keyasint,omitempty" max:"tolerated"`
}
