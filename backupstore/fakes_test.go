package backupstore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"

	"berth/internal/chunks"
	"berth/internal/keyset/keysettest"
	"berth/model"
)

var testKeys = keysettest.New

var errUnreachable = model.Errorf(model.CodeUnavailable, "unreachable")

// memoryStore is an ObjectStore with faults.
type memoryStore struct {
	objects sync.Map
	before  func(call string) error // gets "put NAME", "get NAME", "list FOLDER", "delete NAME" or "sync"
	invent  func() string           // makes listings endless
}

func newMemoryStore() *memoryStore { return &memoryStore{before: func(string) error { return nil }} }

// failAt lets the calls with a prefix fail.
func (m *memoryStore) failAt(prefix string) {
	m.before = func(call string) error {
		if strings.HasPrefix(call, prefix) {
			return errUnreachable
		}
		return nil
	}
}

func (m *memoryStore) Sync(context.Context) error { return m.before("sync") }

func (m *memoryStore) Put(_ context.Context, name string, data []byte) error {
	err := errors.Join(checkObject(name, data), m.before("put "+name))
	if err == nil {
		m.objects.Store(name, string(data))
	}
	return err
}

func (m *memoryStore) Get(_ context.Context, name string) ([]byte, error) {
	if data, ok := m.objects.Load(name); ok {
		return []byte(data.(string)), m.before("get " + name)
	}
	return nil, notFoundError(name)
}

func (m *memoryStore) List(_ context.Context, folder string, visit func(string, int64) error) error {
	err := m.before("list " + folder)
	for name, data := range m.objects.Range {
		if err == nil && strings.HasPrefix(name.(string), folder+"/") {
			err = visit(name.(string), int64(len(data.(string))))
		}
	}
	for err == nil && m.invent != nil {
		err = visit(folder+"/"+m.invent(), 1)
	}
	return err
}

func (m *memoryStore) Delete(_ context.Context, names ...string) error {
	for _, name := range names {
		if err := m.before("delete " + name); err != nil {
			return err
		}
		m.objects.Delete(name)
	}
	return nil
}

// disk has a letter for each chunk; '.' is a chunk of zeros.
type disk string

func (d disk) chunk(index int) []byte {
	if d[index] == '.' {
		return nil
	}
	return bytes.Repeat([]byte{d[index]}, chunks.Size)
}

func (d disk) send(_ context.Context, base io.Reader, stream io.Writer) error {
	list, err := chunks.Decode(base, int64(len(d)))
	if err != nil {
		return err
	}
	w, err := chunks.NewWriter(stream, list, int64(len(d)))
	for i := range d {
		data := d.chunk(i)
		err = errors.Join(err, w.Put(int64(i), chunks.SumOf(data), data))
	}
	return errors.Join(err, w.Finish())
}

func (d disk) list() *chunks.List {
	l := &chunks.List{}
	for i := range d {
		l.Set(int64(i), chunks.SumOf(d.chunk(i)))
	}
	return l
}

func (d disk) request(id string, base Ref) SaveRequest {
	return SaveRequest{ID: id, Base: base, Description: Description{Owner: "anna-the-owner", SizeMiB: int64(len(d))}, MaxStoredMiB: 1, Send: d.send}
}

// testVolume fails its test at each error.
type testVolume struct {
	*Volume
	t *testing.T
}

func newTestVolume(t *testing.T) (testVolume, *memoryStore) {
	store := newMemoryStore()
	return testVolume{OpenVolume(store, testKeys("k"), "v"), t}, store
}

func (v testVolume) save(id string, base Ref, d disk) Ref {
	v.t.Helper()
	saved, err := v.Save(v.t.Context(), d.request(id, base))
	check(v.t, err)
	return Ref{id, saved.Sum}
}

func (v testVolume) remove(id string) {
	v.t.Helper()
	_, err := v.Delete(v.t.Context(), id)
	check(v.t, err)
}

// wantDisk loads a backup for a receiver that has an old disk.
func (v testVolume) wantDisk(ref Ref, old, want disk) {
	v.t.Helper()
	var stream bytes.Buffer
	check(v.t, errors.Join(v.Load(v.t.Context(), ref, old.list(), &stream), v.Check(v.t.Context(), ref)))
	got, buffer := old.list(), make([]byte, chunks.Size)
	r, err := chunks.NewReader(&stream, got, int64(len(want)))
	for err == nil {
		_, _, err = r.Next(buffer)
	}
	if err != io.EOF || got.Sum() != want.list().Sum() {
		v.t.Errorf("backup %s isn't %q: %v", ref.ID, want, err)
	}
}

func (v testVolume) wantObjects(folder string, count int) {
	v.t.Helper()
	if names := namesIn(v.t, v.store, v.prefix+folder); len(names) != count {
		v.t.Errorf("want %d objects in %s, got %v", count, folder, names)
	}
}
