package billing

import (
	"berth/model"
)

// Claim describes who asks for money for an external run, a program outside of the cluster. The program reports its own
// costs, and berth can't verify them. Therefore a claim leaves at least half of what is left of a shared budget to
// others, unless the caller is an owner or admin who controls this budget.
type Claim struct {
	Workspace, User string // of the run
	HalfOfWorkspace bool   // the caller is neither owner nor admin of the workspace
	HalfOfCluster   bool   // the caller isn't a cluster admin
}

// SetClaim applies the limits of a claim to all later budget checks of this log entry.
func (b *Books) SetClaim(c Claim) { b.claim = c }

// isHalved reports whether the claim of this entry gets only half of what is left of the budget.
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

// claimed returns the money that external runs have already spent or reserved of a budget. For the cluster's budget and
// for a spending limit (the budget that is never reset), the external runs of all users count. For other budgets, only
// the runs of the claim's user count.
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

// MaxCost returns the highest cost that the claim may report for an open step: at least the reserved money.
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

// explainHalf returns the advice that a denial gets if the claim may use only half of the rest of the budget.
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
