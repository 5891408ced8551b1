package model

import "time"

// A gang is a group of jobs, called ranks, that start together. Each rank's assignment tells its node where the other
// ranks are, and what to wait for before starting the process.

// AssignedGang describes the gang that an assigned run belongs to. It's fixed when the gang is placed.
type AssignedGang struct {
	Rank  int            `json:"rank"`  // the assigned run's own rank
	Ranks []AssignedRank `json:"ranks"` // indexed by rank, including the assigned run
	// HasLauncher is set if only rank 0 runs the command. The other ranks serve SSH.
	HasLauncher bool     `json:"launcher,omitempty"`
	RDMA        RDMALink `json:"rdma,omitempty"` // copied from Run.RDMA
	// WorkspaceNames holds the workspace's ID and slug, which a node's configuration can use to allow RDMA for it. It's
	// only set along with RDMA. Unlike the other fields, it can change after placement.
	WorkspaceNames []string `json:"workspace_names,omitempty"`
}

// AssignedRank says where a rank of a gang runs.
type AssignedRank struct {
	Name string `json:"name"` // instance name
	Node string `json:"node"` // node name
	// Address is the node's NodeFacts.GangAddress. It may be empty if the whole gang is on one node.
	Address string `json:"address"`
	// VNI is the VXLAN network identifier of the rank's run.
	VNI uint32 `json:"vni"`
	// MTU is the MTU of the node's interface with that address, or 0 if it's unknown.
	MTU int `json:"mtu,omitempty"`
}

// GangWait says what a gang's ranks are waiting for before their processes start. If it's empty, they can start.
type GangWait string

// A gang goes through these stages in order. The cluster advances it once every rank has reported the stage's reason.
const (
	// GangAwaitsVolumes is like GangAwaitsContainers, but a volume is still in transit. This time isn't charged.
	GangAwaitsVolumes GangWait = "volumes"
	// GangAwaitsContainers has each node create its rank's container and report ReasonWaitingForGang.
	GangAwaitsContainers GangWait = "containers"
	// GangAwaitsPings has each rank ping the others and report ReasonGangConnected.
	GangAwaitsPings GangWait = "pings"
)

// Reasons for ranks that haven't started yet.
const (
	ReasonWaitingForGang  = "waiting_for_gang"
	ReasonGangConnected   = "gang_connected"
	ReasonGangUnreachable = "gang_unreachable"
	ReasonGangNotReady    = "gang_not_ready" // the rank kept its gang waiting for GangStartTimeout
)

// GangStartTimeout is how long the first rank to be ready waits for the last.
const GangStartTimeout = time.Hour

// GangSecretKey is the key in Assignment.Secrets for the secret that a gang's ranks share. The space keeps it from
// colliding with the name of a secret variable.
const GangSecretKey = "gang ssh" // #nosec G101 -- a name
