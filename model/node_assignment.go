package model

import (
	"slices"
	"time"

	"berth/gpu"
	"berth/model/oci"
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
	Epoch      gpu.Epoch          `json:"epoch"` // log position of the run's placement
	Devices    []DeviceAllocation `json:"devices,omitempty"`
	Resources  Resources          `json:"resources"`
	Spec       RunSpec            `json:"spec"`
	Volume     *AssignedVolume    `json:"volume,omitempty"`
	Secrets    map[string]Secret  `json:"-"` // plain text, decrypted by the server that sends the assignment
	Login      *RegistryLogin     `json:"-"` // login to the registry of the image, in plain text
	// Lease is the time that the run may live without contact to the cluster; nil: no limit. While Lease.End has no time
	// of the node's current boot, the lease is not granted yet and the run must not start.
	Lease *Lease `json:"lease,omitempty"`
	// AuthorizedKeys are the SSH keys of the instance's owner, in the form of authorized_keys. The SSH
	// server of the container reads them from a file.
	AuthorizedKeys []string `json:"authorized_keys,omitempty"`
	// Warnings are written to a file that the container can read.
	Warnings []Warning `json:"warnings,omitempty"`
	// IsIdle reports that the cluster knows the run as idle.
	IsIdle bool `json:"is_idle,omitempty"`
	// ResourcePressure says which resource the container lacks, as the cluster has recorded it; empty: none.
	ResourcePressure string `json:"resource_pressure,omitempty"`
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
	// InputsMiB is an upper bound for the size of the run's inputs: the results of the jobs that the run has waited for.
	// 0: the run has no inputs, or can't start any more.
	InputsMiB int64 `json:"inputs_mib,omitempty"`
	// Cache is the ID of the disk that the run gets at ~/.cache; empty: none.
	Cache string `json:"cache,omitempty"`
	// Gang is set if the run is a rank of a gang.
	Gang *AssignedGang `json:"gang,omitempty"`
	// GangWait keeps the process from starting while other members aren't ready.
	GangWait GangWait `json:"gang_wait,omitempty"`
	// IsNeverRetried means that a failure is final even if a GPU caused it, so its report needn't wait for a health check.
	IsNeverRetried bool `json:"is_never_retried,omitempty"`
	// RestartPolicy is set if the node may restart the process while it can't reach the cluster. The assignment then
	// keeps its command, environment and secrets after the start. Restarts is Run.Restarts.
	RestartPolicy *RestartPolicy `json:"restart_policy,omitempty"`
	Restarts      int            `json:"restarts,omitempty"`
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

	PurgeVolumes   []string       `json:"purge_volumes,omitempty"` // ids of the volumes to delete
	TrimVolumes    []TrimOrder    `json:"trim_volumes,omitempty"`
	SendVolumes    []SendOrder    `json:"send_volumes,omitempty"`
	ReceiveVolumes []ReceiveOrder `json:"receive_volumes,omitempty"`
	DeleteLogs     []string       `json:"delete_logs,omitempty"` // ids of ended runs
	// UnsettledRuns are runs that the cluster ended while the node was unreachable. The node reports how long they ran.
	UnsettledRuns []string `json:"unsettled_runs,omitempty"`
	// Uploads are the ids of the uploads that an instance needs. The node deletes all others.
	Uploads      []string `json:"uploads,omitempty"`
	DeleteImages []string `json:"delete_images,omitempty"` // names of images of deleted workspaces, and of replaced images
	// WithdrawnImages are the digests of images to delete under all their names.
	WithdrawnImages []string `json:"withdrawn_images,omitempty"`
	// PinnedImages are the digests of pulled images that instances will need on this node.
	PinnedImages []string `json:"pinned_images,omitempty"`
	KillOrphans  []string `json:"kill_orphans,omitempty"` // ids of containers that have no assignment
	// ClearedDevices has the epoch of the latest order to clear the faults of a device, by UUID.
	ClearedDevices map[string]gpu.Epoch `json:"cleared_devices,omitempty"`
	// TestOrders has the devices to test, by UUID.
	TestOrders map[string]gpu.TestOrder `json:"test_orders,omitempty"`
	// RepairOrders has the repairs whose current step the node carries out, by the UUID of the GPU.
	RepairOrders map[string]gpu.RepairOrder `json:"repair_orders,omitempty"`
	// AcceptCommand is the command with which a cluster admin allows runs on new or changed hardware of the node; empty:
	// there is no such hardware. The node shows the command to its operator.
	AcceptCommand string `json:"accept_command,omitempty"`

	Caches CacheOrders `json:"caches,omitzero"`
}

// TrimOrder frees space on the volume of an array's ended member. The node deletes the changes to the files of the image,
// which no later attempt of a job gets.
type TrimOrder struct {
	Volume      string `json:"volume"`
	Index       uint64 `json:"index"`                  // of the log entry in which the member has ended
	DeletesData bool   `json:"deletes_data,omitempty"` // also delete the data directory, so that only the results stay
}

// AssignedVolume is the volume of an assigned run. In all orders and reports, the id of a volume is its FileID.
type AssignedVolume struct {
	ID      string `json:"id"`
	SizeMiB int64  `json:"size_mib"`
	// OnDisk reports that the volume exists on the disk of the node already. If such a volume
	// is missing, the node reports it as lost and creates no empty volume in its place, which
	// would look like deleted data.
	OnDisk bool `json:"on_disk"`
	// IsIncoming reports that the volume doesn't belong to this node yet, even if its file is complete. The run must wait.
	IsIncoming bool `json:"is_incoming,omitempty"`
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
