package state

import "berth/model"

// PanicHandler tells the operator about a panic in a rule (the code that applies a command to the state). what names the
// work that has failed. The handler is called before the stack is unwound, so the handler can read the stack.
type PanicHandler func(what string, value any)

// Guard calls do, and turns a panic into an error with model.CodeRuleFailed. The error doesn't contain the value of the
// panic, which may differ between servers. With a nil handler the panic goes on, so that tests fail.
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

// OnPanic makes the store refuse a command whose rules panic. Call OnPanic before the first Apply.
func (s *Store) OnPanic(h PanicHandler) { s.onPanic = h }

// PlantBug is for tests: bug is called after all writes of each accepted command, and may panic. Call PlantBug before the
// first Apply.
func (s *Store) PlantBug(bug func(View, Command)) { s.plantedBug = bug }

// applyOrRefuse applies a command in a transaction from begin, which rolls back all earlier attempts. After a panic the
// command is refused. The rules are deterministic, so all servers refuse the same commands.
func (b *batch) applyOrRefuse(cmd Command, begin func() *entryTx) (tx *entryTx, res Result) {
	what := auditActions[typeOf(cmd)]
	err := b.onPanic.Guard(what, func() error {
		tx = begin()
		if res = tx.applyOnce(cmd); tx.fatal == nil {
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

	tx = begin()
	res = Result{Index: tx.index, Err: model.ErrorOf(err)}
	if b.onPanic.Guard(what, func() error { tx.finish(cmd, res); return nil }) != nil {
		tx = begin() // recording the refusal has panicked too, so neither the result nor an audit record is stored
	}
	return tx, res
}
