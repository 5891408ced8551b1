package model

import (
	"slices"
	"time"

	"berth/gpu"
	"berth/model/oci"
)

// Assignment describes a run to the agent on the node where the run was placed. It's all that the agent knows about
// the run. The agent starts or stops the run's container to match Desired.
type Assignment struct {
	Run        string             `json:"run"`
	Instance   string             `json:"instance,omitempty"`
	Workspace  string             `json:"workspace"`
	Owner      string             `json:"owner,omitempty"` // the instance's owner
	Name       string             `json:"name"`            // the instance's name, used as the container's hostname
	Kind       RunKind            `json:"kind,omitempty"`
	Desired    RunDesired         `json:"desired"`
	StopReason string             `json:"stop_reason,omitempty"`
	Phase      Phase              `json:"phase"` // as recorded by the cluster
	Epoch      gpu.Epoch          `json:"epoch"` // log position of the run's placement
	Devices    []DeviceAllocation `json:"devices,omitempty"`
	Resources  Resources          `json:"resources"`
	Spec       RunSpec            `json:"spec"`
	Volume     *AssignedVolume    `json:"volume,omitempty"`

	// Attempt is the run's number among those of its instance, starting at 1.
	Attempt int `json:"attempt,omitempty"`

	// Secrets are in plaintext. The server that sends the assignment decrypts them.
	Secrets map[string]Secret `json:"-"`
	// Login holds the credentials for the image's registry, also in plaintext.
	Login *RegistryLogin `json:"-"`

	// Lease is how long the run can continue if the node loses contact with the cluster, or nil if there is no limit.
	// The run must not start until the leader has granted the lease, which is when Lease.End has the node's current
	// boot ID.
	Lease *Lease `json:"lease,omitempty"`
	// DeleteAt is when the instance's lifetime ends, or zero if it has none. If the cluster hasn't stopped the run by
	// then, the node does.
	DeleteAt time.Time `json:"delete_at,omitzero"`
	// AuthorizedKeys are the SSH keys of the instance's owner, in authorized_keys format. The container's SSH server
	// reads them from a file.
	AuthorizedKeys []string `json:"authorized_keys,omitempty"`
	// ClosedPorts names the published ports in Spec that must let nobody in, because they now require a login. They
	// keep their host ports, and open again when they leave the list.
	ClosedPorts []string `json:"closed_ports,omitempty"`
	// Warnings are written to a file that the container can read.
	Warnings []Warning `json:"warnings,omitempty"`
	// IsIdle is set if the cluster has recorded the run as idle.
	IsIdle bool `json:"is_idle,omitempty"`
	// ResourcePressure is the resource that the cluster has recorded the container as being low on, if any.
	ResourcePressure string `json:"resource_pressure,omitempty"`
	// Unreleased is set if the run has ended and the cluster is waiting for the node to release its devices.
	Unreleased bool `json:"unreleased,omitempty"`
	// StopMessage supplements StopReason by saying who or what is stopping the run.
	StopMessage string `json:"stop_message,omitempty"`
	// ImageScope says who the run's image was imported for. It's zero if the image was imported for the whole cluster,
	// or wasn't imported at all.
	ImageScope oci.Scope `json:"image_scope,omitzero"`

	// User is who started the run, and WorkspaceName is the workspace's slug. Both are for the node's log.
	User          string `json:"user,omitempty"`
	WorkspaceName string `json:"workspace_name,omitempty"`

	// InputsMiB is an upper bound on the size of the run's inputs, which are the results of the jobs it waited for.
	// It's 0 if the run has no inputs or can no longer start.
	InputsMiB int64 `json:"inputs_mib,omitempty"`
	// Cache is the ID of the disk to mount at ~/.cache, or empty if the run gets none.
	Cache string `json:"cache,omitempty"`
	// Gang is set if the run is one of several containers (ranks) that start together.
	Gang *AssignedGang `json:"gang,omitempty"`
	// GangWait keeps the process from starting until the other ranks are ready.
	GangWait GangWait `json:"gang_wait,omitempty"`
	// IsRerun is set if the job's previous run succeeded, so that this one isn't continuing unfinished work.
	IsRerun bool `json:"is_rerun,omitempty"`
	// IsNeverRetried is set if a failure is final even when a GPU caused it. The node can then report the failure
	// without waiting for a health check.
	IsNeverRetried bool `json:"is_never_retried,omitempty"`

	// RestartPolicy is set if the node is allowed to restart the process while it can't reach the cluster. In that
	// case, the command, environment and secrets stay in the assignment even after the run has started. Restarts is a
	// copy of Run.Restarts.
	RestartPolicy *RestartPolicy `json:"restart_policy,omitempty"`
	Restarts      int            `json:"restarts,omitempty"`
}

// HasDevice reports whether the device is allocated to the run.
func (a *Assignment) HasDevice(uuid string) bool {
	return slices.ContainsFunc(a.Devices, func(d DeviceAllocation) bool { return d.UUID == uuid })
}

// AssignmentView is a message that gives a node its assignments as of one Raft log index. If Snapshot is set, it
// replaces all earlier assignments. Otherwise, it lists the changes since the previous message.
type AssignmentView struct {
	Cluster  string       `json:"cluster"`
	At       gpu.Epoch    `json:"at"`
	Snapshot bool         `json:"snapshot"`
	Upsert   []Assignment `json:"upsert"`
	Removed  []string     `json:"removed,omitempty"` // run IDs
	// SentAt is the time on the server's clock. A worker's own clock may show any date.
	SentAt time.Time `json:"sent_at,omitzero"`
	NodeInstructions
}

// NodeInstructions holds the cluster's instructions to a node, other than its assignments. Every AssignmentView repeats
// them in full.
type NodeInstructions struct {
	// ClusterVersion is Cluster.Version. If the node's berthd doesn't support it, berthd must exit.
	ClusterVersion uint64 `json:"cluster_version,omitempty"`

	PurgeVolumes   []string             `json:"purge_volumes,omitempty"` // IDs of the volumes to delete
	TrimVolumes    []TrimInstruction    `json:"trim_volumes,omitempty"`
	SendVolumes    []SendInstruction    `json:"send_volumes,omitempty"`
	ReceiveVolumes []ReceiveInstruction `json:"receive_volumes,omitempty"`
	DeleteLogs     []string             `json:"delete_logs,omitempty"` // IDs of finished runs

	// UnsettledRuns are the IDs of runs that the cluster ended while the node was unreachable. The node must report how
	// long they actually ran.
	UnsettledRuns []string `json:"unsettled_runs,omitempty"`
	// Uploads are the IDs of the uploads that some instance still needs. The node deletes all others.
	Uploads []string `json:"uploads,omitempty"`

	// DeleteImages names the images that were replaced or whose workspace was deleted.
	DeleteImages []string `json:"delete_images,omitempty"`
	// WithdrawnImages are the digests of images to delete under all their names.
	WithdrawnImages []string `json:"withdrawn_images,omitempty"`
	// PinnedImages are the digests of pulled images that instances will need on this node.
	PinnedImages []string `json:"pinned_images,omitempty"`
	// KillOrphans are the IDs of containers that belong to no assignment and that the node should kill.
	KillOrphans []string `json:"kill_orphans,omitempty"`

	// ClearedDevices holds the epoch of the latest request to clear each device's faults, keyed by UUID.
	ClearedDevices map[string]gpu.Epoch `json:"cleared_devices,omitempty"`
	// TestOrders holds the devices to test, keyed by UUID.
	TestOrders map[string]gpu.TestOrder `json:"test_orders,omitempty"`
	// RepairOrders holds the GPU repairs whose current step the node must perform, keyed by GPU UUID.
	RepairOrders map[string]gpu.RepairOrder `json:"repair_orders,omitempty"`

	// AcceptCommand is the command line that a cluster admin runs to accept the node's new or changed hardware. It's
	// empty if no hardware is waiting. The node shows the command to its operator.
	AcceptCommand string `json:"accept_command,omitempty"`

	Caches CacheInstructions `json:"caches,omitzero"`
}

// TrimInstruction frees up space on the volume of a finished array task. The node deletes what DeletesData gives up, and
// reports whether the volume is empty.
type TrimInstruction struct {
	Volume string `json:"volume"`
	// Index is the log index at which the task ended.
	Index uint64 `json:"index"`
	// DeletesData tells the node to delete everything but the results.
	DeletesData bool `json:"deletes_data,omitempty"`
}

// AssignedVolume is the volume of an assigned run. ID identifies the volume's file on the node (see Volume.FileID).
type AssignedVolume struct {
	ID      string `json:"id"`
	SizeMiB int64  `json:"size_mib"`
	// OnDisk is set if the volume should already exist on the node's disk. If it's missing, the
	// node reports it as lost rather than creating an empty one, which would look as if the data
	// had been deleted.
	OnDisk bool `json:"on_disk"`
	// IsIncoming is set while the volume is being brought to this node. The run must wait until the cluster has
	// assigned the volume to the node, even if the volume's file is already complete.
	IsIncoming bool `json:"is_incoming,omitempty"`
}

// GoAheadWindow is how long a go-ahead (the leader's permission to start a container) is valid. It's measured from when
// the agent sends its request, not from when the response arrives.
const GoAheadWindow = 2 * time.Second

// GoAheadAnswer tells an agent whether it can start a run's container now. The leader confirms
// that it's still the leader before responding.
type GoAheadAnswer struct {
	Start   bool      `json:"start"` // the run should start, on this node and with this epoch
	Known   bool      `json:"known"` // the cluster has a record of the run
	Ended   bool      `json:"ended"` // the run is recorded as ended, so its container can be killed
	Cluster string    `json:"cluster"`
	At      gpu.Epoch `json:"at"` // incarnation and log index of the state that the answer is based on
	Reason  string    `json:"reason,omitempty"`
}
