package backupstore

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	"berth/model"
)

const (
	snapshotsDir = "snapshots"

	// Retention, which applies to each series separately.
	recentSnapshots = 3 // keep this many of the newest snapshots
	snapshotHours   = 6 // keep the last snapshot of each hour, for this many hours
	snapshotDays    = 7 // keep the last snapshot of each day, for this many days
)

// Snapshots holds the snapshots of cluster state in a store. They are grouped into series. Each cluster has its own
// series, and starts a new one after each restore, so neither a new cluster nor a mistaken restore can displace an
// existing snapshot.
type Snapshots struct{ *sealedDir }

// OpenSnapshots returns the snapshots in a store. It doesn't contact the store.
func OpenSnapshots(store model.ObjectStore, keys Keys) *Snapshots {
	return &Snapshots{newSealedDir(store, keys, snapshotsDir)}
}

// Snapshot describes a stored snapshot file. The file is split into parts, and this description is written after them
// as the head object, so a snapshot that has a head is complete.
type Snapshot struct {
	Format int                  `json:"format"`
	ID     string               `json:"id"`
	Header model.SnapshotHeader `json:"header"`
	Parts  int                  `json:"parts"`
	Target string               `json:"target,omitempty"` // identifies the store, as in model.Backup
	Claim  string               `json:"claim,omitempty"`  // ID of the writing cluster's model.BucketClaim
	dir    string               // SERIES/SNAPSHOT
}

// Save stores the file that write produces, and then deletes old snapshots of the same series.
//
// It returns the snapshot's directory, which can be passed to Has.
func (s *Snapshots) Save(
	ctx context.Context, cluster *model.Cluster, target string, header model.SnapshotHeader,
	write func(io.Writer) error,
) (string, error) {
	// The incarnation changes with each restore, so it identifies the series.
	since := max(0, cluster.IncarnationSince.Unix()) // Unix is negative for the zero time
	series := fmt.Sprintf("%s-%d-%d", cluster.ID, cluster.Incarnation, since)
	id := strings.ToLower(rand.Text()[:10])
	name := fmt.Sprintf("%020d-%s-%s", header.Index, header.TakenAt.UTC().Format("20060102-150405"), id)
	dir := series + "/" + name

	parts, err := writeParts(dir, write, func(name string, part []byte) error { return s.put(ctx, name, part) })
	if err != nil {
		return "", err
	}

	snapshot := Snapshot{
		Format: formatVersion,
		ID:     id,
		Header: header,
		Parts:  parts,
		Target: target,
	}
	if cluster.Bucket != nil {
		snapshot.Claim = cluster.Bucket.Claim.ID
	}

	data, err := json.Marshal(snapshot)
	if err != nil {
		return "", err
	}
	if err := s.put(ctx, dir+"/"+streamHead, data); err != nil {
		return "", err
	}
	if err := s.store.Sync(ctx); err != nil {
		return "", err
	}
	return dir, s.pruneSeries(ctx, series, name)
}

// Has reports whether the store contains the snapshot that Save wrote to dir.
func (s *Snapshots) Has(ctx context.Context, dir string) (bool, error) {
	_, err := s.store.Get(ctx, s.prefix+dir+"/"+streamHead)
	if model.CodeOf(err) == model.CodeNotFound {
		return false, nil
	}
	return err == nil, err
}

// pruneSeries deletes old and incomplete snapshots. newest is the name of the snapshot that was just saved.
func (s *Snapshots) pruneSeries(ctx context.Context, series, newest string) error {
	// Collect the objects that are candidates for deletion, keyed by snapshot name.
	heads := map[string][]string{}
	parts := map[string][]string{}
	err := s.list(ctx, series, maxListObjects, func(snapshot, name string, _ int64) error {
		if snapshot > newest {
			return nil // a later Raft leader wrote this snapshot, and may still be writing it
		}

		object := s.prefix + path.Join(series, snapshot, name)
		if name == streamHead {
			heads[snapshot] = []string{object}
		} else {
			parts[snapshot] = append(parts[snapshot], object)
		}
		return nil
	})
	if err != nil {
		return err
	}

	// Go from newest to oldest, and take the snapshots to keep off the list of candidates.
	complete := slices.Sorted(maps.Keys(heads))
	keptHours := map[string]bool{}
	keptDays := map[string]bool{}
	for i, snapshot := range slices.Backward(complete) {
		_, taken, _ := strings.Cut(snapshot, "-") // INDEX-YYYYMMDD-HHMMSS-ID
		day := fmt.Sprintf("%.8s", taken)         // YYYYMMDD
		hour := fmt.Sprintf("%.11s", taken)       // YYYYMMDD-HH

		recent := i >= len(complete)-recentSnapshots
		hourly := !keptHours[hour] && len(keptHours) < snapshotHours
		daily := !keptDays[day] && len(keptDays) < snapshotDays
		if recent || hourly || daily {
			keptHours[hour] = true
			keptDays[day] = true
			delete(heads, snapshot)
			delete(parts, snapshot)
		}
	}

	// Always keep the snapshot that was just saved, even if its head is missing from the listing.
	delete(parts, newest)

	// Heads go first, so a half-deleted snapshot doesn't look complete.
	groups := slices.Collect(maps.Values(heads))
	groups = slices.AppendSeq(groups, maps.Values(parts))
	return s.deleteInOrder(ctx, groups...)
}

// Load writes a snapshot's content to file.
func (s *Snapshots) Load(ctx context.Context, snapshot Snapshot, file io.Writer) error {
	return s.readParts(ctx, snapshot.dir, snapshot.Parts, file)
}
