package releases

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"berth/test/support/hosts"
	"berth/test/support/nextversion"
	"berth/test/support/tier"
)

// A single node skips versions. The berthd of each release is killed, and is replaced by the made-up next version, which
// is at least two cluster versions after the first release. The node takes one step to that version, and keeps its data.
func TestSkippedVersions(t *testing.T) {
	tier.Full(t, "hosts") // the made-up version shares few packages with the other builds
	tier.Invariant(t)

	// The programs must outlive each trial, because clearing its host runs berthd.
	old, next := t.TempDir(), t.TempDir()
	if err := nextversion.Build(next); err != nil {
		t.Fatal(err)
	}

	forEachRelease(t, func(tr *trial) {
		want := tr.recordedAnswers()
		tr.must(tr.release.Build(tr.Context(), old))
		tr.client.Bin = next

		tr.unpack()
		tr.host.Install(old)
		tr.startAfter(0)
		tr.host.Kill()

		tr.host.Install(next)
		tr.must(StartHost(tr.Context(), tr.host))
		tr.waitForSnapshotOfVersion(nextversion.ClusterVersion)
		tr.wantAnswers(want, "cluster_version", "modify_index")

		// The next start reads that snapshot.
		tr.host.Kill()
		tr.must(StartHost(tr.Context(), tr.host))
		tr.wantAnswers(want, "cluster_version", "modify_index")
		tr.run(tr.client, "admin cluster greet hello") // a command that needs the new cluster version
		tr.useInstances()
	})
}

// waitForSnapshotOfVersion waits until the host has a complete Raft snapshot of a state at a cluster version.
func (tr *trial) waitForSnapshotOfVersion(version uint64) {
	tr.Helper()
	header := binary.AppendUvarint([]byte("berth-snapshot"), version)
	tr.must(hosts.Eventually(tr.Context(), func(context.Context) error {
		files, err := filepath.Glob(filepath.Join(tr.host.Data(), "raft", "snapshots", "*[0-9]", "state.bin"))
		if err != nil {
			return err
		}

		for _, file := range files {
			content, err := os.ReadFile(file)
			if err != nil {
				return err
			}
			if bytes.Contains(content, header) {
				return nil
			}
		}
		return fmt.Errorf("no snapshot of cluster version %d among %v", version, files)
	}))
}
