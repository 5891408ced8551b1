package state

import (
	"bufio"
	"fmt"
	"io"

	"berth/internal/message"
	"berth/model"
	"berth/state/memdb"
	"berth/state/prose"
)

// Two servers can store different words for the same entry, because they applied it with different builds (see package
// prose). So a rule may compare prose only to decide whether to store new words, with putProse. Modify indexes, events,
// notifications and quotas follow from codes, names, amounts and times.
//
// The rules of cluster version 1 did compare words. Log entries without Caller.IgnoresProse keep those rules.

// WriteWithoutProse writes everything in the snapshot that all servers must agree on, whichever builds they have run.
// The output is a sequence of CBOR items, and can't be restored.
func (s *Snapshot) WriteWithoutProse(w io.Writer) error {
	out := bufio.NewWriterSize(w, 64<<10)
	for _, table := range savedTables {
		if err := writeTableWithoutProse(out, table, s.txn); err != nil {
			return fmt.Errorf("write table %s: %w", table.TableName(), err)
		}
	}
	return out.Flush()
}

// writeTableWithoutProse writes a table's name and its rows.
func writeTableWithoutProse(out io.Writer, table memdb.AnyTable, txn *memdb.Txn) error {
	if _, err := out.Write(must(memdb.Marshal(table.TableName()))); err != nil {
		return err
	}

	filter := prose.FilterFor(table.RowType())
	var facts []byte
	for row, err := range table.EncodeRows(txn) {
		if err != nil {
			return err
		}
		facts, err = filter.Append(facts[:0], row)
		if err != nil {
			return err
		}
		if _, err := out.Write(facts); err != nil {
			return err
		}
	}
	return nil
}

// isNews reports whether a new message counts as a change to its object. It only does in entries of cluster version 1.
func (t *entryTx) isNews(stored, latest string) bool {
	return !t.env.IgnoresProse && stored != latest
}

// onlyProseDiffers reports whether a new value is no change to its object, because at most its prose is different. In
// entries of cluster version 1, every difference is a change.
func (t *entryTx) onlyProseDiffers[T any](stored, latest T) bool {
	return t.env.IgnoresProse && prose.Equal(stored, latest)
}

// putProse stores a row that differs from the stored one only in its prose. Other servers may have those words already,
// so the write must have no consequences: it bypasses the work lists, and the row keeps its modify index.
func (t *entryTx) putProse(table memdb.AnyTable, row any) { t.Txn.PutRow(table, row) }

// reword replaces the message of a run whose reason is unchanged.
func (t runRules) reword(id string, text message.Text) {
	run := *runs.Get(t, "id", id)
	run.Message = text.Message
	run.Advice = text.Advice
	t.putProse(runs, &run)

	if inst := instanceOfLatest(t, &run); inst != nil {
		t.instances.reword(inst)
	}
}

// reword updates the status message of an instance, and of its gang, after the prose that it's made from has changed.
func (t instanceRules) reword(inst *model.Instance) {
	updated := *inst
	_, _, updated.Message = deriveStatus(&updated, t.latestRun(&updated))
	t.putProse(instances, &updated)

	if gang := instances.Get(t, "id", inst.Group); gang != nil {
		t.reword(gang)
	}
}
