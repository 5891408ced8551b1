package model

import "time"

// A gang is a group of jobs, its ranks, that start together. The assignment of each rank tells its node where the
// other ranks are, and what to wait for before the process may start.

// AssignedGang describes the gang of an assigned run. The value is fixed by the placement of the gang.
type AssignedGang struct {
	Rank  int            `json:"rank"`  // of the assigned run
	Ranks []AssignedRank `json:"ranks"` // by rank, including the assigned run
	// HasLauncher reports that only rank 0 runs the command. The other ranks serve SSH.
	HasLauncher bool     `json:"launcher,omitempty"`
	RDMA        RDMALink `json:"rdma,omitempty"` // as in Run
	// WorkspaceNames are the names (id, slug) by which a node's configuration can allow RDMA for the run's workspace.
	// They are set only with RDMA. Unlike the other fields, the names can change.
	WorkspaceNames []string `json:"workspace_names,omitempty"`
}

// AssignedRank says where a rank of a gang runs.
type AssignedRank struct {
	Name    string `json:"name"`    // name of the instance
	Node    string `json:"node"`    // name of the node
	Address string `json:"address"` // NodeFacts.GangAddress of the node; may be empty if the whole gang is on one node
	VNI     uint32 `json:"vni"`     // VXLAN network identifier of the rank's run
	// MTU is the MTU of the node's interface with that address, or 0 if it's unknown.
	MTU int `json:"mtu,omitempty"`
}

// GangWait says what the ranks of a gang wait for before their processes start. The empty value means that the
// processes may start.
type GangWait string

// The waits in order. The cluster ends a wait when all ranks have reported its reason.
const (
	GangAwaitsVolumes    GangWait = "volumes"    // as GangAwaitsContainers, while a volume is on its way; nobody pays for this time
	GangAwaitsContainers GangWait = "containers" // each node creates its rank's container, and reports ReasonWaitingForGang
	GangAwaitsPings      GangWait = "pings"      // each rank pings the others, and reports ReasonGangConnected
)

// Reasons of the ranks of a gang before their start.
const (
	ReasonWaitingForGang  = "waiting_for_gang"
	ReasonGangConnected   = "gang_connected"
	ReasonGangUnreachable = "gang_unreachable"
	ReasonGangNotReady    = "gang_not_ready" // of a rank that has kept its gang waiting for GangStartTimeout
)

// GangStartTimeout is how long the first ready rank of a gang waits for the last.
const GangStartTimeout = time.Hour

// GangSecretKey is the key in Assignment.Secrets of the secret that the ranks of a gang share. The blank prevents a
// collision with the name of a secret variable.
const GangSecretKey = "gang ssh" // #nosec G101 -- a name
