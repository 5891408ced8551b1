// Package snapshots writes the cluster state to a snapshot file, on demand or on a schedule, and restores from one.
package snapshots

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"time"

	"berth/model"
	"berth/model/snapshotfile"
	"berth/state"
	"berth/state/format0"
)

// File is a snapshot that's ready to be written: a header, followed by the encoded state. It can be written any number
// of times.
type File struct {
	Header      model.SnapshotHeader
	state       *state.Snapshot
	headerLines []byte
}

// New prepares a snapshot of the state in view, taken in the given Raft term. It encodes the whole state once, to
// compute the size and checksum for the header. Write encodes the state again, so that the encoded form is never held
// in memory.
func New(view state.View, term uint64, now time.Time) (*File, error) {
	c := view.Cluster()
	if c == nil {
		return nil, errors.New("the cluster has no state yet")
	}

	f := &File{state: view.Snapshot()}
	sum := sha256.New()
	size := &byteCounter{}
	if err := f.state.Write(io.MultiWriter(sum, size)); err != nil {
		return nil, err
	}

	f.Header = model.SnapshotHeader{
		Cluster:     c.ID,
		Name:        c.Name,
		Incarnation: c.Incarnation,
		Version:     c.Version,
		Release:     releaseOf(view),
		Index:       view.Index(),
		Term:        term,
		TakenAt:     now.UTC().Truncate(time.Second),
		Keys:        append([]string{}, view.SealingKeys()...),
		Contents:    view.Contents(),
		Bytes:       size.n,
		SHA256:      hex.EncodeToString(sum.Sum(nil)),
	}

	headerLines, err := snapshotfile.EncodeHeader(f.Header)
	if err != nil {
		return nil, err
	}
	f.headerLines = headerLines
	return f, nil
}

// releaseOf returns the berthd release that the servers run. During an upgrade, it's the release of the server that
// supports the lowest cluster version (the version of the data format).
func releaseOf(view state.View) string {
	var oldest model.NodeFacts
	for n := range view.Nodes() {
		if n.Role != model.NodeServer || n.Facts.ClusterVersion < view.Cluster().Version {
			continue // a worker, or a server whose reported version is unknown or too old for this cluster
		}
		if format0.IsRelease(n.Facts.Version) {
			continue // it hasn't reported since the upgrade, and its name would mark the file as format 0
		}
		noneYet := oldest.ClusterVersion == 0
		if noneYet || n.Facts.ClusterVersion < oldest.ClusterVersion {
			oldest = n.Facts
		}
	}
	return oldest.Version
}

// byteCounter is an io.Writer that only counts the bytes written to it.
type byteCounter struct{ n int64 }

func (c *byteCounter) Write(p []byte) (int, error) {
	c.n += int64(len(p))
	return len(p), nil
}

// Write writes the header and the state.
func (f *File) Write(w io.Writer) error {
	if _, err := w.Write(f.headerLines); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	return f.state.Write(w)
}
