package memdb

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
)

type job struct {
	ID, User string
	Step     int
	HasEnded bool
}

func newJobs() (*Table[job], *Schema) {
	jobs := &Table[job]{Name: "jobs", IsCold: func(j *job) bool { return j.HasEnded }, Indexes: []Index[job]{
		{"id", func(j *job) []byte { return Key(j.ID) }},
		{"user", func(j *job) []byte { return Key(j.User, j.ID) }},
	}}
	return jobs, NewSchema([]AnyTable{jobs}, nil)
}

func keepUnpacked(t *testing.T, rows int) {
	before := UnpackedRows
	UnpackedRows = rows
	t.Cleanup(func() { UnpackedRows = before })
}

// TestRanges compares all kinds of reads with those of a map, while rows are written, deleted, rolled back and packed.
func TestRanges(t *testing.T) {
	keepUnpacked(t, 50)
	jobs, schema := newJobs()
	db, random, want := schema.NewDB(), rand.New(rand.NewPCG(1, 2)), map[string]job{}
	for step := range 30 {
		earlier, wantEarlier, txn := db.Read(), maps.Clone(want), db.Begin()
		jobs.Put(txn, &job{ID: "rolled back", HasEnded: true})
		txn.RollbackTo(0)
		for range 1 + random.IntN(400) {
			j := job{fmt.Sprint(random.IntN(3000)), fmt.Sprint("user", random.IntN(1+random.IntN(9))), step, random.IntN(3) > 0}
			if random.IntN(4) == 0 {
				jobs.Delete(txn, &j)
				delete(want, j.ID)
			} else {
				jobs.Put(txn, &j)
				want[j.ID] = j
			}
		}
		db.Commit(txn)
		expectRows(t, "the earlier version", jobs.Scan(earlier, "id"), selectJobs(wantEarlier, func(job) bool { return true }))
		expectRows(t, "written rows", WrittenSince(jobs, txn, earlier), selectJobs(want, func(j job) bool { return j.Step == step }))
		checkRanges(t, jobs, txn, want)
	}
}

func checkRanges(t *testing.T, jobs *Table[job], txn *Txn, want map[string]job) {
	const depth = 20
	var heads, wantHeads []string
	for n := range 10 {
		user := fmt.Sprint("user", n)
		own := selectJobs(want, func(j job) bool { return j.User == user })
		if count := jobs.Count(txn, "user", user); count != len(own) {
			t.Fatalf("%s has %d rows, want %d", user, count, len(own))
		}
		for i, j := range own[:min(depth, len(own))] {
			wantHeads = append(wantHeads, fmt.Sprint(j.ID, i == depth-1 && len(own) > depth))
		}
		slices.Reverse(own)
		expectRows(t, "backward", jobs.ScanBackward(txn, "user", user), own)
		expectRows(t, "search", Search(jobs, txn, "user", "1", user), slices.DeleteFunc(own, func(j job) bool { return !strings.Contains(j.ID, "1") }))
	}
	for j, hasMore := range ScanHeads(jobs, txn, "user", depth, func(j *job) []byte { return Key(j.User) }) {
		heads = append(heads, fmt.Sprint(j.ID, hasMore))
	}
	if !slices.Equal(heads, wantHeads) || jobs.Count(txn, "id") != len(want) {
		t.Fatalf("%d rows have the heads %v, want %d rows with %v", jobs.Count(txn, "id"), heads, len(want), wantHeads)
	}
}

func selectJobs(all map[string]job, is func(job) bool) (selected []job) {
	for _, id := range slices.Sorted(maps.Keys(all)) {
		if is(all[id]) {
			selected = append(selected, all[id])
		}
	}
	return selected
}

func expectRows(t *testing.T, what string, rows iter.Seq[*job], want []job) {
	t.Helper()
	if got := slices.Collect(rows); !slices.EqualFunc(got, want, func(a *job, b job) bool { return *a == b }) {
		t.Fatalf("%s: %d rows differ from the %d wanted rows", what, len(got), len(want))
	}
}

func TestOnlyOlderColdRowsArePacked(t *testing.T) {
	write := func(unpacked int) (isPacked []bool, snapshot []byte) {
		keepUnpacked(t, unpacked)
		jobs, schema := newJobs()
		db := schema.NewDB()
		txn := db.Begin()
		for i, hasEnded := range []bool{true, false, true, true} {
			jobs.Put(txn, &job{ID: fmt.Sprint(i), HasEnded: hasEnded})
		}
		db.Commit(txn)
		for j := range jobs.Scan(txn, "id") {
			decoded := jobs.latestDecoded.Load()
			isPacked = append(isPacked, decoded != nil && &decoded.row == j)
			if jobs.Get(txn, "id", j.ID) != j {
				t.Errorf("row %s is decoded again", j.ID)
			}
		}
		var file bytes.Buffer
		if err := schema.WriteSnapshot(&file, txn, 1); err != nil {
			t.Fatal(err)
		}
		return isPacked, file.Bytes()
	}
	isPacked, packed := write(1)
	if _, whole := write(10); !slices.Equal(isPacked, []bool{true, false, true, false}) || !bytes.Equal(packed, whole) {
		t.Errorf("packed rows: %v; the snapshot is the same as without packing: %t", isPacked, bytes.Equal(packed, whole))
	}
}

// Servers pack at different times, for example after a restart, and must still read the same rows.
func TestScanMentioning(t *testing.T) {
	for _, unpacked := range []int{0, 10} {
		keepUnpacked(t, unpacked)
		jobs, schema := newJobs()
		db := schema.NewDB()
		txn := db.Begin()
		for id, hasEnded := range map[string]bool{"ann-1": true, "bob-1": true, "bob-2": false, "eve-1": true} {
			jobs.Put(txn, &job{ID: id + strings.Repeat(".", 20), HasEnded: hasEnded})
		}
		db.Commit(txn)
		got := ""
		for j := range ScanMentioning(jobs, txn, []string{"ann", "eve"}, "id") {
			got += strings.Trim(j.ID, ".") + " "
		}
		if want := "ann-1 bob-2 eve-1 "; got != want {
			t.Errorf("with %d unpacked rows, the scan has %s, want %s", unpacked, got, want)
		}
	}
}

// Rows of all sizes, also larger than a block, are packed while another goroutine reads them.
func TestPackingBesideAReader(t *testing.T) {
	keepUnpacked(t, 1)
	jobs, schema := newJobs()
	db, source := schema.NewDB(), rand.NewChaCha8([32]byte{})
	var want []job
	var readers sync.WaitGroup
	defer readers.Wait()
	for i := range 40 {
		text := make([]byte, 1<<(i%18))
		_, _ = source.Read(text) // never fails
		want = append(want, job{ID: fmt.Sprintf("%02d", i), User: hex.EncodeToString(text), HasEnded: true})
		txn, rows := db.Begin(), slices.Clone(want)
		jobs.Put(txn, &rows[i])
		db.Commit(txn)
		readers.Go(func() {
			if got := slices.Collect(jobs.Scan(txn, "id")); !slices.EqualFunc(got, rows, func(a *job, b job) bool { return *a == b }) {
				t.Errorf("version %d has other rows", i)
			}
		})
	}
}
