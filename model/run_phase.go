package model

import "slices"

// Phase is a stage in a run's lifecycle. A run only ever moves forward through the phases.
type Phase string

// The phases, in order. The cluster sets pending, assigned and lost, as well as the final phase of a run that has no
// container. The node's agent reports all the others.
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

// phaseOrder gives each phase's position in the lifecycle. All terminal phases share the last position.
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

// IsTerminal reports whether a run in this phase has finished.
func (p Phase) IsTerminal() bool { return phaseOrder[p] == phaseOrder[PhaseLost] }

// IsActive reports whether a run in this phase is on a node and counts toward concurrency limits. That's true of every
// phase from assigned through stopping.
func (p Phase) IsActive() bool { return PhasePending.CanBecome(p) && !p.IsTerminal() }

// CanBecome reports whether a run can move from phase p to next. It can only move to a later phase, and never leaves
// a terminal one.
func (p Phase) CanBecome(next Phase) bool {
	return phaseOrder[next] > phaseOrder[p]
}

// IsReportedByAgent reports whether a node's agent is allowed to set the phase.
func (p Phase) IsReportedByAgent() bool {
	return slices.Contains([]Phase{
		PhasePulling, PhaseStarting, PhaseRunning, PhaseStopping, PhaseSucceeded, PhaseFailed, PhaseStopped,
	}, p)
}
