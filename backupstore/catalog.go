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

// StoredBackup is a complete backup in a store.
type StoredBackup struct {
	Volume string
	Ref
	Description
	DataMiB int64
}

// FindBackups returns the backups of all volumes, sorted by workspace, instance and time.
func FindBackups(ctx context.Context, store model.ObjectStore, keys Keys) (Catalog[StoredBackup], error) {
	found, err := readCatalog(ctx, store, volumesFolder, "*/"+listName("*", headPrefix+"*"), func(name string) (StoredBackup, error) {
		elements := strings.Split(name, "/")
		c := StoredBackup{Volume: elements[0], Ref: Ref{elements[2], strings.TrimPrefix(elements[3], headPrefix)}}
		h, err := OpenVolume(store, keys, c.Volume).readHead(ctx, c.Ref)
		if err == nil {
			c.Description = h.Description
			c.DataMiB = h.DataMiB
		}
		return c, err
	})

	slices.SortFunc(found.Items, func(a, b StoredBackup) int {
		return cmp.Or(cmp.Compare(a.Workspace, b.Workspace), cmp.Compare(a.Instance, b.Instance), a.CreatedAt.Compare(b.CreatedAt))
	})
	return found, err
}

// FindOutputs returns all stored outputs, sorted by workspace, name and time.
func FindOutputs(ctx context.Context, store model.ObjectStore, keys Keys) (Catalog[*Output], error) {
	folder := OpenOutputs(store, keys)
	found, err := readCatalog(ctx, store, outputsFolder, "*/*/"+streamHead, func(name string) (*Output, error) {
		elements := strings.Split(name, "/")
		return folder.Open(ctx, elements[0], elements[1])
	})

	slices.SortFunc(found.Items, func(a, b *Output) int {
		return cmp.Or(cmp.Compare(a.Workspace, b.Workspace), cmp.Compare(a.Name, b.Name), a.CreatedAt.Compare(b.CreatedAt))
	})
	return found, err
}

// FindSnapshots returns the snapshots of all clusters, oldest first.
func FindSnapshots(ctx context.Context, store model.ObjectStore, keys Keys) (Catalog[Snapshot], error) {
	folder := OpenSnapshots(store, keys)
	found, err := readCatalog(ctx, store, snapshotsFolder, "*/*/"+streamHead, func(name string) (Snapshot, error) {
		s := Snapshot{folder: path.Dir(name)}
		data, err := folder.get(ctx, name)
		if err == nil && (json.Unmarshal(data, &s) != nil || s.Format != formatVersion) {
			err = formatError(s.folder, s.Format)
		}
		return s, err
	})

	// Within a series, sort by Raft index rather than time, because a clock may have been wrong. The directory name
	// starts with the index.
	slices.SortFunc(found.Items, func(a, b Snapshot) int { return cmp.Compare(a.folder, b.folder) })
	endOf := map[string]int64{}
	for _, s := range found.Items {
		endOf[path.Dir(s.folder)] = s.Header.TakenAt.Unix()
	}

	slices.SortStableFunc(found.Items, func(a, b Snapshot) int { return cmp.Compare(endOf[path.Dir(a.folder)], endOf[path.Dir(b.folder)]) })
	return found, err
}

// readCatalog calls read for each object in folder whose relative name matches pattern, and collects the results.
func readCatalog[T any](ctx context.Context, store model.ObjectStore, folder, pattern string, read func(name string) (T, error)) (c Catalog[T], err error) {
	var names []string
	err = store.List(ctx, folder, func(name string, _ int64) error {
		if matches, _ := path.Match(folder+"/"+pattern, name); matches { // the pattern is valid
			names = append(names, strings.TrimPrefix(name, folder+"/"))
		}
		if len(names) > maxListObjects {
			return errLongListing
		}
		return nil
	})
	if err != nil {
		return c, err
	}

	for _, name := range names {
		switch item, err := read(name); {
		case errors.Is(err, ErrDamaged):
			c.Unreadable = append(c.Unreadable, err)
		case err != nil:
			return c, err
		default:
			c.Items = append(c.Items, item)
		}
	}
	return c, nil
}
