package model

// Severity says how urgent a StatusWarning is.
type Severity string

// The severities, most urgent first.
const (
	SeverityError   Severity = "error"   // something doesn't work
	SeverityWarning Severity = "warning" // something may stop working, or works differently than expected
	SeverityInfo    Severity = "info"
)

// StatusWarning is a sentence for the operator, with the object that needs attention.
type StatusWarning struct {
	Severity Severity `json:"severity"`
	Code     string   `json:"code" doc:"kind of the problem, such as node_unreachable; later versions add codes"`
	Reason   string   `json:"reason,omitempty" doc:"distinguishes problems with the same code, such as the name of a check of berth doctor"`
	Nodes    []string `json:"nodes,omitempty" doc:"names of the nodes that have the problem; with several nodes, the other fields describe the first"`
	Kind     string   `json:"kind" enum:"cluster,node,device,workspace,share,price,reservation" doc:"kind of the object"`
	ID       string   `json:"id,omitempty" doc:"id of the object; of a GPU the UUID, of a price the GPU type"`
	Name     string   `json:"name,omitempty"`
	Message  string   `json:"message"`
	Command  string   `json:"command,omitempty" doc:"the command line that solves the problem or shows more; words in capitals are to be replaced"`
}

// Codes of warnings that several packages use.
const (
	WarningNoServer        = "no_server"        // a worker reaches no server
	WarningHardwareWaiting = "hardware_waiting" // see Node.Waiting
	WarningGangNetwork     = "gang_network"     // see NodeFacts.GangNetworkProblem
	WarningHostCheck       = "host_check"       // of berth doctor; the reason is the name of the check
	WarningSnapshotsOff    = "snapshots_off"
	WarningSnapshotsUnsafe = "snapshots_unsafe" // the snapshots would be lost together with the data directory
)

// HostWarning is a problem that only the berthd of one host knows. The replicated state doesn't have such problems,
// because they must be visible while the cluster has no leader.
type HostWarning struct {
	Severity Severity `json:"severity"`
	Code     string   `json:"code"`
	Reason   string   `json:"reason,omitempty"`
	Message  string   `json:"message"` // with what to do, and without the name of the host
}
