package backupstore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"path"
	"slices"
	"strings"

	"berth/model"
)

// Catalog lists what a store contains. It's for reading backups without a running cluster.
type Catalog[T any] struct {
	Items []T

	// Unreadable has an error for each item that was left out because it's damaged or needs a different key.
	Unreadable []error
}

// StoredBackup is a complete backup of a volume in a store.
type StoredBackup struct {
	Volume string
	Ref
	Description
	DataMiB int64
}

// FindBackups returns the backups of all volumes, sorted by workspace, instance and time.
func FindBackups(ctx context.Context, store model.ObjectStore, keys Keys) (Catalog[StoredBackup], error) {
	pattern := "*/" + listName("*", headPrefix+"*")
	found, err := readCatalog(ctx, store, volumesDir, pattern, func(name string) (StoredBackup, error) {
		elements := strings.Split(name, "/") // VOLUME/lists/ID/head-SUM
		backup := StoredBackup{
			Volume: elements[0],
			Ref:    Ref{ID: elements[2], Sum: strings.TrimPrefix(elements[3], headPrefix)},
		}

		h, err := OpenVolume(store, keys, backup.Volume).readHead(ctx, backup.Ref)
		if err != nil {
			return backup, err
		}
		backup.Description = h.Description
		backup.DataMiB = h.DataMiB
		return backup, nil
	})

	slices.SortFunc(found.Items, func(a, b StoredBackup) int {
		return cmp.Or(
			cmp.Compare(a.Workspace, b.Workspace),
			cmp.Compare(a.Instance, b.Instance),
			a.CreatedAt.Compare(b.CreatedAt),
		)
	})
	return found, err
}

// FindOutputs returns all stored outputs (logs, results, uploads and blobs), sorted by workspace, name and time.
func FindOutputs(ctx context.Context, store model.ObjectStore, keys Keys) (Catalog[*Output], error) {
	outputs := OpenOutputs(store, keys)
	found, err := readCatalog(ctx, store, outputsDir, "*/*/"+streamHead, func(name string) (*Output, error) {
		elements := strings.Split(name, "/") // ID/DIR/head
		return outputs.Open(ctx, elements[0], elements[1])
	})

	slices.SortFunc(found.Items, func(a, b *Output) int {
		return cmp.Or(
			cmp.Compare(a.Workspace, b.Workspace),
			cmp.Compare(a.Name, b.Name),
			a.CreatedAt.Compare(b.CreatedAt),
		)
	})
	return found, err
}

// FindSnapshots returns the state snapshots of all clusters, oldest first, with the snapshots of each series together.
// A series is the snapshots that one cluster took between two restores.
func FindSnapshots(ctx context.Context, store model.ObjectStore, keys Keys) (Catalog[Snapshot], error) {
	snapshots := OpenSnapshots(store, keys)
	found, err := readCatalog(ctx, store, snapshotsDir, "*/*/"+streamHead, func(name string) (Snapshot, error) {
		s := Snapshot{dir: path.Dir(name)} // name is SERIES/SNAPSHOT/head
		data, err := snapshots.get(ctx, name)
		if err != nil {
			return s, err
		}
		if err := json.Unmarshal(data, &s); err != nil || s.Format != formatVersion {
			return s, formatError(s.dir, s.Format)
		}
		return s, nil
	})

	// Within a series, sort by Raft index rather than time, because a clock may have been wrong. The directory name
	// starts with the index.
	slices.SortFunc(found.Items, func(a, b Snapshot) int { return cmp.Compare(a.dir, b.dir) })

	// Order the series by the time of their last snapshot.
	seriesEnd := map[string]int64{}
	for _, s := range found.Items {
		seriesEnd[path.Dir(s.dir)] = s.Header.TakenAt.Unix()
	}
	slices.SortStableFunc(found.Items, func(a, b Snapshot) int {
		return cmp.Compare(seriesEnd[path.Dir(a.dir)], seriesEnd[path.Dir(b.dir)])
	})
	return found, err
}

// readCatalog calls read for each object in dir whose relative name matches pattern, and collects the results. The
// callers' patterns match heads. A head is the object that describes a backup, and is written once that is complete.
func readCatalog[T any](
	ctx context.Context, store model.ObjectStore, dir, pattern string, read func(name string) (T, error),
) (Catalog[T], error) {
	var catalog Catalog[T]
	var names []string
	err := store.List(ctx, dir, func(name string, _ int64) error {
		matches, _ := path.Match(dir+"/"+pattern, name) // only fails for an invalid pattern
		if matches {
			names = append(names, strings.TrimPrefix(name, dir+"/"))
		}
		if len(names) > maxListObjects {
			return errLongListing
		}
		return nil
	})
	if err != nil {
		return catalog, err
	}

	for _, name := range names {
		item, err := read(name)
		if errors.Is(err, ErrDamaged) {
			catalog.Unreadable = append(catalog.Unreadable, err)
			continue
		}
		if err != nil {
			return catalog, err
		}
		catalog.Items = append(catalog.Items, item)
	}
	return catalog, nil
}
