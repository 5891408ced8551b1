package model

import (
	"regexp"
	"time"

	"berth/gpu"
	"berth/internal/message"
	"berth/model/label"
)

// Node is a machine in the cluster, either a server or a worker. Its record combines what the node's agent reports,
// such as Facts and Images, with what admins and the cluster have decided, such as whether it's cordoned (closed to new
// runs) or draining (also being emptied of its current runs).
type Node struct {
	ID   string `json:"id" cbor:"1,keyasint"`
	Name string `json:"name" cbor:"2,keyasint" doc:"node name"`
	Role string `json:"role" cbor:"3,keyasint" enum:"server,worker"`

	// NextRole is the role that a cluster admin has requested. It's cleared once the node has switched. RoleProblem
	// says why the latest attempt to become a server failed.
	NextRole    string    `json:"next_role,omitempty" cbor:"500,keyasint,omitempty" enum:"server,worker" doc:"role the node is switching to"`
	RoleProblem string    `json:"role_problem,omitempty" cbor:"501,keyasint,omitempty" text:"problem" doc:"why the node couldn't become a server"`
	DemotedAt   time.Time `json:"demoted_at,omitzero" cbor:"502,keyasint,omitzero" doc:"when the node was last demoted from server; a former server has had access to the cluster's keys"`

	// Address is the host:port that other nodes connect to. It's empty if the node only makes outbound connections.
	Address string `json:"address,omitempty" cbor:"4,keyasint,omitempty" doc:"host:port that other nodes connect to; omitted if the node only makes outbound connections"`
	// Key is the hash of the public key in the node's certificate. It's empty if the node has never been in a cluster
	// with other nodes.
	Key string `json:"-" cbor:"5,keyasint,omitempty"`

	Facts  NodeFacts   `json:"facts" cbor:"6,keyasint"`
	Images []NodeImage `json:"images" cbor:"7,keyasint"`
	Links  []gpu.Link  `json:"links,omitempty" cbor:"8,keyasint,omitempty"`

	Reachable    bool   `json:"reachable" cbor:"9,keyasint" doc:"whether the node is sending heartbeats"`
	Ready        bool   `json:"ready" cbor:"10,keyasint" doc:"whether the container runtime is responding and the node accepts runs"`
	Reason       string `json:"reason,omitempty" cbor:"11,keyasint,omitempty"`
	message.Text `cbor:"12,keyasint,omitzero" text:"prose"`
	Since        time.Time `json:"since" cbor:"13,keyasint" doc:"when the node's readiness or reachability last changed"`

	Cordoned bool `json:"cordoned" cbor:"14,keyasint" doc:"whether new runs are blocked from starting on the node"`
	Draining bool `json:"draining" cbor:"15,keyasint" doc:"whether the node is draining: it accepts no new runs, and existing runs are stopped at drain_deadline"`
	// DrainDeadline is when a draining node's remaining runs are stopped. DrainDeadlinePassed is set afterward.
	DrainDeadline       time.Time `json:"drain_deadline,omitzero" cbor:"16,keyasint,omitzero"`
	DrainDeadlinePassed bool      `json:"drain_deadline_passed,omitempty" cbor:"17,keyasint,omitempty"`
	DrainsVolumes       bool      `json:"drains_volumes,omitempty" cbor:"650,keyasint,omitempty" doc:"whether the drain also moves all volumes to other nodes"`
	// IsDrainedForRepair is set if a GPU repair drained the node in order to reboot it. Such a drain may have no
	// deadline, and the repair ends it automatically.
	IsDrainedForRepair bool `json:"-" cbor:"460,keyasint,omitempty"`

	// FencedAt is when an operator confirmed that nothing is still running on the node. A reboot or an uncordon
	// clears it.
	FencedAt time.Time `json:"fenced_at,omitzero" cbor:"18,keyasint,omitzero" doc:"when an operator confirmed that nothing is still running on the node"`
	IsLost   bool      `json:"lost,omitempty" cbor:"710,keyasint,omitempty" doc:"whether the node was fenced and marked as lost, so its instances resume from backups"`

	// These fields aren't stored. The API fills them in when it builds a response.
	Runs            []NodeRun    `json:"runs,omitempty" cbor:"-" doc:"runs whose containers or GPUs haven't been released yet"`
	RunsMessage     string       `json:"runs_message,omitempty" cbor:"-" doc:"what happens to the runs on a drained, unreachable or fenced node"`
	BackupsLeft     int          `json:"backups_left,omitempty" cbor:"-" doc:"number of backups still needed before the node can be removed safely (capped at 1000)"`
	Stuck           []string     `json:"stuck,omitempty" cbor:"-" doc:"data that the drain can't back up and that would be lost if the node were removed, with reasons (max 20 entries)"`
	Volumes         []NodeVolume `json:"volumes,omitempty" cbor:"-" doc:"volumes that still have data on a drained node; visible only to cluster admins"`
	Free            FreeCapacity `json:"free" cbor:"-" doc:"capacity available to new runs"`
	FreeWithoutGPUs FreeCapacity `json:"free_without_gpus" cbor:"-" doc:"capacity available to new runs without GPUs"`
	OneGPU          *Resources   `json:"one_gpu,omitempty" cbor:"-" doc:"default resources for a one-GPU run; omitted if no CPUs or memory are set aside for GPUs"`

	Orphans     []Orphan      `json:"orphans,omitempty" cbor:"19,keyasint,omitempty" doc:"quarantined containers"`
	Stamp       BootTimestamp `json:"-" cbor:"20,keyasint"`           // time of the latest applied report
	PastBoots   []string      `json:"-" cbor:"21,keyasint,omitempty"` // most recent boot IDs before the current one
	CreatedAt   time.Time     `json:"created_at" cbor:"22,keyasint"`
	UpdatedAt   time.Time     `json:"updated_at" cbor:"23,keyasint"`
	ModifyIndex uint64        `json:"modify_index" cbor:"24,keyasint"`

	// Shares lists the node's shared directories. Responses omit it, because some are restricted to certain workspaces.
	Shares []Share `json:"-" cbor:"30,keyasint,omitempty"`
	// RDMAWorkspaces is the node's [rdma] workspaces setting. Responses omit it, because it names other tenants.
	RDMAWorkspaces []string `json:"-" cbor:"380,keyasint,omitempty"`
	// JoinedFrom is the source address of the join request, as the server saw it. Address, in contrast, is reported by
	// the node itself.
	JoinedFrom string `json:"joined_from,omitempty" cbor:"40,keyasint,omitempty" doc:"IP address the node joined from; omitted for the first server or if unknown"`

	// RunFailures records the latest runs that failed soon after starting. CordonReason says why the cluster cordoned
	// the node automatically. It's empty if an operator cordoned the node, or if it isn't cordoned.
	RunFailures  gpu.RunFailures `json:"-" cbor:"31,keyasint,omitempty"`
	CordonReason string          `json:"cordon_reason,omitempty" cbor:"32,keyasint,omitempty" text:"problem" doc:"why the node was cordoned automatically"`
	// Suspensions counts the automatic cordons since a run last worked on the node.
	Suspensions int `json:"-" cbor:"400,keyasint,omitempty"`
	// FailedPaths lists the nodes that this node couldn't reach when they shared a multi-node job (a gang).
	FailedPaths []FailedPath `json:"-" cbor:"330,keyasint,omitempty"`

	// Offers tracks which of a worker's reported hardware a cluster admin has accepted for use. It's nil for a server.
	// In responses, Waiting lists the hardware that hasn't been accepted yet.
	Offers  *Offers          `json:"-" cbor:"50,keyasint,omitempty"`
	Waiting *WaitingHardware `json:"waiting_hardware,omitempty" cbor:"-" doc:"new or changed hardware, which isn't used until a cluster admin accepts it"`

	// Only cluster admins can change Labels and NoRuns. They're never part of a node's reports.
	Labels map[string]string `json:"labels,omitempty" cbor:"530,keyasint,omitempty" doc:"labels for node selection; the pool label sets the node's pool"`
	NoRuns bool              `json:"no_runs,omitempty" cbor:"531,keyasint,omitempty" doc:"whether the node is excluded from scheduling and from free capacity"`
}

// The values of Node.Role.
const (
	NodeServer = "server" // stores the Raft log; is a voter or will become one
	NodeWorker = "worker" // stores no log and connects to the servers
)

// NodeRun is a run whose container or devices the node hasn't released yet.
type NodeRun struct {
	Run       string `json:"run"`
	Instance  string `json:"instance"`
	Name      string `json:"instance_name"`
	Workspace string `json:"workspace"`
	Phase     Phase  `json:"phase"`
	// EndsAt is when the run will end on its own, or zero if that isn't known. On an unreachable node, it's when the
	// node will stop the run even without hearing from the cluster.
	EndsAt time.Time `json:"ends_at,omitzero"`
	User   string    `json:"user,omitempty"`
	Kind   RunKind   `json:"kind,omitempty"`
	// HasDisk and AfterStop tell operators what draining the node would do to the run.
	HasDisk   *bool     `json:"has_volume,omitempty" doc:"whether the run's files are kept when it stops"`
	AfterStop AfterStop `json:"after_stop,omitempty" doc:"what happens if a drain stops the run: it restarts on another node, waits for this node, or stays stopped"`
}

// UpdateNodeRequest changes a node's settings. Omitted fields are left unchanged.
type UpdateNodeRequest struct {
	SetLabels    map[string]string `json:"set_labels,omitempty" doc:"labels to add or update; other labels are unchanged"`
	RemoveLabels []string          `json:"remove_labels,omitempty" maxItems:"32" doc:"label keys to remove"`
	NoRuns       *bool             `json:"no_runs,omitempty" doc:"exclude the node from scheduling and from free capacity"`
}

// SetNodeRoleRequest makes a worker a server, or a server a worker.
type SetNodeRoleRequest struct {
	Role string `json:"role" enum:"server,worker" doc:"new role; specify the current role to cancel a pending change"`
}

// Orphan is a quarantined container: it doesn't belong to any of the cluster's runs, so it's left alone. Either its run
// is unknown, or it comes from another cluster, or it predates a restore of this cluster.
type Orphan struct {
	Container string    `json:"container" cbor:"1,keyasint"`
	Cluster   string    `json:"cluster" cbor:"2,keyasint"`
	Epoch     gpu.Epoch `json:"epoch,omitzero" cbor:"3,keyasint" api:"-"`
	Devices   []string  `json:"devices,omitempty" cbor:"4,keyasint,omitempty" max:"gpus" doc:"UUIDs of the GPUs the container is using"`
	Reason    string    `json:"reason" cbor:"5,keyasint" max:"message" doc:"why the container doesn't belong to any run"`
	Milli     int       `json:"gpu_fraction,omitempty" cbor:"6,keyasint,omitempty" doc:"GPU fraction per device, in thousandths"`
	Instance  string    `json:"instance,omitempty" cbor:"7,keyasint,omitempty" doc:"instance named in the container's label; may be unknown to the cluster"`
	Volume    string    `json:"volume,omitempty" cbor:"8,keyasint,omitempty"`
	// Started is when the process started, on the node's boot clock. It's zero if the container isn't running.
	Started BootTimestamp `json:"started,omitzero" cbor:"9,keyasint,omitzero" api:"-"`
	Reaping bool          `json:"reaping,omitempty" cbor:"-" doc:"whether an operator has asked to kill the container"`
}

// FreeCapacity is the part of a node's capacity that isn't used by any run or volume.
type FreeCapacity struct {
	CPUMilli   int64 `json:"cpu_milli"`
	MemoryMiB  int64 `json:"memory_mib"`
	StorageMiB int64 `json:"storage_mib"`
}

// ValidateNodeLabels checks a node's labels. field names them in errors.
func ValidateNodeLabels(field string, labels map[string]string) error {
	if err := label.Validate(labels); err != nil {
		return InvalidField(field, "%v", err)
	}
	return nil
}

var nodeNamePattern = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9._-]*$`)

// ValidateNodeName checks a node's name. Operators pick nodes by name, so it only allows characters
// that can't make two different names look the same.
func ValidateNodeName(field, name string) error {
	if len(name) > MaxName || !nodeNamePattern.MatchString(name) {
		return InvalidField(field, "invalid node name %.80q", name).
			Advise("Use up to %d letters, digits, hyphens, dots and underscores, starting with a letter or digit",
				MaxName)
	}
	return nil
}
