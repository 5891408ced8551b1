package recovery

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"berth/backupstore"
	"berth/internal/message"
	"berth/model"
)

// Source is a backup store that is read directly, without a running cluster.
type Source struct {
	model.ObjectStore
	Place string // the URL of a bucket, or the absolute path of a directory

	accessKey, secretKey string // empty for a directory
}

// OpenSource opens the backup store at place, which is a bucket URL or a directory. It reads a bucket's credentials
// from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
func OpenSource(place string) (s Source, err error) {
	if !strings.Contains(place, "://") {
		return openDirectory(place)
	}

	s.Place = place
	s.accessKey = os.Getenv("AWS_ACCESS_KEY_ID")
	s.secretKey = os.Getenv("AWS_SECRET_ACCESS_KEY")
	if s.accessKey == "" || s.secretKey == "" {
		return s, message.Errorf("missing bucket credentials").Advise("Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}

	s.ObjectStore, err = backupstore.OpenBucket(place, s.accessKey, s.secretKey)
	return s, err
}

func openDirectory(dir string) (Source, error) {
	if _, err := os.Stat(dir); err != nil {
		return Source{}, err
	}
	absolute, err := filepath.Abs(dir)
	if err != nil {
		return Source{}, err
	}
	return Source{ObjectStore: backupstore.NewDir(absolute), Place: absolute}, nil
}

// HasOwner reports whether only one cluster at a time can write to the store. That's true of a bucket and a backup
// directory, but not of the store that a node keeps for other nodes.
func (s Source) HasOwner() bool { return s.IsBucket() || backupstore.CheckClaimed(s.Place) == nil }

// IsBucket reports whether the store is a bucket rather than a directory.
func (s Source) IsBucket() bool { return s.accessKey != "" }

// ChooseSnapshot returns the snapshot with the given ID or, if id is empty, the newest one written by the store's
// owner. It fails rather than skip a corrupt snapshot, because an older snapshot may contain keys that have since been
// revoked. It also won't choose between snapshots of different clusters, because the newer cluster may be empty.
func (s Source) ChooseSnapshot(ctx context.Context, keys backupstore.Keys, id string) (backupstore.Snapshot, error) {
	const advice = "Choose a snapshot with --snapshot. To list them: `berthd backups ls %s`"
	var none backupstore.Snapshot

	found, err := backupstore.FindSnapshots(ctx, s, keys)
	if err != nil {
		return none, err
	}
	candidates := found.Items

	// The claim identifies the store's owner. A snapshot that's requested by ID doesn't need it to be readable.
	claim, claimErr := backupstore.ReadClaim(ctx, s)
	for _, snapshot := range candidates {
		if snapshot.ID == id {
			return snapshot, nil
		}
	}
	if claimErr != nil {
		return none, claimErr
	}

	if len(candidates) == 0 {
		if len(found.Unreadable) == 0 {
			return none, fmt.Errorf("no snapshots found in %s", s.Place)
		}
		return none, fmt.Errorf("can't decrypt any snapshot in %s: the key is for a different cluster or the snapshots are corrupt (%v)",
			s.Place, found.Unreadable[0])
	}
	if id != "" {
		return none, message.Errorf("snapshot %q not found", id).Advise(advice, s.Place)
	}

	// No ID was given, so choose the newest snapshot, unless there's doubt about which one that is.
	if len(found.Unreadable) > 0 {
		const format = "a snapshot in %s is corrupt and may be the latest (%v)"
		return none, message.Errorf(format, s.Place, found.Unreadable[0]).Advise(advice, s.Place)
	}

	// Prefer the current owner's snapshots, because a previous owner may have finished one after the takeover.
	var byOwner []backupstore.Snapshot
	for _, snapshot := range candidates {
		if snapshot.Claim == claim.ID {
			byOwner = append(byOwner, snapshot)
		}
	}
	if len(byOwner) > 0 {
		candidates = byOwner
	}

	for _, snapshot := range candidates {
		if snapshot.Header.Cluster != candidates[0].Header.Cluster {
			return none, message.Errorf("%s has snapshots from multiple clusters", s.Place).Advise(advice, s.Place)
		}
	}

	// The incarnation increases with each restore. Pick the last snapshot of the highest one.
	slices.SortStableFunc(candidates, func(a, b backupstore.Snapshot) int {
		return cmp.Compare(a.Header.Incarnation, b.Header.Incarnation)
	})
	return candidates[len(candidates)-1], nil
}
