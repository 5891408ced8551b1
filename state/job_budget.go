package state

import (
	"fmt"

	"berth/internal/words"
	"berth/model"
)

// A job can have its own budget, which caps the total cost of all its runs. Unlike a daily or monthly budget, it never
// refills, so a job that has used it up ends instead of waiting in the queue.

// isOutOfBudget reports whether a pending run is permanently blocked by its job's budget.
func (t runRules) isOutOfBudget(run *model.Run) bool {
	// Check the budget again, because money may have been released since the reason was set.
	return run.Phase == model.PhasePending && run.Reason == string(model.CodeJobBudget) && t.exceedsBudget(run)
}

// exceedsBudget reports whether the job's budget will never be able to pay for the run. That's the case if the budget
// is too small right now, and none of it is reserved for the job's other runs, which might leave some of it unspent.
func (t runRules) exceedsBudget(run *model.Run) bool {
	// Price the run. In a gang, Size ranks start together, so the budget must cover the other ranks too.
	req := newAdmissionRequest(t, run, t.findAffordablePlace(run), t.at)
	otherRanks := max(0, run.Size-1)
	req.quote.OtherRanksRate = req.quote.Rate * int64(otherRanks)

	denial := t.books().CheckBudgets(run.Workspace, run.User, req.quote, req.minGrantMS)
	if denial == nil || denial.Code != model.CodeJobBudget {
		return false
	}
	return t.books().JobAccount(run.JobID()).Reserved == 0
}

// describeExhaustedBudget returns the stop message for a job that has used up its budget.
func (t instanceRules) describeExhaustedBudget(job *model.Instance) string {
	return fmt.Sprintf("budget exhausted (%s spent). To continue: berth start %s --budget AMOUNT",
		words.Money(t.books().JobAccount(job.ID).Spent), job.Name)
}

// checkBudgetLeft refuses to restart a finished job if its budget would stop it again immediately.
func (t instanceRules) checkBudgetLeft(job *model.Instance) error {
	if job.Budget == nil || !job.IsEndedJob() {
		return nil
	}

	// Build the run that a start would create, only to price it.
	run := t.runs.next(job, "")
	if job.JobArray != nil {
		run.Array = job.ID
	}
	if !t.runs.exceedsBudget(run) {
		return nil
	}

	return model.Errorf(model.CodeJobBudget, "can't start %s: not enough budget left (%s of %s spent)", job.Name,
		words.Money(t.books().JobAccount(job.ID).Spent), words.ExactMoney(*job.Budget)).
		Advise("To raise the budget and continue: `berth start %s --budget AMOUNT`", job.Name)
}

// checkBudgetChange rejects a budget below what the job has already spent and reserved.
func (t instanceRules) checkBudgetChange(job *model.Instance) error {
	if job.Budget == nil {
		return nil
	}

	account := t.books().JobAccount(job.ID)
	if *job.Budget < account.Spent+account.Reserved {
		return model.InvalidField("budget_micro_usd",
			"must cover the %s already spent and the %s reserved for active runs (got %s)",
			words.ExactMoney(account.Spent), words.ExactMoney(account.Reserved), words.ExactMoney(*job.Budget)).
			Advise("To stop the job: `berth stop %s`", job.Name)
	}
	return nil
}
