package state

import "berth/model"

// PanicHandler tells the operator about a panic while a command was being applied. what names the work that failed. The
// handler is called before the stack is unwound, so it can capture a stack trace.
type PanicHandler func(what string, value any)

// Guard calls do, and turns a panic into an error with model.CodeRuleFailed. The error omits the panic's value, which
// may differ between servers. A nil handler lets the panic propagate, so that tests fail.
func (h PanicHandler) Guard(what string, do func() error) (err error) {
	if h == nil {
		return do()
	}

	defer func() {
		if value := recover(); value != nil {
			h(what, value)
			err = model.Errorf(model.CodeRuleFailed, "internal error in berthd; nothing was changed").
				Advise("Report this to a cluster admin, who can find the details in `berth status`")
		}
	}()
	return do()
}

// OnPanic makes the store reject a command that panics, instead of crashing. Call it before the first Apply.
func (s *Store) OnPanic(h PanicHandler) { s.onPanic = h }

// PlantBug is for tests. It registers a function that's called after each accepted command has finished writing, and
// that may panic. Call it before the first Apply.
func (s *Store) PlantBug(bug func(View, Command)) { s.plantedBug = bug }

// applyOrRefuse applies a command, and rejects it if it panics. Commands are deterministic, so all servers reject the
// same ones. Each call to begin rolls back the previous attempt and returns a fresh transaction.
func (b *batch) applyOrRefuse(cmd Command, begin func() *entryTx) (tx *entryTx, res Result) {
	what := auditActions[typeOf(cmd)] // the command's name, such as "stop_instance"
	err := b.onPanic.Guard(what, func() error {
		tx = begin()
		res = tx.applyOnce(cmd)
		if tx.fatal == nil {
			tx.finish(cmd, res)
		}
		if b.plantedBug != nil && res.Err == nil {
			b.plantedBug(tx.view(), cmd)
		}
		return nil
	})
	if err == nil {
		return tx, res
	}

	// The command panicked. Start over, and record only the rejection.
	tx = begin()
	res = Result{Index: tx.index, Err: model.ErrorOf(err)}
	err = b.onPanic.Guard(what, func() error {
		tx.finish(cmd, res)
		return nil
	})
	if err != nil {
		// Recording the rejection panicked too, so discard its writes. The entry leaves no result or audit record.
		tx = begin()
	}
	return tx, res
}
