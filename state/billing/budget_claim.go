package billing

import (
	"berth/model"
)

// Claim describes who is requesting money for an external run, which is work that runs outside the cluster. Such runs
// report their own costs, and berth can't verify them. So a claim must leave at least half of a shared budget's
// remainder for others, unless the caller is an owner or admin who controls that budget.
type Claim struct {
	Workspace, User string // who pays for the run
	HalfOfWorkspace bool   // set if the caller is neither an owner nor an admin of the workspace
	HalfOfCluster   bool   // set if the caller isn't a cluster admin
}

// SetClaim applies c's limits to all later budget checks in this log entry.
func (b *Books) SetClaim(c Claim) { b.claim = c }

// isHalved reports whether this entry's claim gets only half of what's left of the budget.
func (l *budget) isHalved(b *Books) bool {
	switch l.level {
	case UserLevel:
		return false
	case ClusterLevel:
		return b.claim.HalfOfCluster
	default:
		return b.claim.HalfOfWorkspace
	}
}

// claimed returns how much of the budget external runs have already spent or reserved. The cluster's budgets and the
// spending limit, which never resets, count everyone's external runs. Other budgets count only the claiming user's.
func (l *budget) claimed(b *Books, day model.Day) int64 {
	switch {
	case l.period == forever:
		return b.openAccount(l.workspace).GenerationExternal
	case l.level == ClusterLevel:
		return b.sumTotals(totalsKey{level: ClusterLevel, day: day}, l.period).External
	}
	return b.sumTotals(totalsKey{UserLevel, b.claim.Workspace, b.claim.User, day}, l.period).External
}

// leftForStep returns the highest estimated cost of a new Step (a paid call of an external run). The real cost may be
// above the estimate, and must still fit into the half that the claim may use. As a margin for that, a claim that is
// limited to half starts no step when less than 5 % of the budget is left for it.
func (l *budget) leftForStep(b *Books, day model.Day) int64 {
	left := l.left(b, day)
	if l.isHalved(b) && left < l.limit/20 {
		return 0
	}
	return left
}

// MaxCost returns the highest cost that the claim can report for an open step. It's at least what the step reserved.
func (b *Books) MaxCost(s *Step) int64 {
	most := model.MaxStepCost
	scope := b.budgetScope(b.claim.Workspace, b.claim.User)
	for i := range scope.budgets {
		if l := &scope.budgets[i]; l.isHalved(b) {
			most = min(most, s.Reserved+max(0, l.left(b, s.Day)))
		}
	}
	return most
}

// explainHalf returns a note for a denial if the claim is limited to half of the budget's remainder, or else "".
func (l *budget) explainHalf(b *Books) string {
	if !l.isHalved(b) {
		return ""
	}

	whose := "External runs"
	if l.level == WorkspaceLevel && l.period != forever {
		whose = "External runs by " + b.claim.User
	}
	return whose + " can use at most half of the available budget"
}
