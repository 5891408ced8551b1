package model

import "slices"

// Phase is the phase of a run. Phases only move forward.
type Phase string

// The phases in order. The cluster sets pending, assigned and lost, and the final phase of a
// run without a container. The agent of the node reports all other phases.
const (
	PhasePending   Phase = "pending"
	PhaseAssigned  Phase = "assigned"
	PhasePulling   Phase = "pulling"
	PhaseStarting  Phase = "starting"
	PhaseRunning   Phase = "running"
	PhaseStopping  Phase = "stopping"
	PhaseSucceeded Phase = "succeeded"
	PhaseFailed    Phase = "failed"
	PhaseStopped   Phase = "stopped"
	PhaseLost      Phase = "lost"
)

var phaseOrder = map[Phase]int{
	PhasePending:   1,
	PhaseAssigned:  2,
	PhasePulling:   3,
	PhaseStarting:  4,
	PhaseRunning:   5,
	PhaseStopping:  6,
	PhaseSucceeded: 7,
	PhaseFailed:    7,
	PhaseStopped:   7,
	PhaseLost:      7,
}

// IsTerminal reports whether the run has ended.
func (p Phase) IsTerminal() bool { return phaseOrder[p] == phaseOrder[PhaseLost] }

// IsActive reports whether the run is assigned to a node and counts for concurrency limits: all
// phases from assigned to stopping.
func (p Phase) IsActive() bool { return PhasePending.CanBecome(p) && !p.IsTerminal() }

// CanBecome reports whether a run may change from phase p to next. Only later phases are
// allowed, and none after a terminal phase.
func (p Phase) CanBecome(next Phase) bool {
	return phaseOrder[next] > phaseOrder[p]
}

// IsReportedByAgent reports whether the agent of a node may set the phase.
func (p Phase) IsReportedByAgent() bool {
	return slices.Contains([]Phase{PhasePulling, PhaseStarting, PhaseRunning, PhaseStopping,
		PhaseSucceeded, PhaseFailed, PhaseStopped}, p)
}
