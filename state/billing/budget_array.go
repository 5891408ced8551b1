package billing

import (
	"maps"
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// An array is one job with many tasks, and can have one budget for all of them. Each active task reserves money in
// advance for some run time (a grant), and ends when the budget pays for no further grant.

// ArrayAccount is the money of all tasks of an array, in micro-USD. An account exists without a budget as well, for a
// budget that is set later.
type ArrayAccount struct {
	Array    string `cbor:"1,keyasint"`
	Spent    int64  `cbor:"2,keyasint,omitempty"`
	Reserved int64  `cbor:"3,keyasint,omitempty"`
}

// ArrayAccounts has the accounts by array.
var ArrayAccounts = memdb.NewTable("array_accounts", func(a *ArrayAccount) []byte { return memdb.Key(a.Array) })

// ArrayAccount returns the account of an array.
func (b *Books) ArrayAccount(array string) ArrayAccount { return *b.openArrayAccount(array) }

func (b *Books) openArrayAccount(array string) *ArrayAccount {
	return openRow(b, b.arrays, array, ArrayAccounts, ArrayAccount{Array: array})
}

// CloseArrayAccount deletes the account of an array that is gone.
func (b *Books) CloseArrayAccount(array string) {
	*b.openArrayAccount(array) = ArrayAccount{Array: array}
	for old := range Unsettled.Scan(b.state, "id") {
		if m := *old; m.Array == array {
			m.Array = ""
			Unsettled.Put(b.out, &m)
		}
	}
}

func (b *Books) flushArrayAccounts() {
	for _, array := range slices.Sorted(maps.Keys(b.arrays)) {
		if a := b.arrays[array]; a.Spent == 0 && a.Reserved == 0 {
			ArrayAccounts.Delete(b.out, a)
		} else {
			ArrayAccounts.Put(b.out, a)
		}
	}
}

// budgetsOf returns the budgets of a run of a user. array is the id of the run's array; empty: none. The budget of the
// array is the last, so that this budget denies a run only if the other budgets would pay.
func (b *Books) budgetsOf(workspace, user, array string) []budget {
	budgets := b.budgetScope(workspace, user).budgets
	if array == "" {
		return budgets
	}
	inst := b.state.Instance(array)
	if inst == nil || inst.Budget == nil {
		return budgets
	}
	return append(slices.Clip(budgets), budget{budgetKind: arrayKind, limit: *inst.Budget, workspace: workspace, array: inst})
}

// minPortionMS is the shortest time to which limitToPortion cuts a grant. A task ends if no leader renews its grant, so the
// grant must outlast a restart of the servers.
const minPortionMS = int64(10 * time.Minute / time.Millisecond)

// limitToPortion returns the end of a grant, shortened to the task's portion of the array's unspent money. Otherwise the
// first tasks would reserve the whole budget, and GPUs would stay idle. lifetime is the present age of the run, and end
// is the age at which the grant would end, both in ms. For a run outside of an array with a budget, the result is end.
func (b *Books) limitToPortion(m *Meter, lifetime, end int64) int64 {
	if m.Array == "" || m.Rate == 0 {
		return end
	}
	inst := b.state.Instance(m.Array)
	if inst == nil || inst.Budget == nil {
		return end
	}
	a := inst.JobArray
	atOnce := max(1, min(a.Counts.Waiting+a.Counts.Running, a.Layout().MaxActive))
	portion := (*inst.Budget - b.openArrayAccount(m.Array).Spent) / int64(atOnce)
	longestGrant := max(minPortionMS, m.Commitment.EndMS-lifetime, model.MaxAffordableMS(m.Rate, portion))
	return max(m.GrantedMS, lifetime+min(end-lifetime, longestGrant))
}

// firstGrantMS returns the time that a budget must pay for a start. While tasks of an array have reserved money, the
// next task needs minPortionMS or its max duration: with less, its grant could end
// although most of the budget is unspent.
func (l *budget) firstGrantMS(b *Books, minGrantMS int64) int64 {
	if l.array == nil || b.openArrayAccount(l.array.ID).Reserved == 0 {
		return minGrantMS
	}
	return max(minGrantMS, min(minPortionMS, NewDemand(0, l.array.Spec.MaxDuration).LeftMS))
}
