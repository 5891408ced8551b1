package cluster

import (
	"bytes"
	"crypto/sha256"
	"io"
	"strings"
	"testing"

	"berth/cluster/raftstore"
	"berth/state"
)

// A snapshot of a newer leader ends the server, without the advice for damage, which would cost the server its log.
func TestNewerSnapshotEndsServer(t *testing.T) {
	content := []byte("berth-snapshot\x63 in a form of the future")
	sum := sha256.Sum256(content)
	for damaged, snapshot := range map[bool][]byte{false: append(bytes.Clone(content), sum[:]...), true: append(content, make([]byte, len(sum))...)} {
		f := &fsm{store: state.New(), fatal: newFatalError()}
		err := new(savedJoinState).withAdvice(raftstore.Untrusted(f.Restore(io.NopCloser(bytes.NewReader(snapshot)))))
		text := err.Error()
		if strings.Contains(text, "cluster version 99") == damaged || strings.Contains(text, "is corrupt") != damaged ||
			strings.Contains(text, shownRestoreAdvice) != damaged || (f.fatal.Get() == nil) != damaged {
			t.Errorf("damaged: %t: %v; fatal: %v", damaged, err, f.fatal.Get())
		}
	}
}
