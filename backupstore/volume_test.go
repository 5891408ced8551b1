package backupstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	goruntime "runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"berth/internal/chunks"
	"berth/model"
	"berth/test/support/tier"
)

func testLifeOfBackups(t *testing.T, store model.ObjectStore) {
	v := testVolume{OpenVolume(store, testKeys("k"), "v"), t}
	first := v.save("1", Ref{}, "ab.ac")
	second := v.save("2", first, "a.db..")
	v.wantObjects("chunks", 4)
	v.wantDisk(first, "", "ab.ac")
	v.remove("1")
	v.remove("1")
	v.wantObjects("chunks", 3)
	v.wantDisk(second, "axx..x", "a.db..")
	v.remove("2")
	v.wantObjects("chunks", 0)
	v.wantObjects("lists", 0)
}

func TestStoreLearnsNothing(t *testing.T) {
	v, store := newTestVolume(t)
	ref, sum := v.save("1", Ref{}, "a"), disk("a").list().Get(0)
	for name, data := range store.objects.Range {
		if text := fmt.Sprint(name, data); strings.Contains(text, "anna-the") || strings.Contains(text, fmt.Sprintf("%x", sum[:8])) {
			t.Errorf("%s reveals the content", name)
		}
	}
	if OpenVolume(store, testKeys("k"), "other").idOf(sum) == v.idOf(sum) {
		t.Error("equal chunks of two volumes have equal names")
	}
	wantError(t, OpenVolume(store, testKeys("wrong"), "v").Check(t.Context(), ref), model.CodeInternal, `key "k" isn't in secret.key`)
}

func TestDamageIsNoticed(t *testing.T) {
	v, store := newTestVolume(t)
	ref, ctx := v.save("1", Ref{}, "ab"), t.Context()
	store.objects.Delete(v.prefix + listName("1", markerName))
	names := namesIn(t, store, "volumes")
	for i, name := range names {
		want := func(fault string, target error) {
			for _, err := range []error{v.Check(ctx, ref), v.Load(ctx, ref, &chunks.List{}, io.Discard)} {
				if !errors.Is(err, target) || errors.Is(err, ErrDamaged) != (target == ErrDamaged) {
					t.Errorf("%s is %s: %v", name, fault, err)
				}
			}
		}
		good := must(store.Get(ctx, name))
		store.objects.Delete(name)
		want("missing", ErrDamaged)
		for fault, data := range map[string][]byte{
			"empty": nil, "changed": append([]byte{^good[0]}, good[1:]...), "swapped": must(store.Get(ctx, names[i^1])),
			"a bomb": v.seal(strings.TrimPrefix(name, v.prefix), make([]byte, chunks.Size+1)),
		} {
			store.Put(ctx, name, data)
			want(fault, ErrDamaged)
		}
		store.Put(ctx, name, good)
		store.failAt("get " + name)
		want("unreachable", errUnreachable)
		store.failAt("nothing")
	}
}

func TestSaveSharesOnlyWhatExists(t *testing.T) {
	for lost, stored := range []int{1, 1, 0, 2, 2} { // two chunks, the marker, the head, the part
		v, store := newTestVolume(t)
		base := v.save("1", Ref{}, "ab")
		store.objects.Delete(namesIn(t, store, "volumes")[lost])
		v.wantDisk(v.save("2", base, "ab"), "", "ab")
		v.wantObjects("chunks/2", stored)
	}
}

func TestSaveRecordsWhenTheVolumeWasCaptured(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, store := newTestVolume(t)
		began := time.Now()

		request := disk("a").request("1", Ref{})
		request.Send = func(_ context.Context, base io.Reader, stream io.Writer) error {
			w := must(chunks.NewWriter(stream, must(chunks.Decode(base, 1)), 1))
			time.Sleep(time.Minute)
			if err := w.Captured(); err != nil {
				return err
			}
			time.Sleep(time.Hour)
			return w.Finish()
		}
		if age := must(v.Save(t.Context(), request)).Age; age != time.Hour {
			t.Errorf("the backup is %s old, want an hour", age)
		}

		// A restored cluster has only the head to go by.
		var adopted model.Backup
		must(must(ListHeads(t.Context(), store))[0].Read(t.Context(), store, testKeys("k"), &adopted))
		if after := adopted.CapturedAt.Sub(began); after != time.Minute {
			t.Errorf("the head says that the volume was captured after %s, want a minute", after)
		}
	})
}

func TestSaveContinues(t *testing.T) {
	v, store := newTestVolume(t)
	store.failAt("sync")
	_, err := v.Save(t.Context(), disk("ab").request("1", Ref{}))
	wantError(t, err, model.CodeUnavailable, "")
	store.failAt("put volumes/v/chunks")
	v.wantDisk(v.save("1", Ref{}, "ba"), "", "ba")
}

// duringSave calls a function once, when a Save has stored its chunks but no list.
func (m *memoryStore) duringSave(do func()) {
	m.before = func(call string) error {
		if call == "sync" {
			m.failAt("nothing")
			do()
		}
		return nil
	}
}

func TestTwoSavesOfOneBackup(t *testing.T) {
	v, store := newTestVolume(t)
	base, other := v.save("1", Ref{}, "ab"), Ref{}
	store.duringSave(func() { other = v.save("2", base, "xb") })
	one := v.save("2", base, "ay")
	v.remove("1")
	v.wantDisk(one, "", "ay")
	v.wantDisk(other, "", "xb")
	v.remove("2")
	v.wantObjects("chunks", 0)
	v.wantObjects("lists", 0)
}

func TestDeleteBesideSave(t *testing.T) {
	v, store := newTestVolume(t)
	base := v.save("2", v.save("1", Ref{}, "ab"), "ac")
	store.duringSave(func() { v.remove("1") })
	v.wantDisk(v.save("3", base, "ab"), "", "ab")

	// A deposed leader goes on with a backup that is deleted, or whose base is.
	for _, deleted := range []string{"4", "2"} {
		store.duringSave(func() { v.remove(deleted) })
		_, err := v.Save(t.Context(), disk("ac").request("4", base))
		wantError(t, err, model.CodeInternal, "lost part")
	}
}

func TestDeleteContinues(t *testing.T) {
	defer func(old int) { maxPrunedChunks = old }(maxPrunedChunks)
	maxPrunedChunks = 2
	v, store := newTestVolume(t)
	kept := v.save("2", v.save("1", Ref{}, "abcd"), "a..e")
	for _, call := range []string{"list volumes/v/lists", "delete volumes/v/lists/1/head", "delete volumes/v/lists/1/part", "get", "delete volumes/v/chunks"} {
		store.failAt(call)
		_, err := v.Delete(t.Context(), "1")
		wantError(t, err, model.CodeUnavailable, "")
	}
	store.failAt("nothing")
	v.remove("1")
	v.wantObjects("chunks", 2)
	v.wantObjects("lists/1", 0)
	v.wantDisk(kept, "", "a..e")
}

func TestDeleteBesideDamagedList(t *testing.T) {
	for i, base := range []string{"1", "1", "9"} { // 9: the clock was set back
		v, store := newTestVolume(t)
		damaged := v.save("2", v.save(base, Ref{}, "ab"), "ac")
		v.save("3", Ref{}, "d")
		lost := namesIn(t, store, "volumes/v/lists/2")[1+i%2] // the head or the part
		good, _ := store.objects.LoadAndDelete(lost)
		v.remove(base)
		v.remove("3")
		v.wantObjects("chunks/3", 0)
		store.objects.Store(lost, good)
		v.wantDisk(damaged, "", "ac")
		store.objects.Store(lost, "noise")
		v.remove("2")
		v.wantObjects("chunks", 0)
		v.wantObjects("lists", 0)
	}
}

func TestHostileSender(t *testing.T) {
	repeat := func(size int64, data func() []byte) func(io.Writer) error {
		return func(stream io.Writer) error {
			_, err := chunks.NewWriter(stream, nil, size)
			for err == nil {
				_, err = stream.Write(data())
			}
			return err
		}
	}
	random := rand.NewChaCha8([32]byte{})
	for want, send := range map[string]func(io.Writer) error{
		"unexpected EOF": func(io.Writer) error { return nil },
		"its own error":  func(io.Writer) error { return errors.New("its own error") },
		"(max 1)":        repeat(2, func() []byte { return nil }),
		"has no end":     repeat(1, func() []byte { return make([]byte, 4000) }),
		"read volume":    repeat(1, func() []byte { return []byte(strings.Repeat(strings.Repeat("\xff", 8)+string(make([]byte, 32)), 100)) }), // keep-alives
		"only 1 MiB left": repeat(1, func() []byte {
			record := make([]byte, 40+chunks.Size)
			random.Read(record[40:])
			*(*chunks.Sum)(record[8:]) = chunks.SumOf(record[40:])
			return record
		}),
	} {
		v, _ := newTestVolume(t)
		request := disk("a").request("2", v.save("1", Ref{}, "a"))
		request.Send = func(_ context.Context, _ io.Reader, stream io.Writer) error { return send(stream) }
		if _, err := v.Save(t.Context(), request); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		v.wantObjects("chunks", 1)
	}
}

func TestEndlessListing(t *testing.T) {
	defer func(old int) { maxPrunedChunks = old }(maxPrunedChunks)
	maxPrunedChunks = 100
	v, store := newTestVolume(t)
	ref := v.save("1", Ref{}, "a")
	store.invent = func() string { return "2/00000000000000000000000000000000" }
	_, saveErr := v.Save(t.Context(), disk("a").request("2", ref))
	_, deleteErr := v.Delete(t.Context(), "1")
	if checkErr := v.Check(t.Context(), ref); saveErr == nil || deleteErr == nil || checkErr == nil {
		t.Error(saveErr, deleteErr, checkErr)
	}
}

// inventBackup stores the list of a full disk, and a byte for each chunk.
func (v testVolume) inventBackup(size int64) Ref {
	s := &saver{volume: v.Volume, sums: &chunks.List{}, index: newChunkIndex()}
	s.ID, s.SizeMiB, s.MaxStoredMiB = "1", size, size
	for i := range size {
		s.sums.Set(i, chunks.SumOf(fmt.Append(nil, i)))
		id := v.idOf(s.sums.Get(i))
		s.index.set(id, s.ID, true)
		check(v.t, v.store.Put(v.t.Context(), v.prefix+chunkName(s.ID, id), []byte{1}))
	}
	return Ref{s.ID, must(s.writeList(v.t.Context())).Sum}
}

// replaceBackup saves an unchanged disk, and deletes the base.
func (v testVolume) replaceBackup(base Ref, size int64) {
	saved, err := v.Save(v.t.Context(), SaveRequest{ID: "2", Base: base, Description: Description{SizeMiB: size}, MaxStoredMiB: size,
		Send: func(_ context.Context, base io.Reader, stream io.Writer) error {
			return must(chunks.NewWriter(stream, must(chunks.Decode(base, size)), size)).Finish()
		}})
	if err != nil || saved.DataMiB != size {
		v.t.Errorf("%+v, %v", saved, err)
	}
	v.remove(base.ID)
}

func TestListWithSeveralParts(t *testing.T) {
	for parts, size := range map[int]int64{1: entriesPerPart, 2: entriesPerPart + 1} {
		v, _ := newTestVolume(t)
		v.replaceBackup(v.inventBackup(size), size)
		v.wantObjects("lists", 2+parts)
		v.wantObjects("chunks", int(size))
		if freed := must(v.Delete(t.Context(), "2")); freed != 17 { // a block for each chunk, and the list
			t.Errorf("%d MiB are freed", freed)
		}
	}
}

func TestMemoryForOneTiB(t *testing.T) {
	tier.Full(t, "busy")
	heapMiB := func() int {
		var stats goruntime.MemStats
		goruntime.GC()
		goruntime.ReadMemStats(&stats)
		return int(stats.HeapAlloc >> 20)
	}
	v, store := newTestVolume(t)
	base := v.inventBackup(1 << 20)
	before, most := heapMiB(), 0
	store.before = func(call string) error {
		if strings.HasPrefix(call, "list") {
			most = max(most, heapMiB()-before)
		}
		return nil
	}
	v.replaceBackup(base, 1<<20)
	if t.Logf("the heap has grown by %d MiB", most); most > 120 { // the garbage collector allows twice as much
		t.Fail()
	}
}
