package billing

import (
	"fmt"

	"berth/gpu"
	"berth/model"
	"berth/words"
)

// A job whose length is known starts only when all budgets can commit the money for this length. If waiting can't bring
// that about, the job starts unfunded, and each user has one such job at a time. DESIGN.md has the reasons.

const (
	maxCommitmentMS = 31 * msPerDay
	// guessedMemberMS is the length of the members of an array with a budget, as long as nothing else is known.
	guessedMemberMS = msPerHour
)

// planCommitment returns the commitment with which a pending run starts, or why the run waits. rate is that of the whole
// gang. run may be nil.
func (b *Books) planCommitment(run *model.Run, rate int64) (Commitment, *model.Error) {
	if run == nil || run.Kind != model.KindJob || rate == 0 || run.Epoch != (gpu.Epoch{}) { // a run with an epoch adopts a container
		return Commitment{}, nil
	}
	budgets, lengths := b.budgetsOf(run.Workspace, run.User, run.Array), b.lengthsOf(run)
	if len(budgets) == 0 || len(lengths) == 0 {
		return Commitment{}, nil
	}
	if placed := b.findPlacedMember(run.Group); placed != nil { // the first member has decided for the gang
		return Commitment{EndMS: placed.Commitment.EndMS, IsUnfunded: placed.Commitment.IsUnfunded}, nil
	}
	w, job := b.state.Workspace(run.Workspace), span{rate: rate, startedAtMS: b.at.UnixMilli()}
	var short *budget
	for _, length := range lengths {
		var canWait bool
		job.to = min(length, maxCommitmentMS)
		if short, canWait = b.findShortBudget(budgets, job); short == nil {
			return Commitment{EndMS: job.to}, nil
		} else if canWait {
			return Commitment{}, short.jobDenial(b, w, job, "")
		}
	}
	ofUser := budget{budgetKind: &budgetKind{kind: UserDaily}, workspace: w.ID, user: run.User}
	switch {
	case short.array != nil && short.array.JobArray.MemberMS > 0: // the denial ends the array, and its owner keeps the money
		return Commitment{}, short.jobDenial(b, w, job, "")
	case ofUser.openSum(b, 0).Unfunded > 0:
		return Commitment{}, short.jobDenial(b, w, job, "; jobs that a budget can never pay in whole run one at a time")
	}
	return Commitment{IsUnfunded: true}, nil
}

// lengthsOf returns the times in ms that a job may need, the safest first; none: the length is unknown.
func (b *Books) lengthsOf(run *model.Run) (lengths []int64) {
	if run.Spec.MaxDuration > 0 {
		lengths = append(lengths, run.Spec.MaxDuration*1000)
	}
	switch array := b.state.Instance(run.Array); {
	case array == nil:
	case array.JobArray.MemberMS > 0: // SIGTERM comes before the end of the paid time, and a renewal needs the shortest grant
		measured := array.JobArray.MemberMS + run.Spec.StopGrace*1000 + model.MinLeaseDuration.Milliseconds()
		if lengths == nil || measured < lengths[0] {
			lengths = append(lengths, measured)
		}
	case lengths == nil && array.Budget != nil:
		lengths = append(lengths, guessedMemberMS)
	}
	return lengths
}

// findPlacedMember returns the meter of a member of a gang that has a place and a price; nil: there is none.
func (b *Books) findPlacedMember(gang string) *Meter {
	if gang == "" {
		return nil
	}
	for _, run := range b.state.Gang(gang) {
		if run == nil { // the entry is creating this member
			continue
		}
		if m := Meters.Get(b.state, run.ID); m != nil && m.Rate > 0 {
			return m
		}
	}
	return nil
}

// findShortBudget returns a budget that can't commit the money for a job now; nil: all can. canWait is false if this
// budget will never be able to.
func (b *Books) findShortBudget(budgets []budget, job span) (short *budget, canWait bool) {
	for i := range budgets {
		switch l := &budgets[i]; {
		case l.canCommit(b, job):
		case !l.mayCommitLater(b, job):
			return l, false
		case short == nil:
			short = l
		}
	}
	return short, true
}

// canCommit reports whether a budget pays for a job, and meanwhile for the open-ended runs, for up to a day: a new job
// must not end a notebook at once. The leases of these runs have about an hour of this time.
func (l *budget) canCommit(b *Books, job span) bool {
	all := job // the cost of the open-ended runs is spread over the length of the job
	all.rate += model.Cost(l.openSum(b, 0).OpenRate, min(job.to, msPerDay)-msPerHour) / max(1, job.to/1000) * 3600
	return l.affordableUntil(b, all) == job.to
}

// mayCommitLater reports whether a budget may pay for a job in its next period, or after the end of other jobs.
func (l *budget) mayCommitLater(b *Books, job span) bool {
	active := l.openSum(b, 0)
	switch {
	case l.period == daily:
		job.to = min(job.to, msPerDay)
	case l.period == forever && active.Funded == 0:
		return false
	}
	return model.Cost(job.rate, job.to)+model.Cost(active.OpenRate, min(job.to, msPerDay)+msPerHour) <= l.limit
}

func (l *budget) jobDenial(b *Books, w *model.Workspace, job span, rule string) *model.Error {
	others := ""
	if rate := l.openSum(b, 0).OpenRate; rate > 0 {
		others = ", while other runs go on at " + words.Money(rate) + " an hour"
	}
	return l.denialOf(b, w, "job to its end", fmt.Sprintf(", and the job needs %s for %s%s%s; a shorter --max-duration needs less",
		words.Money(model.Cost(job.rate, job.to)), words.Duration(millis(job.to)), others, rule))
}
