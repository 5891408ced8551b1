package link

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"strings"
	"testing"

	"berth/model"
)

// fakeStorage fails with errComplete after it has got or sent the expected data.
type fakeStorage struct {
	model.DiskService
	model.ObjectStore
}

func (*fakeAgent) Disks() model.DiskService       { return fakeStorage{} }
func (*fakeAgent) BackupStore() model.ObjectStore { return fakeStorage{} }

func (fakeStorage) SendDisk(_ context.Context, instructionID string, base io.Reader, w io.Writer) error {
	if instructionID == "echo" {
		data, _ := io.ReadAll(base)
		w.Write(data)
	}
	return errComplete
}

func (fakeStorage) ReceiveDisk(_ context.Context, _ string, r io.Reader) error {
	io.CopyN(io.Discard, r, 1<<20)
	return errComplete
}

func (fakeStorage) Put(_ context.Context, name string, data []byte) error {
	if name != "a/b" || !bytes.Equal(data, large[:model.MaxObjectBytes]) {
		return nil
	}
	return errComplete
}

func (fakeStorage) Get(context.Context, string) ([]byte, error) {
	return large[:model.MaxObjectBytes], nil
}

func (fakeStorage) List(_ context.Context, folder string, visit func(string, int64) error) error {
	visit(folder+"/b", 7)
	return errComplete
}

// A refusal in the middle of an upload needs a session: a closed TCP connection with unread bytes may lose the answer.
func TestErrorsOfDisks(t *testing.T) {
	remote, _ := remoteAgent(t)
	node := remote.service
	var got bytes.Buffer
	checkIntact(t, node.Disks().SendDisk(t.Context(), "echo", bytes.NewReader(large), &got))
	if !bytes.Equal(got.Bytes(), large) {
		t.Errorf("%d of %d bytes came before the error", got.Len(), len(large))
	}
	checkIntact(t, node.Disks().SendDisk(t.Context(), "refuse", bytes.NewReader(large), &got))
	checkIntact(t, node.Disks().ReceiveDisk(t.Context(), "f1", bytes.NewReader(large)))
}

func testBackupStore(t *testing.T, node model.NodeService, _ *fakeAgent) {
	store, largest, listed := node.BackupStore(), large[:model.MaxObjectBytes], map[string]int64{}
	checkIntact(t, store.Put(t.Context(), "a/b", largest))
	if got, err := store.Get(t.Context(), "a/b"); err != nil || !bytes.Equal(got, largest) {
		t.Errorf("got %d bytes: %v", len(got), err)
	}
	checkIntact(t, store.List(t.Context(), "a", func(name string, size int64) error { listed[name] = size; return nil }))
	if len(listed) != 1 || listed["a/b"] != 7 {
		t.Errorf("listed %v", listed)
	}
}

func TestHostileBackupNode(t *testing.T) {
	answering := func(text string) model.ObjectStore {
		return throughServer(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, text) })).BackupStore()
	}
	if _, err := answering(string(large[:model.MaxObjectBytes+1])).Get(t.Context(), "a/b"); err == nil {
		t.Error("too large an object is accepted")
	}
	for _, line := range []string{"other/b 1\n", "a/b -1\n", "a/b\n", "a/b 1", "a/" + strings.Repeat("b", maxObjectLine) + " 1\n"} {
		if answering(line).List(t.Context(), "a", func(string, int64) error { return nil }) == nil {
			t.Errorf("the line %.20q is accepted", line)
		}
	}
}
