package model

import (
	"cmp"
	"fmt"
	"time"

	"berth/gpu"
	"berth/internal/words"
)

// Node is a host of the cluster.
type Node struct {
	ID   string `json:"id" cbor:"1,keyasint"`
	Name string `json:"name" cbor:"2,keyasint" doc:"host name"`
	Role string `json:"role" cbor:"3,keyasint" enum:"server,worker"`
	// NextRole is the role that a cluster admin has ordered, until the node has that role. RoleProblem says why the
	// latest order to become a server has failed.
	NextRole    string    `json:"next_role,omitempty" cbor:"500,keyasint,omitempty" enum:"server,worker" doc:"the role that the node is changing to"`
	RoleProblem string    `json:"role_problem,omitempty" cbor:"501,keyasint,omitempty" doc:"why the host couldn't become a server"`
	DemotedAt   time.Time `json:"demoted_at,omitzero" cbor:"502,keyasint,omitzero" doc:"when the node last stopped being a server; the host has seen the keys of the cluster"`
	// Address is the host:port at which other nodes connect. Empty means that the node only
	// opens connections itself.
	Address string `json:"address,omitempty" cbor:"4,keyasint,omitempty" doc:"host:port at which other nodes connect; absent: the node only opens connections"`
	// Key is the hash of the public key in the node's certificate. Empty means that the node
	// was never in a cluster with other hosts.
	Key       string      `json:"-" cbor:"5,keyasint,omitempty"`
	Facts     NodeFacts   `json:"facts" cbor:"6,keyasint"`
	Images    []NodeImage `json:"images" cbor:"7,keyasint"`
	Links     []gpu.Link  `json:"links,omitempty" cbor:"8,keyasint,omitempty"`
	Reachable bool        `json:"reachable" cbor:"9,keyasint" doc:"the node sends heartbeats"`
	Ready     bool        `json:"ready" cbor:"10,keyasint" doc:"the container runtime answers and the node accepts runs"`
	Reason    string      `json:"reason,omitempty" cbor:"11,keyasint,omitempty"`
	Message   string      `json:"message,omitempty" cbor:"12,keyasint,omitempty"`
	Since     time.Time   `json:"since" cbor:"13,keyasint" doc:"last change of ready or reachable"`
	Cordoned  bool        `json:"cordoned" cbor:"14,keyasint" doc:"no new run starts on the node"`
	Draining  bool        `json:"draining" cbor:"15,keyasint" doc:"no new run starts on the node, and its runs are stopped at drain_deadline"`
	// DrainDeadline is the time at which the remaining runs of a draining node are stopped.
	// DrainDeadlinePassed reports that those runs were stopped.
	DrainDeadline       time.Time `json:"drain_deadline,omitzero" cbor:"16,keyasint,omitzero"`
	DrainDeadlinePassed bool      `json:"drain_deadline_passed,omitempty" cbor:"17,keyasint,omitempty"`
	IsDrainedForRepair  bool      `json:"drained_for_repair,omitempty" cbor:"460,keyasint,omitempty" doc:"the repair of a GPU has drained the node for a reboot, and ends the drain; drain_deadline may be absent"`
	// FencedAt is the time at which an operator confirmed that no run is left on the host. A
	// reboot or an uncordon resets the field.
	FencedAt time.Time `json:"fenced_at,omitzero" cbor:"18,keyasint,omitzero" doc:"when an operator has confirmed that no run is left on the host"`
	// Runs are the live runs of the node. RunsMessage says what will happen to the runs of a
	// node that is drained, unreachable or fenced. Free is the CPU, memory and storage that new runs can get.
	// The API fills these fields in answers.
	Runs        []NodeRun     `json:"runs,omitempty" cbor:"-" doc:"runs whose containers or GPUs the node hasn't released yet"`
	RunsMessage string        `json:"runs_message,omitempty" cbor:"-" doc:"what happens to the runs of a node that is drained, unreachable or fenced"`
	Free        FreeCapacity  `json:"free" cbor:"-" doc:"what new runs can get"`
	Orphans     []Orphan      `json:"orphans,omitempty" cbor:"19,keyasint,omitempty" doc:"quarantined containers"`
	Stamp       BootTimestamp `json:"stamp" cbor:"20,keyasint" doc:"of the latest applied report"`
	PastBoots   []string      `json:"-" cbor:"21,keyasint,omitempty"` // latest boot ids before the current one
	CreatedAt   time.Time     `json:"created_at" cbor:"22,keyasint"`
	UpdatedAt   time.Time     `json:"updated_at" cbor:"23,keyasint"`
	ModifyIndex uint64        `json:"modify_index" cbor:"24,keyasint"`
	Shares      []Share       `json:"-" cbor:"30,keyasint,omitempty"` // shared directories; not in answers, because some are restricted to certain workspaces
	// RDMAWorkspaces is [rdma] workspaces of the node. Answers omit the list, because the list names other tenants.
	RDMAWorkspaces []string `json:"-" cbor:"380,keyasint,omitempty"`
	// JoinedFrom is the source address of the join request, as the server saw it. Address comes from the host itself.
	JoinedFrom string `json:"joined_from,omitempty" cbor:"40,keyasint,omitempty" doc:"IP address of the connection with which the host joined; absent: the first server, or unknown"`
	// RunFailures has the latest runs that failed soon after their start. CordonReason says why the cluster itself has
	// cordoned the node; empty: an operator has cordoned the node, or the node isn't cordoned.
	RunFailures  gpu.RunFailures `json:"-" cbor:"31,keyasint,omitempty"`
	CordonReason string          `json:"cordon_reason,omitempty" cbor:"32,keyasint,omitempty" doc:"why the cluster has cordoned the node by itself"`
	// Suspensions counts how often CordonReason was set since a run has worked on the node.
	Suspensions int `json:"-" cbor:"400,keyasint,omitempty"`
	// FailedPaths has the nodes with which this node couldn't exchange the packets of a gang.
	FailedPaths []FailedPath `json:"-" cbor:"330,keyasint,omitempty"`
	// Offers says which hardware of a worker is accepted; nil for a server. The API fills Waiting in answers.
	Offers  *Offers          `json:"-" cbor:"50,keyasint,omitempty"`
	Waiting *WaitingHardware `json:"waiting_hardware,omitempty" cbor:"-" doc:"new or changed hardware, which gets no runs until a cluster administrator accepts it; absent: none"`
	// Only cluster admins change Labels and NoRuns; no report of a node has them.
	Labels map[string]string `json:"labels,omitempty" cbor:"530,keyasint,omitempty" doc:"by which runs choose nodes; the label pool names the pool of the node"`
	NoRuns bool              `json:"no_runs,omitempty" cbor:"531,keyasint,omitempty" doc:"the node gets no runs, and its hardware doesn't count as free"`
}

// UpdateNodeRequest changes the settings of a node that are present.
type UpdateNodeRequest struct {
	SetLabels    map[string]string `json:"set_labels,omitempty" doc:"labels to add or to change; other labels stay"`
	RemoveLabels []string          `json:"remove_labels,omitempty" maxItems:"32" doc:"keys of labels to remove"`
	NoRuns       *bool             `json:"no_runs,omitempty" doc:"true: the node gets no runs, and its hardware doesn't count as free"`
}

// FailedPath keeps gangs off a pair of nodes. Both nodes have an entry, and the pair is avoided only while both entries
// are valid.
type FailedPath struct {
	Node    string    `cbor:"1,keyasint"` // id of the other node
	Address string    `cbor:"2,keyasint"` // of the other node; the entry isn't valid for another address
	Until   time.Time `cbor:"3,keyasint"`
}

// FailedPathDuration is how long gangs avoid a pair of nodes.
const FailedPathDuration = time.Hour

// AfterStop says what follows when a drain of the node stops a run.
type AfterStop string

// The consequences of a drain for a run.
const (
	AfterStopMoves AfterStop = "moves"         // another node starts the next run
	AfterStopWaits AfterStop = "waits"         // the disk is on the node, so the next run waits for the node
	AfterStopNone  AfterStop = "stays_stopped" // no run follows
)

// NodeRun is a run whose container or devices the node has not released yet.
type NodeRun struct {
	Run       string `json:"run"`
	Instance  string `json:"instance"`
	Name      string `json:"instance_name"`
	Workspace string `json:"workspace"`
	Phase     Phase  `json:"phase"`
	// EndsAt is the time at which the run ends by itself; zero: no such time is known. On an unreachable
	// node, EndsAt is the time at which the node stops the run even without contact to the cluster.
	EndsAt time.Time `json:"ends_at,omitzero"`
	User   string    `json:"user,omitempty"`
	Kind   RunKind   `json:"kind,omitempty"`
	// HasDisk and AfterStop tell operators what a drain of the node would do to the run.
	HasDisk   *bool     `json:"has_disk,omitempty" doc:"the files of the run are kept when the run is stopped"`
	AfterStop AfterStop `json:"after_stop,omitempty" doc:"what follows if a drain of the node stops the run: it starts again on another node, waits until this node accepts runs again, or stays stopped"`
}

// Time that runs get before a draining node stops them.
const (
	DefaultDrainTimeout = time.Hour
	MaxDrainTimeout     = 30 * 24 * time.Hour
)

// SetNodeRoleRequest makes a worker a server, or a server a worker.
type SetNodeRoleRequest struct {
	Role string `json:"role" enum:"server,worker" doc:"the present role cancels a change"`
}

// DrainNodeRequest drains a node.
type DrainNodeRequest struct {
	DeadlineSeconds *int64 `json:"deadline_seconds,omitempty" minimum:"0" maximum:"2592000" doc:"time until the remaining runs are stopped; default: one hour; 0: stop now"`
}

// DrainDeviceRequest drains a GPU, or changes the caller's drain of the GPU.
type DrainDeviceRequest struct {
	Reason          string    `json:"reason,omitempty" doc:"one line that all users can read; absent: an existing drain keeps its reason"`
	Source          string    `json:"source,omitempty" doc:"name of the program or the check, such as dcgm; a GPU has one drain for each user and source"`
	DeadlineSeconds *int64    `json:"deadline_seconds,omitempty" minimum:"0" maximum:"2592000" doc:"time until the remaining runs are stopped; default: one hour; 0: stop now. A repeated request with the same value keeps the first deadline"`
	DurationSeconds int64     `json:"duration_seconds,omitempty" minimum:"0" maximum:"31536000" doc:"time from now until the drain ends by itself; without this and until: never"`
	Until           time.Time `json:"until,omitzero" doc:"end of the drain, instead of duration_seconds"`
}

// MaxDrainDuration is the longest drain of a GPU that ends by itself.
const MaxDrainDuration = 365 * 24 * time.Hour

// maxDrainReason is the length in bytes of the longest reason for a drain.
const maxDrainReason = 200

// Validate checks a request at the time of its execution.
func (r *DrainDeviceRequest) Validate(now time.Time) error {
	switch {
	case r.Until.IsZero():
	case r.DurationSeconds != 0:
		return InvalidField("until", "can't be combined with duration_seconds")
	case !r.Until.After(now) || r.Until.After(now.Add(MaxDrainDuration)):
		return InvalidField("until", "%s isn't between now and %s", r.Until.Format(TimeLayout), now.Add(MaxDrainDuration).Format(TimeLayout))
	}
	return cmp.Or(validateName("reason", r.Reason, maxDrainReason), validateName("source", r.Source, MaxName),
		ValidateRange("deadline_seconds", *cmp.Or(r.DeadlineSeconds, new(int64)), 0, int64(MaxDrainTimeout.Seconds())),
		ValidateRange("duration_seconds", r.DurationSeconds, 0, int64(MaxDrainDuration.Seconds())))
}

// RepairDeviceRequest orders the repair of a GPU. For a repair in progress, the request adds permissions or shortens the wait.
type RepairDeviceRequest struct {
	Reboot          bool     `json:"reboot,omitempty" doc:"drain and reboot the host if a reset doesn't help"`
	StopServices    []string `json:"stop_services,omitempty" doc:"systemd services that may be stopped during the reset, such as dcgm.service, or all"`
	DeadlineSeconds *int64   `json:"deadline_seconds,omitempty" minimum:"0" maximum:"2592000" doc:"time until the runs in the way are stopped; default: never; 0: stop now"`
}

// Validate checks the names and the deadline.
func (r *RepairDeviceRequest) Validate() error {
	for _, name := range r.StopServices {
		if name != gpu.AllServices && !gpu.IsServiceName(name) {
			return InvalidField("stop_services", "%.60q is neither the name of a service, such as dcgm.service, nor all", name)
		}
	}
	return cmp.Or(validateCount("stop_services", len(r.StopServices), MaxReportChanges),
		ValidateRange("deadline_seconds", *cmp.Or(r.DeadlineSeconds, new(int64)), 0, int64(MaxDrainTimeout.Seconds())))
}

// EnableDeviceRequest ends the caller's drain of a GPU.
type EnableDeviceRequest struct {
	Source string `json:"source,omitempty" doc:"source that the request for the drain has named"`
	All    bool   `json:"all,omitempty" doc:"also end the drains of other users and sources; only for cluster admins"`
}

// Reasons that result from an operator's action or from lost contact to a node.
const (
	ReasonNodeDrained          = "node_drained"           // stop reason of a run
	ReasonGPUDrained           = "gpu_drained"            // stop reason of a run, and reason of its instance until the deadline
	ReasonNodeFenced           = "node_fenced"            // reason of a run in phase lost
	ReasonNodeUnreachable      = "node_unreachable"       // reason of an instance whose node doesn't answer
	ReasonWaitingForAcceptance = "waiting_for_acceptance" // reason of a run that needs hardware that isn't accepted yet
	ReasonDiskFull             = "disk_full"              // reason of a node whose containers are or will soon be frozen, and of its running instances
)

// NodeFacts describe a host, as reported by its agent. CPU, memory and storage are the capacity
// for runs, without the part that the configuration reserves for the host. In the row of a worker, capacity and
// settings are limited to the accepted Offers.
type NodeFacts struct {
	Name           string `json:"name" cbor:"1,keyasint" max:"name"`
	BootID         string `json:"boot_id" cbor:"2,keyasint"`
	Version        string `json:"version" cbor:"3,keyasint"`
	ClusterVersion uint64 `json:"cluster_version,omitempty" cbor:"480,keyasint,omitempty" doc:"newest cluster version that the node's berthd supports"`
	Kernel         string `json:"kernel" cbor:"4,keyasint"`
	Arch           string `json:"arch" cbor:"5,keyasint"`
	Runtime        string `json:"runtime" cbor:"6,keyasint" max:"message" doc:"name and version, such as containerd 2.4.3, runc 1.5.3"`
	CPUMilli       int64  `json:"cpu_milli" cbor:"7,keyasint" max:"capacity"`
	MemoryMiB      int64  `json:"memory_mib" cbor:"8,keyasint" max:"capacity"`
	StorageMiB     int64  `json:"storage_mib" cbor:"9,keyasint" max:"capacity"`
	CapacityNote   string `json:"capacity_note,omitempty" cbor:"10,keyasint,omitempty" max:"message" doc:"set if the configuration offers more than the host has"`
	GPUSource      string `json:"gpu_source" cbor:"11,keyasint"`
	GPUMessage     string `json:"gpu_message,omitempty" cbor:"12,keyasint,omitempty" max:"message"`
	DriverVersion  string `json:"driver_version,omitempty" cbor:"13,keyasint,omitempty"`
	CUDAVersion    string `json:"cuda_version,omitempty" cbor:"14,keyasint,omitempty"`
	PublishAddress string `json:"publish_address,omitempty" cbor:"15,keyasint,omitempty"`
	Sharing        string `json:"gpu_sharing,omitempty" cbor:"16,keyasint,omitempty" enum:"timeslice" doc:"how runs share a GPU; absent: sharing is off"`
	Weakness       string `json:"weakness,omitempty" cbor:"17,keyasint,omitempty" doc:"why the containers of the node are isolated less than possible; absent: nothing" max:"message"`
	DNSProblem     string `json:"dns_problem,omitempty" cbor:"30,keyasint,omitempty" doc:"why the containers of the node can't resolve names; absent: they can" max:"message"`
	LogProblem     string `json:"log_problem,omitempty" cbor:"600,keyasint,omitempty" doc:"the space for the logs of ended runs is nearly used up" max:"message"`
	DiskProblem    string `json:"disk_problem,omitempty" cbor:"220,keyasint,omitempty" doc:"the disk of the data directory is nearly full; absent: it has space" max:"message"`
	// OnFault is the fault policy for runs without their own policy.
	OnFault FaultPolicy `json:"gpu_on_fault,omitempty" cbor:"31,keyasint,omitempty" doc:"what a fault of a GPU means for runs without an own on_fault; absent: only jobs with retries leave a lost GPU"`
	// RefusesMemberImages is set if images.workspace_gib is 0.
	RefusesMemberImages bool `json:"refuses_member_images,omitempty" cbor:"33,keyasint,omitempty" doc:"whether the node can't store images that members have imported"`
	// MaxStorageMiB is the value of StorageMiB while no other files fill the disk.
	MaxStorageMiB int64     `json:"max_storage_mib,omitempty" cbor:"50,keyasint,omitempty" max:"capacity" doc:"storage for runs while no other files fill the disk"`
	RDMA          RDMAFacts `json:"rdma,omitzero" cbor:"380,keyasint,omitzero" doc:"absent: the node trusts no workspace with RDMA"`
	// GangAddress is [network] gang_address, or the address from which the node reaches the servers.
	GangAddress string `json:"gang_address,omitempty" cbor:"320,keyasint,omitempty" doc:"IP address at which the node exchanges the packets of gangs with other nodes"`

	GangInterface   NetworkInterface `json:"gang_interface,omitzero" cbor:"370,keyasint,omitzero" doc:"the interface with gang_address; absent: unknown"`
	FasterInterface NetworkInterface `json:"faster_interface,omitzero" cbor:"371,keyasint,omitzero" doc:"a working interface that is faster than gang_interface; absent: none"`
}

// GangNetworkProblem returns a warning if gangs don't use the fastest interface of the host, or "". The remedy follows
// a semicolon.
func (f *NodeFacts) GangNetworkProblem() string {
	if f.FasterInterface.Name == "" {
		return ""
	}
	return fmt.Sprintf("gangs use %s, but %s is faster; if the other hosts are in that network too, set gang_address = %q in [network] of berthd.toml on %s, and restart berthd",
		f.GangInterface, f.FasterInterface, f.FasterInterface.Address, f.Name)
}

// NetworkInterface is a network interface of a host with one of its addresses.
type NetworkInterface struct {
	Name      string `json:"name" cbor:"1,keyasint"`
	Address   string `json:"address" cbor:"2,keyasint"`
	SpeedMbit int64  `json:"speed_mbit,omitempty" cbor:"3,keyasint,omitempty" max:"capacity" doc:"Mbit/s of the network card; absent: unknown"`
	MTU       int    `json:"mtu" cbor:"4,keyasint" max:"capacity"`
}

// String returns a text such as "eth0 (10.0.0.5, 10 Gbit/s, MTU 1500)", or "" for the zero value.
func (i NetworkInterface) String() string {
	switch {
	case i.Name == "":
		return ""
	case i.SpeedMbit == 0:
		return fmt.Sprintf("%s (%s, MTU %d)", i.Name, i.Address, i.MTU)
	}
	return fmt.Sprintf("%s (%s, %s, MTU %d)", i.Name, i.Address, words.BitRate(i.SpeedMbit*1e6), i.MTU)
}

// RDMALink is a kind of network with remote direct memory access (RDMA).
type RDMALink string

// The kinds of RDMA networks.
const (
	RDMAInfiniBand RDMALink = "InfiniBand"
	RDMARoCE       RDMALink = "RoCE" // RDMA over Ethernet
)

// RDMAFacts describe the RDMA devices that a node gives to the gangs of trusted workspaces.
type RDMAFacts struct {
	Link    RDMALink `json:"link,omitempty" cbor:"1,keyasint,omitempty" doc:"absent: gangs get no devices"`
	Devices string   `json:"devices,omitempty" cbor:"2,keyasint,omitempty" max:"message" doc:"names, such as mlx5_0, mlx5_1"`
	Problem string   `json:"problem,omitempty" cbor:"3,keyasint,omitempty" max:"message" doc:"why gangs get no devices although the configuration names workspaces"`
}

// RDMAFor returns the kind of RDMA that the node gives to the gangs of a workspace; empty: none.
func (n *Node) RDMAFor(w *Workspace) RDMALink {
	if !w.IsNamedIn(n.RDMAWorkspaces) {
		return ""
	}
	return n.Facts.RDMA.Link
}

// NodeImage is a container image that is stored on a node.
type NodeImage struct {
	Reference string `json:"reference" cbor:"1,keyasint" max:"image"`
	Digest    string `json:"digest" cbor:"2,keyasint" max:"name"`
	Size      int64  `json:"size_bytes" cbor:"3,keyasint"`
	Pulled    bool   `json:"pulled,omitempty" cbor:"4,keyasint,omitempty" doc:"whether the image comes from a registry; absent: imported"`
}

// Orphan is a container that belongs to no run of the cluster and is left alone (quarantined):
// its run is unknown, or it is of another cluster or of an earlier incarnation of this cluster.
type Orphan struct {
	Container string        `json:"container" cbor:"1,keyasint"`
	Cluster   string        `json:"cluster" cbor:"2,keyasint"`
	Epoch     gpu.Epoch     `json:"epoch" cbor:"3,keyasint"`
	Devices   []string      `json:"devices,omitempty" cbor:"4,keyasint,omitempty" max:"gpus" doc:"UUIDs of the GPUs that the container uses"`
	Reason    string        `json:"reason" cbor:"5,keyasint" max:"message" doc:"why the container belongs to no run"`
	Milli     int           `json:"gpu_share,omitempty" cbor:"6,keyasint,omitempty" doc:"share of each device in thousandths"`
	Instance  string        `json:"instance,omitempty" cbor:"7,keyasint,omitempty" doc:"from the label of the container; may be unknown to the cluster"`
	Volume    string        `json:"volume,omitempty" cbor:"8,keyasint,omitempty"`
	Started   BootTimestamp `json:"started,omitzero" cbor:"9,keyasint,omitzero" doc:"start of the process on the clock of the node; absent: the container isn't running"`
	Reaping   bool          `json:"reaping,omitempty" cbor:"-" doc:"an operator has ordered to kill the container"`
}

// FreeCapacity is the part of a node's capacity that no run and no volume uses.
type FreeCapacity struct {
	CPUMilli   int64 `json:"cpu_milli"`
	MemoryMiB  int64 `json:"memory_mib"`
	StorageMiB int64 `json:"storage_mib"`
}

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

// VerifyPathRequest asks for a test of the path that the packets of gangs take between two nodes.
type VerifyPathRequest struct {
	With string `json:"with" doc:"name or id of the other node"`
}

// PathVerification has the result of a test of the path between two nodes.
type PathVerification struct {
	Directions []PathDirection `json:"directions" doc:"to the other node, and back"`
}

// PathDirection is the result of a test for the packets from one node to another.
type PathDirection struct {
	From            string           `json:"from" doc:"name of the sending node"`
	To              string           `json:"to" doc:"name of the receiving node"`
	FromInterface   NetworkInterface `json:"from_interface" doc:"by which the sending node reaches the receiving node, with its gang address"`
	ToInterface     NetworkInterface `json:"to_interface" doc:"by which the receiving node reaches the sending node, with its gang address"`
	Port            int              `json:"port" doc:"UDP port of gangs"`
	PacketBytes     int              `json:"packet_bytes" doc:"size of a full-size IP packet between members of a gang"`
	BitsPerSecond   int64            `json:"bits_per_second,omitempty" doc:"of four TCP connections together; absent: not measured"`
	RoundTripMicros int64            `json:"round_trip_microseconds,omitempty" doc:"median; absent: no answer"`
	Failure         string           `json:"failure,omitempty" doc:"why gangs can't use the path, and what to do; absent: the path works"`
}
