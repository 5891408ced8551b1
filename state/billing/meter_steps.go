package billing

import (
	"slices"
	"time"

	"berth/model"
)

// Step is a paid action, such as a call to a language model, by an external run (work that runs outside the cluster and
// reports its own costs). The actual cost is known only afterward, and the step stays open until it's reported. In the
// meantime the estimated cost is reserved, but only until ExpiresAt, because a client that crashed will never report.
type Step struct {
	ID         string    `cbor:"1,keyasint"`
	Model      string    `cbor:"2,keyasint"`
	Reserved   int64     `cbor:"3,keyasint,omitempty"` // in micro-USD
	Day        model.Day `cbor:"4,keyasint"`           // the day the step started, whose budgets pay for it
	Generation uint64    `cbor:"5,keyasint,omitempty"` // identifies the spending limit that it counts toward
	ExpiresAt  time.Time `cbor:"6,keyasint,omitzero"`  // when the reservation expires, or zero if there is none
	Released   int64     `cbor:"7,keyasint,omitempty"` // the estimated cost, once the reservation has expired
	StartedAt  time.Time `cbor:"8,keyasint,omitzero"`
}

// Estimate returns the estimated cost, in micro-USD.
func (s *Step) Estimate() int64 { return s.Reserved + s.Released }

// FindStep returns the open step with the given ID, or nil if there is none.
func (m *Meter) FindStep(id string) *Step {
	for i := range m.Steps {
		if m.Steps[i].ID == id {
			return &m.Steps[i]
		}
	}
	return nil
}

// AbandonedStep returns the oldest open step if it has been open for model.StepReservation or longer, which suggests
// that its client will never report it. Otherwise it returns nil.
func (m *Meter) AbandonedStep(now time.Time) *Step {
	if len(m.Steps) == 0 || now.Sub(m.Steps[0].StartedAt) < model.StepReservation {
		return nil
	}
	return &m.Steps[0]
}

// StartStep opens a step for an active run and reserves its estimated cost. If any budget can't pay for the step,
// StartStep returns the error for the first such budget.
func (b *Books) StartStep(run, id, modelName string, estimate int64) *model.Error {
	m := *Meters.Get(b.state, run)
	day := model.DayOf(b.at)
	scope := b.budgetScope(m.Workspace, m.User)
	for i := range scope.budgets {
		l := &scope.budgets[i]
		if left := l.leftForStep(b, day); left <= 0 || estimate > left {
			return l.stepDenial(b, scope.workspace, estimate)
		}
	}

	// Reserve the estimate.
	s := Step{ID: id, Model: modelName, Reserved: estimate, Day: day, Generation: scope.generation(), StartedAt: b.at}
	if estimate > 0 {
		s.ExpiresAt = b.at.Add(model.StepReservation)
	}

	b.addMoney(&m, s.Day, s.Generation, s.Reserved, 0 /* spent */)
	m.Steps = append(slices.Clip(m.Steps), s)
	Meters.Put(b.out, &m)
	return nil
}

// EndStep charges an open step's actual cost and releases its reservation. The cost can exceed the estimate, and even a
// budget, because the money has already been spent. MaxCost limits how much a client can report.
func (b *Books) EndStep(run string, s *Step, used model.StepUsage) {
	m := *Meters.Get(b.state, run)
	b.addMoney(&m, s.Day, s.Generation, -s.Reserved, used.Cost)
	m.Steps = slices.DeleteFunc(slices.Clone(m.Steps), func(o Step) bool { return o.ID == s.ID })
	m.StepCost += used.Cost
	Meters.Put(b.out, &m)

	if used == (model.StepUsage{}) {
		return // nothing to record
	}

	// Add the step to the run's ledger entry for that day and model, and to the daily usage.
	e := &model.LedgerEntry{
		Run:        m.Run,
		Workspace:  m.Workspace,
		User:       m.User,
		Kind:       m.Kind,
		Day:        s.Day,
		Generation: s.Generation,
		Model:      s.Model,
	}
	if old := Ledger.Get(b.state, "id", ledgerKey(e)); old != nil {
		*e = *old
	}
	e.Amount += used.Cost
	e.PromptTokens += used.PromptTokens
	e.CompletionTokens += used.CompletionTokens
	Ledger.Put(b.out, e)

	b.addUsage(&Usage{
		Workspace:        m.Workspace,
		Day:              s.Day,
		User:             m.User,
		Model:            s.Model,
		Spent:            used.Cost,
		PromptTokens:     used.PromptTokens,
		CompletionTokens: used.CompletionTokens,
	}, 1 /* sign */)
}

// ExpireSteps releases the money of steps whose reservation has expired. It returns when the next one expires, or the
// zero time if none is left. The steps stay open, so that their cost can still be reported.
func (b *Books) ExpireSteps(run string) (next time.Time) {
	m := *Meters.Get(b.state, run)
	m.Steps = slices.Clone(m.Steps)
	for i := range m.Steps {
		s := &m.Steps[i]
		if s.ExpiresAt.IsZero() {
			continue
		}

		// An expiration that's further away than a whole reservation period means that the clock was set back. Waiting
		// for it would tie up the money for too long.
		expired := !s.ExpiresAt.After(b.at)
		clockSetBack := s.ExpiresAt.After(b.at.Add(model.StepReservation))
		if expired || clockSetBack {
			b.addMoney(&m, s.Day, s.Generation, -s.Reserved, 0 /* spent */)
			s.Released = s.Reserved
			s.Reserved = 0
			s.ExpiresAt = time.Time{}
		} else if next.IsZero() || s.ExpiresAt.Before(next) {
			next = s.ExpiresAt
		}
	}

	Meters.Put(b.out, &m)
	return next
}
