package state

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"sync"
	"testing"
	"testing/iotest"

	"berth/model"
	"berth/state/memdb"
)

// newPopulatedWorld returns a store with rows in all tables.
func newPopulatedWorld(t testing.TB) *world {
	w := newWorld(t)
	w.play(`init req=q1
template mine
report n1 facts ready gpus=GPU-0,GPU-1,MIG-1<GPU-1 orphans=c1:GPU-1
create i1 name=dev gpus=1 run=r1 on=n1/GPU-0
report n1 run=r1:failed exit=0
create i2 gpus=1 share=500 run=r2 why="waiting_for_gpu|later" idem=k/b
create i3 home=/home policy=retain:3 restart=always:2 run=r3 on=n1
report n1 run=r3:running volume=r3:made
report n1 run=r3:failed
create i4 home=/home run=r4 on=n1
delete i4
login ghcr.io`)
	return w
}

// shown is what the tests of snapshots print and compare.
const shown = "cluster\nworkspaces\ntemplates\nnodes\ndevices\ninstance i1\ninstance i2\ninstance i3\nruns\nvolumes\nregistries\nevents"

// TestSnapshotRoundTrip requires that a restored store has the same bytes and indexes, whatever
// the size of the reads.
func TestSnapshotRoundTrip(t *testing.T) {
	w := newPopulatedWorld(t)
	w.play("token t1\nadmit n2")
	want := snapshotOf(t, w.store)
	for name, r := range map[string]io.Reader{
		"whole": bytes.NewReader(want), "byte by byte": iotest.OneByteReader(bytes.NewReader(want)),
		"with its end": iotest.DataErrReader(bytes.NewReader(want)),
	} {
		s := New()
		if err := s.Restore(r); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got := snapshotOf(t, s); !bytes.Equal(got, want) {
			t.Errorf("%s: the snapshot of the restored store differs", name)
		}
		if err := invariants(s.View(), s.View(), nil); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestGoldenSnapshot requires that this binary reads the snapshot of an earlier one, and writes
// the same bytes.
func TestGoldenSnapshot(t *testing.T) {
	w := newPopulatedWorld(t)
	golden := goldenFile(t, "testdata/golden/snapshot.bin", snapshotOf(t, w.store))
	s := New()
	if err := s.Restore(bytes.NewReader(golden)); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(snapshotOf(t, s), golden) || !bytes.Equal(snapshotOf(t, w.store), golden) {
		t.Error("the same state has other bytes now: old snapshots must stay readable, and replicas of two versions equal")
	}
	w.store = s
	got := w.play(shown)
	if want := goldenFile(t, "testdata/golden/snapshot.txt", []byte(got)); string(want) != got {
		t.Errorf("the golden snapshot reads as\n%swant\n%s", got, want)
	}
}

const snapshotMagic = "berth-snapshot\x01"

// section is the header of a table in a snapshot file.
type section struct {
	Table string `cbor:"1,keyasint"`
	Rows  uint64 `cbor:"2,keyasint"`
}

// TestDamagedSnapshot requires that damaged snapshots are refused and leave the state
// unchanged.
func TestDamagedSnapshot(t *testing.T) {
	w := newPopulatedWorld(t)
	good := snapshotOf(t, w.store)
	sealed := func(content []byte) []byte {
		sum := sha256.Sum256(content)
		return append(bytes.Clone(content), sum[:]...)
	}
	content := good[:len(good)-sha256.Size]
	head := func(s section) []byte { return must(memdb.Marshal(s)) }
	cases := map[string][]byte{
		"empty":            nil,
		"not a snapshot":   []byte(strings.Repeat("text ", 20)),
		"of another form":  append([]byte("berth-snapshot\x00"), good[len(snapshotMagic):]...),
		"newer version":    sealed(append([]byte("berth-snapshot\x63"), content[len(snapshotMagic):]...)),
		"more follows":     append(bytes.Clone(good), 0),
		"more, sealed":     sealed(append(bytes.Clone(content), "more"...)),
		"unknown table":    sealed(append([]byte(snapshotMagic), head(section{Table: "novelties", Rows: 1})...)),
		"rows missing":     sealed(append([]byte(snapshotMagic), head(section{Table: "runs", Rows: 1 << 40})...)),
		"no last section":  sealed([]byte(snapshotMagic)),
		"row of bad shape": sealed(append(append([]byte(snapshotMagic), head(section{Table: "runs", Rows: 1})...), 0x01)),
	}
	for i := 0; i < len(good); i += 1 + len(good)/257 {
		cases[fmt.Sprintf("cut to %d", i)] = good[:i]
		flipped := bytes.Clone(good)
		flipped[i] ^= 0x10
		cases[fmt.Sprintf("byte %d flipped", i)] = flipped
	}
	for name, damaged := range cases {
		err := w.store.Restore(bytes.NewReader(damaged))
		if err == nil {
			t.Errorf("%s: was restored", name)
		} else if changed := strings.HasPrefix(name, "byte") || strings.HasPrefix(name, "cut") ||
			name == "of another form"; changed && strings.Contains(err.Error(), "newer") {
			t.Errorf("%s: damage is taken for a newer version: %v", name, err)
		}
	}
	if err := w.store.Restore(iotest.ErrReader(io.ErrClosedPipe)); err == nil {
		t.Error("a snapshot that can't be read was restored")
	}
	if !bytes.Equal(snapshotOf(t, w.store), good) {
		t.Error("a refused snapshot changed the state")
	}
	for name, want := range map[string]string{"newer version": "(cluster version 99), but this berthd only supports",
		"more follows": "snapshot is corrupt", "more, sealed": "trailing data (4 bytes)",
		"unknown table": `a newer berthd (intact but in an unknown format: unknown table "novelties")`, "not a snapshot": "invalid snapshot header"} {
		if err := New().Restore(bytes.NewReader(cases[name])); !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", name, err, want)
		}
	}
}

type fullDisk struct{ room int }

func (f *fullDisk) Write(p []byte) (int, error) {
	if f.room -= len(p); f.room < 0 {
		return 0, errors.New("no space left on device")
	}
	return len(p), nil
}

// TestSnapshotWriteFails requires an error if the disk is full.
func TestSnapshotWriteFails(t *testing.T) {
	w := newPopulatedWorld(t)
	whole := len(snapshotOf(t, w.store))
	for _, room := range []int{0, 10, whole - 33, whole - 1} {
		if err := w.store.Snapshot().Write(&fullDisk{room}); err == nil {
			t.Errorf("with room for %d of %d bytes it was written", room, whole)
		}
	}
}

// TestSnapshotDuringApply requires that a snapshot has the state of the index at which it was
// taken, while later entries are applied.
func TestSnapshotDuringApply(t *testing.T) {
	w := newPopulatedWorld(t)
	var wg sync.WaitGroup
	defer wg.Wait()
	for n := range 20 {
		snapshot, index := w.store.Snapshot(), w.index
		wg.Go(func() {
			var b bytes.Buffer
			s := New()
			if err := errors.Join(snapshot.Write(&b), s.Restore(&b)); err != nil {
				t.Error(err)
			}
			if got := s.View().Index(); got != index {
				t.Errorf("the snapshot taken at index %d holds %d", index, got)
			}
		})
		w.command(parseLine(t, fmt.Sprintf("create more%d gpus=1 run=rm%d why=full|full", n, n)))
		w.command(parseLine(t, fmt.Sprintf("delete more%d", n)))
	}
}

// TestRaftGroup checks that a recovery begins a Raft group, that a restored snapshot from before doesn't bring the old
// group back, and that the group can be read from the beginning of a snapshot file.
func TestRaftGroup(t *testing.T) {
	w := newWorld(t)
	w.play("init\nsave\nrecover\nrestore-saved")
	want := model.RaftGroup{ID: "group-2", Replaced: []string{""}}
	var saved bytes.Buffer
	if err := w.store.Snapshot().Write(&saved); err != nil {
		t.Fatal(err)
	}
	saved.Truncate(saved.Len() / 2)
	if got, err := ReadRaftGroup(&saved); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("the snapshot has the Raft group %v, %v, want %v", got, err, want)
	}
	if !want.HasReplaced(model.RaftGroup{}) || want.HasReplaced(want) || (model.RaftGroup{}).HasReplaced(want) {
		t.Error("only the group from before the recovery is replaced")
	}
}
