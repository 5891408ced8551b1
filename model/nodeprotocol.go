package model

import (
	"net/netip"
	"slices"
	"time"

	"berth/gpu"
	"berth/runtime/oci"
)

// Assignment describes a run to the agent of its node. An agent learns nothing else of a run.
type Assignment struct {
	Run        string             `json:"run"`
	Instance   string             `json:"instance,omitempty"`
	Workspace  string             `json:"workspace"`
	Owner      string             `json:"owner,omitempty"` // of the instance
	Name       string             `json:"name"`            // name of the instance, used as the host name of the container
	Kind       RunKind            `json:"kind,omitempty"`
	Desired    RunDesired         `json:"desired"`
	StopReason string             `json:"stop_reason,omitempty"`
	Phase      Phase              `json:"phase"` // as recorded by the cluster
	Epoch      gpu.Epoch          `json:"epoch"`
	Devices    []DeviceAllocation `json:"devices,omitempty"`
	Resources  Resources          `json:"resources"`
	Spec       RunSpec            `json:"spec"`
	Volume     *AssignedVolume    `json:"volume,omitempty"`
	Secrets    map[string]Secret  `json:"-"` // plain text, decrypted by the server that sends the assignment
	Login      *RegistryLogin     `json:"-"` // login to the registry of the image, in plain text
	// Lease is set if the run has a deadline. While Lease.End has no time of the node's current
	// boot, the lease is not granted yet and the run must not start.
	Lease *Lease `json:"lease,omitempty"`
	// AuthorizedKeys are the SSH keys of the instance's owner, in the form of authorized_keys. The SSH
	// server of the container reads them from a file.
	AuthorizedKeys []string `json:"authorized_keys,omitempty"`
	// Warnings are written to a file that the container can read.
	Warnings []Warning `json:"warnings,omitempty"`
	// IsIdle reports that the cluster has warned the owner of the run because its GPUs are idle.
	IsIdle bool `json:"is_idle,omitempty"`
	// Shortage is Run.Shortage as the cluster has recorded it.
	Shortage string `json:"shortage,omitempty"`
	// Unreleased reports that the run has ended and that the cluster waits for the node to
	// release the devices.
	Unreleased bool `json:"unreleased,omitempty"`
	// StopMessage says who or what stops the run, in addition to StopReason.
	StopMessage string `json:"stop_message,omitempty"`
	// ImageScope says for whom the image of the run was imported. The zero value stands for the whole cluster, and
	// for an image that nobody has imported.
	ImageScope oci.Scope `json:"image_scope,omitzero"`
	// User is who has started the run, and WorkspaceName is the slug of Workspace. Both are for the log of the node.
	User          string `json:"user,omitempty"`
	WorkspaceName string `json:"workspace_name,omitempty"`
	// Gang is set if the run is a member of a gang.
	Gang *AssignedGang `json:"gang,omitempty"`
	// GangWait keeps the process from starting while other members aren't ready.
	GangWait GangWait `json:"gang_wait,omitempty"`
}

// GangWait says what the members of a gang wait for before their processes start. The empty value means that the
// processes may start.
type GangWait string

// The waits in order. The cluster ends a wait when all members have reported its reason.
const (
	GangAwaitsContainers GangWait = "containers" // each node creates its member's container, and reports ReasonWaitingForGang
	GangAwaitsPings      GangWait = "pings"      // each member pings the others, and reports ReasonGangConnected
)

// Reasons of the members of a gang before their start.
const (
	ReasonWaitingForGang  = "waiting_for_gang"
	ReasonGangConnected   = "gang_connected"
	ReasonGangUnreachable = "gang_unreachable"
	ReasonGangNotReady    = "gang_not_ready" // of a member that has kept its gang waiting for GangStartTimeout
)

// GangStartTimeout is how long the first ready member of a gang waits for the last.
const GangStartTimeout = time.Hour

// AssignedGang describes the gang of an assigned run. The value is fixed by the placement of the gang.
type AssignedGang struct {
	Rank    int              `json:"rank"`    // of the assigned run
	Members []AssignedMember `json:"members"` // by rank, including the assigned run
	// HasLauncher is Gang.HasLauncher.
	HasLauncher bool     `json:"launcher,omitempty"`
	RDMA        RDMALink `json:"rdma,omitempty"` // as in Run
	// WorkspaceNames are the TrustedNames of the run's workspace, if RDMA is set. Unlike the other fields, the names
	// can change.
	WorkspaceNames []string `json:"workspace_names,omitempty"`
}

// GangSecretKey is the key in Assignment.Secrets of the secret that the members of a gang share. No variable has a name
// with a blank.
const GangSecretKey = "gang ssh" // #nosec G101 -- a name

// ParseGangAddress parses NodeFacts.GangAddress. ok is false unless other hosts can send the packets of gangs to the address.
func ParseGangAddress(text string) (address netip.Addr, ok bool) {
	address, err := netip.ParseAddr(text)
	return address, err == nil && address.Is4() && address.IsGlobalUnicast()
}

// AssignedMember says where a member of a gang runs.
type AssignedMember struct {
	Name    string `json:"name"`    // name of the instance
	Node    string `json:"node"`    // name of the node
	Address string `json:"address"` // NodeFacts.GangAddress of the node; may be empty if the whole gang is on one node
	VNI     uint32 `json:"vni"`     // VXLAN network identifier of the member's run
}

// HasDevice reports whether the run may use a device.
func (a *Assignment) HasDevice(uuid string) bool {
	return slices.ContainsFunc(a.Devices, func(d DeviceAllocation) bool { return d.UUID == uuid })
}

// AssignmentView is a message that tells a node its assignments at one index of the Raft log. If Snapshot is set, the
// message replaces all earlier assignments; otherwise it lists the changes since the previous message.
type AssignmentView struct {
	Cluster  string       `json:"cluster"`
	At       gpu.Epoch    `json:"at"`
	Snapshot bool         `json:"snapshot"`
	Upsert   []Assignment `json:"upsert"`
	Removed  []string     `json:"removed,omitempty"` // run ids
	NodeOrders
}

// NodeOrders are the orders to a node apart from its assignments. Every AssignmentView repeats all orders.
type NodeOrders struct {
	// ClusterVersion is Cluster.Version. A node whose berthd lacks the version must end.
	ClusterVersion uint64 `json:"cluster_version,omitempty"`

	PurgeVolumes []string    `json:"purge_volumes,omitempty"` // ids of the volumes to delete
	TrimVolumes  []TrimOrder `json:"trim_volumes,omitempty"`
	DeleteLogs   []string    `json:"delete_logs,omitempty"` // ids of ended runs
	// Uploads are the ids of the uploads that an instance needs. The node deletes all others.
	Uploads      []string `json:"uploads,omitempty"`
	DeleteImages []string `json:"delete_images,omitempty"` // names of images of deleted workspaces, and of replaced images
	KillOrphans  []string `json:"kill_orphans,omitempty"`  // ids of quarantined containers
	// ClearedDevices has the epoch of the latest order to clear the faults of a device, by UUID.
	ClearedDevices map[string]gpu.Epoch `json:"cleared_devices,omitempty"`
	// TestOrders has the devices to test, by UUID.
	TestOrders map[string]gpu.TestOrder `json:"test_orders,omitempty"`
	// SliceOrders has the MIG slices to make, by the UUID of the GPU.
	SliceOrders map[string]gpu.SliceOrder `json:"slice_orders,omitempty"`
	// RepairOrders has the repairs whose current step the node carries out, by the UUID of the GPU.
	RepairOrders map[string]gpu.RepairOrder `json:"repair_orders,omitempty"`
	// AcceptCommand accepts the waiting hardware of the node; empty: none waits. The node shows the command to its operator.
	AcceptCommand string `json:"accept_command,omitempty"`
}

// TrimOrder frees space on the volume of an array's ended member. The node deletes the changes to the files of the image,
// which no later attempt of a job gets.
type TrimOrder struct {
	Volume      string `json:"volume"`
	Index       uint64 `json:"index"`                  // of the log entry in which the member has ended
	DeletesData bool   `json:"deletes_data,omitempty"` // also delete the data directory, so that only the results stay
}

// Heartbeat is the periodic message of a node to the leader, with the ages of the node's
// processes at the time of Stamp. Heartbeats are not written to the log; the leader keeps the
// latest of each node.
type Heartbeat struct {
	Node  string        `json:"node"`
	Stamp BootTimestamp `json:"stamp"`
	Runs  []RunLifetime `json:"runs,omitempty"` // all runs on the node that haven't ended
}

// RunLifetime is the age of a run's process in milliseconds; 0 means that the process hasn't
// started.
type RunLifetime struct {
	Run     string `json:"run" cbor:"1,keyasint"`
	LivedMS int64  `json:"lived_ms" cbor:"2,keyasint,omitempty"`
	// EndMS is the deadline that the node's guard (the process that ends runs even without berthd) enforces, in
	// milliseconds of the node's boot clock; 0: none. If the node becomes silent, the leader ends the run at a deadline
	// only if the node has confirmed the deadline in this field.
	EndMS int64 `json:"end_ms,omitempty" cbor:"3,keyasint,omitempty"`
	// Unused has the parts of LivedMS in which GPUs of the run were broken or idle, and the start-up before LivedMS.
	Unused UnusedTime `json:"unused,omitzero" cbor:"4,keyasint,omitzero"`
	// PulledMiB is the progress of the largest pull of an image for which the run has waited.
	PulledMiB int64 `json:"pulled_mib,omitempty" cbor:"30,keyasint,omitempty"`
}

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
	// RDMAWorkspaces is the value for Node.RDMAWorkspaces. The field belongs to Facts: with Facts, nil means none.
	RDMAWorkspaces []string `json:"rdma_workspaces,omitempty" cbor:"380,keyasint,omitempty" max:"workspaces"`
	// Idle has the runs whose Assignment.IsIdle is out of date.
	Idle *[]RunIdle `json:"idle,omitempty" cbor:"30,keyasint,omitempty" max:"idle"`
	// ProgramErrors has errors of programs on GPUs.
	ProgramErrors []RunProgramError `json:"program_errors,omitempty" cbor:"40,keyasint,omitempty"`
	// BasicFacts stands in for Facts while the container runtime or the GPU driver doesn't answer: an upgrade must
	// know the berthd of every node, and messages need the name.
	BasicFacts *BasicFacts `json:"basic_facts,omitempty" cbor:"490,keyasint,omitempty"`
}

// BasicFacts are the fields of NodeFacts with the same names.
type BasicFacts struct {
	Version        string `json:"version" cbor:"1,keyasint"`
	ClusterVersion uint64 `json:"cluster_version" cbor:"2,keyasint"`
	Name           string `json:"name" cbor:"3,keyasint"`
}

// AssignedVolume is the volume of an assigned run.
type AssignedVolume struct {
	ID      string `json:"id"`
	SizeMiB int64  `json:"size_mib"`
	// OnDisk reports that the volume exists on the disk of the node already. If such a volume
	// is missing, the node reports it as lost and creates no empty volume in its place, which
	// would look like deleted data.
	OnDisk bool `json:"on_disk"`
}

// VolumeReport is a change of a volume on its node.
type VolumeReport struct {
	ID      string `json:"id" cbor:"1,keyasint"`
	OnDisk  bool   `json:"on_disk,omitempty" cbor:"2,keyasint,omitempty"`                 // the volume was created on the disk
	Deleted bool   `json:"deleted,omitempty" cbor:"3,keyasint,omitempty"`                 // the volume is gone: as ordered by PurgeVolumes, otherwise lost
	Message string `json:"message,omitempty" cbor:"4,keyasint,omitempty" max:"message"`   // why the volume can't be deleted yet
	IdleMiB int64  `json:"idle_mib,omitempty" cbor:"5,keyasint,omitempty" max:"capacity"` // space on the disk after the volume was unmounted; 0: unchanged
	// TrimIndex answers the TrimOrder with this Index. IsEmpty adds that the volume has no files left.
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
	Incarnation uint64 `json:"incarnation" cbor:"6,keyasint"`
}

// Readiness reports whether a node accepts runs, and why not.
type Readiness struct {
	Ready   bool   `json:"ready" cbor:"1,keyasint"`
	Reason  string `json:"reason,omitempty" cbor:"2,keyasint,omitempty"`
	Message string `json:"message,omitempty" cbor:"3,keyasint,omitempty" max:"message"`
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
	// UnreachableRanks has the members that haven't answered the pings, with ReasonGangUnreachable.
	UnreachableRanks []int `json:"unreachable_ranks,omitempty" cbor:"330,keyasint,omitempty" max:"members"`
}

// DeviceRelease confirms that the cgroup of a run is empty and that no process of the run uses
// the device. Stuck reports that the node can't confirm so.
type DeviceRelease struct {
	Device  string    `json:"device" cbor:"1,keyasint"`
	Run     string    `json:"run" cbor:"2,keyasint"`
	Epoch   gpu.Epoch `json:"epoch" cbor:"3,keyasint"`
	Stuck   bool      `json:"stuck,omitempty" cbor:"4,keyasint,omitempty"`
	Message string    `json:"message,omitempty" cbor:"5,keyasint,omitempty" max:"message"`
}

// DeviceHealth is a change in the health of a device.
type DeviceHealth struct {
	Device  string     `json:"device" cbor:"1,keyasint"`
	Health  gpu.Health `json:"health" cbor:"2,keyasint"`
	Reason  string     `json:"reason,omitempty" cbor:"3,keyasint,omitempty"`
	Message string     `json:"message,omitempty" cbor:"4,keyasint,omitempty" max:"message"`
	// Severity of the fault with Reason.
	Severity gpu.Severity `json:"severity,omitempty" cbor:"5,keyasint,omitempty"`
	// RepairResult is the result of a step of a repair that has just ended; nil: none has.
	RepairResult *gpu.RepairResult `json:"repair_result,omitempty" cbor:"460,keyasint,omitempty"`
	// Verification is the result of a test that has just ended; nil: none has. The state sets the time.
	Verification *gpu.Verification `json:"verification,omitempty" cbor:"6,keyasint,omitempty"`
	// Repair ends the fault with Reason.
	Repair gpu.Repair `json:"repair,omitempty" cbor:"7,keyasint,omitempty"`
	// Notices is the complete list.
	Notices []gpu.Notice `json:"notices,omitempty" cbor:"8,keyasint,omitempty" max:"notices"`
}

// WithNodeName returns a copy in which the commands of all messages have the name of the node.
func (h DeviceHealth) WithNodeName(name string) DeviceHealth {
	h.Message, h.Notices = gpu.WithNodeName(h.Message, name), slices.Clone(h.Notices)
	for i := range h.Notices {
		h.Notices[i].Message = gpu.WithNodeName(h.Notices[i].Message, name)
	}
	return h
}

// GoAheadWindow is how long a go-ahead (the leader's permission to start a container) is valid. The time begins when
// the agent sends its request, not when the answer arrives.
const GoAheadWindow = 2 * time.Second

// GoAheadAnswer tells an agent whether it may start the container of a run now. The leader
// confirms its leadership before it answers.
type GoAheadAnswer struct {
	Start   bool      `json:"start"` // the run is wanted, on this node and with this epoch
	Known   bool      `json:"known"` // the cluster has a record of the run
	Ended   bool      `json:"ended"` // the record says that the run has ended: its container may be killed
	Cluster string    `json:"cluster"`
	At      gpu.Epoch `json:"at"` // incarnation and log index of the state behind the answer
	Reason  string    `json:"reason,omitempty"`
}

// ProgramError is the latest error that the driver of a GPU has reported about a program of a run. The run may go on,
// because the program may handle the error.
type ProgramError struct {
	Reason  string    `json:"reason" cbor:"1,keyasint" doc:"machine-readable, such as xid_31"`
	Message string    `json:"message" cbor:"2,keyasint" doc:"for the user of the run"`
	At      time.Time `json:"at" cbor:"3,keyasint"`
	Events  int       `json:"-" cbor:"4,keyasint"` // number of events of the run about errors of programs
}

// Limits for reporting a ProgramError, because a program can cause thousands of errors.
const (
	ProgramErrorInterval   = time.Minute // a node reports at most one error per run in this time
	MaxProgramErrorEvents  = 5           // events of one run
	ProgramErrorFailureGap = time.Minute // a run that fails so soon after an error has probably failed because of the error
)

// RunProgramError reports an error of a program of a run.
type RunProgramError struct {
	Run     string    `json:"run" cbor:"1,keyasint"`
	Epoch   gpu.Epoch `json:"epoch" cbor:"2,keyasint"`
	Reason  string    `json:"reason" cbor:"3,keyasint"`
	Message string    `json:"message" cbor:"4,keyasint" max:"message"`
}
