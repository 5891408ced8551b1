package backupstore

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"berth/model"
)

func TestVolumeWithNewKey(t *testing.T) {
	store := newMemoryStore()
	with := func(ids ...string) testVolume { return testVolume{OpenVolume(store, testKeys(ids...), "v"), t} }
	before, during, after := with("k1"), with("k1", "k2"), with("k2")
	first := before.save("1", Ref{}, "abc")
	second := before.save("2", first, "ab.")
	third := during.save("3", second, "abd")
	during.wantDisk(first, "", "abc")
	after.wantDisk(third, "", "abd") // shares nothing with its base
	wantError(t, before.Check(t.Context(), third), model.CodeInternal, `key "k2" isn't in secret.key`)

	fourth := during.save("4", third, "abd")
	during.wantObjects("chunks/4", 0)
	during.remove("1")
	during.wantObjects("chunks/1", 2)
	during.wantDisk(second, "", "ab.")
	before.remove("3") // can't read the list that still needs these chunks
	during.remove("2")
	during.wantObjects("chunks", 3)
	after.wantDisk(fourth, "", "abd")
}

func TestStreamsWithNewKey(t *testing.T) {
	store, ctx := newMemoryStore(), t.Context()
	for index, keys := range []Keys{testKeys("k1"), testKeys("k1", "k2")} {
		send := func(w io.Writer) error { _, err := w.Write([]byte{byte(index)}); return err }
		must(OpenSnapshots(store, keys).Save(ctx, &model.Cluster{ID: "lab"}, "", model.SnapshotHeader{Index: uint64(index)}, send))
		must(OpenOutputs(store, keys).Save(ctx, OutputRequest{ID: "b", Send: send}))
	}
	for _, c := range []struct{ keys, want, missing string }{{"k1 k2", "\x00\x01", ""}, {"k1", "\x00", "k2"}, {"k2", "\x01", "k1"}} {
		keys, loaded := testKeys(strings.Fields(c.keys)...), &bytes.Buffer{}
		snapshots, outputs := must(FindSnapshots(ctx, store, keys)), must(FindOutputs(ctx, store, keys))
		for _, s := range snapshots.Items {
			check(t, OpenSnapshots(store, keys).Load(ctx, s, loaded))
		}
		for _, o := range outputs.Items {
			check(t, o.Load(ctx, io.Discard))
		}
		if loaded.String() != c.want || len(outputs.Items) != len(c.want) {
			t.Errorf("with %s: snapshots %q and %d outputs", c.keys, loaded, len(outputs.Items))
		}
		if c.missing != "" {
			wantError(t, errors.Join(snapshots.Unreadable...), model.CodeInternal, `key "`+c.missing+`"`)
			wantError(t, errors.Join(outputs.Unreadable...), model.CodeInternal, `key "`+c.missing+`"`)
		}
	}
}

func TestNewerHeadsAreRefused(t *testing.T) {
	store, ctx, keys, head := newMemoryStore(), t.Context(), testKeys("k"), []byte(`{"format":2}`)
	check(t, errors.Join(OpenVolume(store, keys, "v").put(ctx, listName("1", headPrefix+"0"), head),
		OpenOutputs(store, keys).put(ctx, "1/a/head", head), OpenSnapshots(store, keys).put(ctx, "lab/1/head", head)))
	_, volumeErr := FindBackups(ctx, store, keys)
	_, outputErr := FindOutputs(ctx, store, keys)
	_, snapshotErr := FindSnapshots(ctx, store, keys)
	for _, err := range []error{volumeErr, outputErr, snapshotErr} {
		if err == nil || errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "uses format 2") {
			t.Errorf("a head with format 2: %v", err)
		}
	}
}
