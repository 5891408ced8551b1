package backupstore

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"berth/internal/chunks"
	"berth/model"
)

func outputRequest(kind model.SubjectKind, from io.Reader) OutputRequest {
	return OutputRequest{ID: "c1", OutputDescription: OutputDescription{Kind: kind}, MaxMiB: 8, MaxStoredMiB: 4,
		Send: func(w io.Writer) error { _, err := io.Copy(w, from); return err }}
}

func saveOutput(t *testing.T, store *Outputs, kind model.SubjectKind, data string) *Output {
	t.Helper()
	stored, saveErr := store.Save(t.Context(), outputRequest(kind, strings.NewReader(data)))
	saved, err := store.Open(t.Context(), "c1", stored.Folder)
	if err = errors.Join(saveErr, err); err != nil {
		t.Fatal(err)
	}
	return saved
}

func TestLoadLog(t *testing.T) {
	const early, late = "2026-01-01T00:00:01.000Z ", "2026-01-01T00:00:02.000Z "
	long := strings.Repeat("x", chunks.Size-len(early)-10) + "\n" // the time of the next line is in two parts
	saved := saveOutput(t, OpenOutputs(newMemoryStore(), testKeys("k")), model.SubjectLog, early+long+early+"\n"+late+"b\n"+late+"c")
	for want, spec := range map[string]model.LogSpec{
		long + "\nb\nc":   {Tail: 9},
		"":                {},
		"2 \n3 b\n4 c":    {Tail: 3, LineNumbers: true},
		"4 " + late + "c": {Tail: 1, LineNumbers: true, Timestamps: true},
		"b\nc":            {Tail: -1, Since: time.Date(2026, 1, 1, 0, 0, 2, 0, time.UTC)},
	} {
		var got strings.Builder
		if err := saved.LoadLog(t.Context(), spec, &got); err != nil || got.String() != want {
			t.Errorf("%+v: %.80q, %v", spec, got.String(), err)
		}
	}
}

func TestFailedOutputLeavesNothing(t *testing.T) {
	for want, from := range map[string]io.Reader{"store has only": rand.Reader, "too large": bytes.NewReader(make([]byte, 10*chunks.Size))} {
		objects := newMemoryStore()
		_, err := OpenOutputs(objects, testKeys("k")).Save(t.Context(), outputRequest(model.SubjectResults, from))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q: %v", want, err)
		}
		for name := range objects.objects.Range {
			t.Errorf("%s is left", name)
		}
	}
}

func TestWritersOfAnOutputDontDisturbEachOther(t *testing.T) {
	objects := newMemoryStore()
	store := OpenOutputs(objects, testKeys("k"))
	first := saveOutput(t, store, model.SubjectResults, "first")
	saveOutput(t, store, model.SubjectResults, "second")
	_, failure := store.Save(t.Context(), outputRequest(model.SubjectResults, rand.Reader))
	var got strings.Builder
	if err := errors.Join(first.Load(t.Context(), &got), store.Delete(t.Context(), "c1")); err != nil || failure == nil || got.String() != "first" {
		t.Errorf("%q, %v, %v", got.String(), err, failure)
	}
	for name := range objects.objects.Range {
		t.Errorf("%s is left", name)
	}
}

func TestCheckFindsEachMissingPartOfAnOutput(t *testing.T) {
	for number := range 3 {
		objects := newMemoryStore()
		saved := saveOutput(t, OpenOutputs(objects, testKeys("k")), model.SubjectResults, strings.Repeat("x", 3*chunks.Size))
		objects.objects.Delete("outputs/" + streamPart(saved.dir, number))
		if err := saved.Check(t.Context()); !errors.Is(err, ErrDamaged) {
			t.Errorf("part %d: %v", number, err)
		}
	}
}
