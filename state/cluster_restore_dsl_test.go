package state

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"berth/model"
	"berth/state/billing"
	"berth/state/memdb"
)

// partsOf returns the commands that load a snapshot in parts of some size, and the command that
// restores it.
func partsOf(restore string, saved []byte, size int) (load []Command, commit *RestoreSnapshot) {
	for data := range slices.Chunk(saved, size) {
		load = append(load, &LoadSnapshot{Restore: restore, Number: uint64(len(load)), Data: data})
	}
	sum := sha256.Sum256(saved)
	return load, &RestoreSnapshot{Restore: restore, Parts: uint64(len(load)), SHA256: sum[:]}
}

// restoreSaved restores the snapshot of the verb save. size= is the size of a part in bytes,
// and parts=N loads only the first N parts. The flag ports-closed sets KeepsPortsClosed.
func (w *world) restoreSaved(l *line, by Caller) string {
	load, commit := partsOf("x1", w.saved, int(l.number("size", 1<<20)))
	commit.KeepsPortsClosed = l.has("ports-closed")
	for _, cmd := range load[:l.number("parts", int64(len(load)))] {
		if res := w.apply(cmd, Caller{Role: model.RoleSystem}); res.Err != nil {
			return res.Err.Error() + "\n"
		}
	}
	return w.propose(commit, by)
}

// recoverStore raises the incarnation with an entry that isn't in the log.
func (w *world) recoverStore() string {
	group := model.RaftGroup{}.Successor("group-2")
	entry, err := Encode(&RaiseIncarnation{RaftGroup: group}, Caller{Role: model.RoleSystem}, w.clock)
	if err != nil {
		w.t.Fatal(err)
	}
	before := w.store.View()
	res, err := w.store.Recover(entry)
	if err == nil {
		err = invariants(before, w.store.View(), &RaiseIncarnation{})
	}
	if err != nil || res.Err != nil {
		w.t.Fatal(err, res.Err)
	}
	return fmt.Sprintf("[%d] ok\n", res.Index)
}

// holds checks the invariants after an entry. For a restore only those of restoredHolds apply,
// since the states before and after aren't one step apart.
func holds(before, after View, cmd Command, res Result) error {
	if _, restores := cmd.(*RestoreSnapshot); restores && res.Err == nil && !res.Replay {
		return errors.Join(invariants(after, after, nil), restoredHolds(before, after, res))
	}
	return invariants(before, after, cmd)
}

// restoredHolds: after a restore no node is ready before its report, and devices that a
// container may use aren't free.
func restoredHolds(before, after View, res Result) error {
	switch is, was := after.Cluster(), before.Cluster(); {
	case is.Incarnation <= was.Incarnation:
		return fmt.Errorf("restore: the incarnation went from %d to %d", was.Incarnation, is.Incarnation)
	case after.Index() <= before.Index() || res.Index != after.Index() || after.At().Before(before.At()):
		return fmt.Errorf("restore: index %d at %s after %d at %s, answered with %d", after.Index(), after.At(), before.Index(), before.At(), res.Index)
	case !reflect.DeepEqual(is.RaftGroup, was.RaftGroup):
		return fmt.Errorf("restore: the servers of the Raft group %v belong to %v afterwards", was.RaftGroup, is.RaftGroup)
	case after.HasSnapshotParts():
		return errors.New("restore: parts of the snapshot are left")
	}
	for r := range before.AllRuns() {
		now := after.Run(r.ID)
		if r.Phase.IsTerminal() && now != nil && !now.Phase.IsTerminal() {
			return fmt.Errorf("restore: run %s has ended and is %s again", r.ID, now.Phase)
		}
		if r.Node == "" || !r.Phase.IsActive() || now != nil && now.Epoch == r.Epoch || after.Node(r.Node) == nil {
			continue
		}
		if now != nil && !now.Phase.IsTerminal() {
			return fmt.Errorf("restore: run %s was placed and may be placed again", r.ID)
		}
		for _, d := range r.Devices {
			if is := after.Device(d.UUID); is != nil && is.Node == r.Node && is.Blocked == "" {
				return fmt.Errorf("restore: device %s is free, run %s may have it", d.UUID, r.ID)
			}
		}
	}
	return nil
}

// bytesWithout returns a state without the parts that each restore changes: position,
// incarnation, events, outcomes, audit records and reports of nodes.
func bytesWithout(v View) []byte {
	var b bytes.Buffer
	for _, t := range savedTables {
		switch t.TableName() {
		case meta.Name, clusters.Name, events.Name, outcomes.Name, nodes.Name, audits.Name:
			continue
		case billing.Meters.Name:
			for m := range billing.Meters.All(v.txn) {
				n := *m
				n.DeadlineConfirmed, n.MayHaveLaterDeadline, n.LeaseIndex, n.Lease.End = false, false, 0, model.BootTimestamp{}
				b.Write(must(memdb.Marshal(&n)))
			}
			continue
		}
		for row := range t.EncodeRows(v.txn) {
			b.Write(row)
		}
	}
	return b.Bytes()
}

// TestRestoredIsTheSame requires that a restored state has the saved bytes, apart from the
// parts that bytesWithout leaves out, in the same cluster and in a new one.
func TestRestoredIsTheSame(t *testing.T) {
	for _, anew := range []bool{false, true} {
		w := newPopulatedWorld(t)
		w.play("save")
		want := bytesWithout(w.store.View())
		if anew {
			w.play("new-cluster\ninit id=c9")
		}
		w.play("restore-saved size=777")
		if v := w.store.View(); !bytes.Equal(bytesWithout(v), want) || v.Cluster().Incarnation == 1 {
			t.Errorf("in a new cluster %v: the restored state is another, incarnation %d", anew, v.Cluster().Incarnation)
		}
	}
}
