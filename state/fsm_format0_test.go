package state

import (
	"bytes"
	"compress/gzip"
	"io"
	"os"
	"testing"

	"berth/state/format0"
	"berth/state/memdb"
)

// TestFormat0Invariants requires that the states of format 0 satisfy today's invariants once they're converted. The
// other tests of the conversion are in package format0, which can't reach the invariants.
func TestFormat0Invariants(t *testing.T) {
	compressed := must(os.ReadFile("format0/testdata/states.cbor.gz"))
	content := must(io.ReadAll(must(gzip.NewReader(bytes.NewReader(compressed)))))
	var states []struct {
		Name     string
		Snapshot []byte
	}
	err := memdb.Unmarshal(content, &states)
	if err != nil || len(states) == 0 {
		t.Fatalf("%d states: %v", len(states), err)
	}

	for _, old := range states {
		s := New()
		converted := must(format0.Convert(old.Snapshot))
		if err := s.Restore(bytes.NewReader(converted)); err != nil {
			t.Fatalf("%s: %v", old.Name, err)
		}
		if !bytes.Equal(snapshotOf(t, s), converted) {
			t.Errorf("%s: the restored state differs from the converted one", old.Name)
		}
		if err := invariants(s.View(), s.View(), nil); err != nil {
			t.Errorf("%s: %v", old.Name, err)
		}
	}
}
