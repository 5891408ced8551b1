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

// StatusWarning is a sentence for the operator, with the object that needs attention. Each berthd also keeps the
// warnings about its own host, without an object, because they must be visible while the cluster has no leader.
type StatusWarning struct {
	Severity Severity `json:"severity"`
	Code     string   `json:"code" doc:"problem type, e.g. node_unreachable; future versions may add codes"`
	Reason   string   `json:"reason,omitempty" doc:"distinguishes problems with the same code, e.g. the name of a berth admin doctor check"`
	Nodes    []string `json:"nodes,omitempty" doc:"names of the affected nodes; the other fields describe the first one"`
	Kind     string   `json:"kind" enum:"cluster,node,device,workspace,share,price,reservation" doc:"type of the affected object"`
	ID       string   `json:"id,omitempty" doc:"object ID; the UUID for a GPU, or the GPU type for a price"`
	Name     string   `json:"name,omitempty"`
	message.Text
	More string `json:"more,omitempty" doc:"command that fixes the problem or shows details; uppercase words are placeholders"`
}

// Codes of warnings that several packages use.
const (
	WarningNoServer        = "no_server"        // a worker reaches no server
	WarningHardwareWaiting = "hardware_waiting" // a worker has hardware that no cluster admin has accepted yet
	WarningGangNetwork     = "gang_network"     // see NodeFacts.GangNetworkProblem
	WarningHostCheck       = "node_check"       // of berth admin doctor; the reason is the name of the check
	WarningSnapshotsOff    = "snapshots_off"
	WarningSnapshotsUnsafe = "snapshots_unsafe" // the snapshots would be lost together with the data directory
)

// IsNearlyFull reports whether 80 % of a bound on stored data are used. From then on, berth status has a warning.
func IsNearlyFull(used, bound int64) bool { return bound > 0 && used >= bound-bound/5 }
