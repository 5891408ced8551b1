package model

import "berth/internal/message"

// Severity says how urgent a StatusWarning is.
type Severity string

// The severities, most urgent first.
const (
	SeverityError   Severity = "error"   // something doesn't work
	SeverityWarning Severity = "warning" // something may stop working, or works differently than expected
	SeverityInfo    Severity = "info"
)

// StatusWarning tells the operator about a problem and which object needs attention. Each berthd also keeps local
// warnings about its own node, so that they stay visible while the cluster has no leader. Those don't name an object.
type StatusWarning struct {
	Severity Severity `json:"severity"`
	Code     string   `json:"code" doc:"problem type, e.g. node_unreachable; future versions may add codes"`
	Reason   string   `json:"reason,omitempty" doc:"distinguishes problems with the same code, e.g. the name of a berth admin doctor check"`
	Nodes    []string `json:"nodes,omitempty" doc:"names of the affected nodes; the other fields describe the first one"`
	Kind     string   `json:"kind" enum:"cluster,node,device,workspace,share,price,reservation,service" doc:"type of the affected object"`
	ID       string   `json:"id,omitempty" doc:"object ID; the UUID for a GPU, or the GPU type for a price"`
	Name     string   `json:"name,omitempty"`
	message.Text
	More string `json:"more,omitempty" doc:"command that fixes the problem or shows details; uppercase words are placeholders"`
}

// Warning codes that are used by more than one package.
const (
	WarningNoServer        = "no_server"        // a worker can't reach any server
	WarningHardwareWaiting = "hardware_waiting" // a worker has hardware that no cluster admin has accepted yet
	WarningGangNetwork     = "gang_network"     // a node has reported a NodeFacts.GangNetworkProblem
	WarningNodeCheck       = "node_check"       // a berth admin doctor check failed; Reason names the check
	WarningSnapshotsOff    = "snapshots_off"
	WarningSnapshotsUnsafe = "snapshots_unsafe" // the snapshots would be lost together with the data directory
)

// IsNearlyFull reports whether at least 80% of a storage limit is used, which is when berth status starts warning.
func IsNearlyFull(used, limit int64) bool { return limit > 0 && used >= limit-limit/5 }
