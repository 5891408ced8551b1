package backupstore

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"berth/model"
)

// A backup directory (backups.dir in berthd.toml) takes the place of the cluster's bucket. It's on a disk or a network
// share that may not be mounted. In that case its path is an empty directory on the root disk, which berth must not
// fill up or mistake for a store that has lost its backups.
//
// To tell the two apart, berth looks for the claim: the file in the store that names the cluster that owns it.

// CheckMounted returns an error if a backup directory is on the root filesystem, or on the same one as dataDir. The
// directory doesn't have to exist yet.
func CheckMounted(dir, dataDir string) error {
	device, err := deviceOf(dir)
	if err != nil {
		return err
	}

	for _, other := range []string{"/", dataDir} {
		otherDevice, err := deviceOf(other)
		if err != nil {
			return err
		}
		if device == otherDevice {
			const format = "backup directory %s isn't mounted: it's on the same filesystem as %s"
			return model.Errorf(model.CodeConflict, format, dir, other).
				Advise("Mount a second disk or a network share there")
		}
	}
	return nil
}

// deviceOf returns the device number of the filesystem that contains path, or would contain it if it existed.
func deviceOf(path string) (uint64, error) {
	for {
		var stat unix.Stat_t
		err := unix.Stat(path, &stat)
		if err == nil {
			return stat.Dev, nil
		}
		if !errors.Is(err, fs.ErrNotExist) || path == filepath.Dir(path) {
			return 0, &fs.PathError{Op: "stat", Path: path, Err: err}
		}
		path = filepath.Dir(path)
	}
}

// ClaimDirectory checks that an unused backup directory works, and writes its first claim. Call CheckMounted first.
func ClaimDirectory(ctx context.Context, dir string, claim model.BucketClaim) error {
	store := NewDir(dir)
	if err := Probe(ctx, store); err != nil {
		return err
	}

	data := must(json.Marshal(claim))
	if err := store.Put(ctx, claimObject, data); err != nil {
		return err
	}
	return store.Sync(ctx)
}

// CheckClaimed returns an error unless some cluster has claimed the backup directory.
func CheckClaimed(dir string) error {
	_, err := os.Stat(filepath.Join(dir, claimObject))
	if errors.Is(err, fs.ErrNotExist) {
		return model.Errorf(model.CodeConflict, "backup directory %s isn't mounted, or its backups are gone", dir).
			Advise("Mount it. If you replaced the disk, start over on the new one: `%s`", model.TakeOverCommand)
	}
	return err
}

// mountedDir wraps a Dir so that calls fail if the directory hangs, or if its claim is missing because the disk isn't
// mounted. Put checks the claim before it writes. Delete, Sync and a failed Get check it afterward, so that an unmount
// during the call can't make objects look lost. List checks it both before and afterward.
type mountedDir struct{ dir *Dir }

func (m mountedDir) Put(ctx context.Context, name string, data []byte) error {
	data = slices.Clone(data) // the write may outlive this call
	return UnlessHung(ctx, m.dir.root, func() error {
		if err := CheckClaimed(m.dir.root); err != nil {
			return err
		}
		return m.dir.Put(ctx, name, data)
	})
}

func (m mountedDir) Get(ctx context.Context, name string) ([]byte, error) {
	var data []byte
	err := UnlessHung(ctx, m.dir.root, func() (err error) {
		data, err = m.dir.Get(ctx, name)
		if err != nil {
			return m.checkAfter(err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return data, nil
}

// List calls visit in the caller's goroutine, so an abandoned listing can't call it after List has returned.
func (m mountedDir) List(ctx context.Context, dir string, visit func(name string, bytes int64) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	type object struct {
		name  string
		bytes int64
	}
	objects := make(chan object)
	send := func(name string, bytes int64) error {
		select {
		case objects <- object{name, bytes}:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	done, err := startCall(m.dir.root, func() error {
		if err := CheckClaimed(m.dir.root); err != nil {
			return err
		}
		return m.checkAfter(m.dir.List(ctx, dir, send))
	})
	if err != nil {
		return err
	}

	for {
		select {
		case o := <-objects:
			if err := visit(o.name, o.bytes); err != nil {
				return err
			}
		case err := <-done:
			return err
		case <-time.After(hangTimeout):
			return hungError(m.dir.root)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (m mountedDir) Delete(ctx context.Context, names ...string) error {
	names = slices.Clone(names) // the deletion may outlive this call
	return UnlessHung(ctx, m.dir.root, func() error { return m.checkAfter(m.dir.Delete(ctx, names...)) })
}

func (m mountedDir) Sync(ctx context.Context) error {
	return UnlessHung(ctx, m.dir.root, func() error { return m.checkAfter(m.dir.Sync(ctx)) })
}

// checkAfter is called with the result of an operation that has just finished. It returns that result, or a "not
// mounted" error if the directory's claim is gone.
func (m mountedDir) checkAfter(result error) error {
	if err := CheckClaimed(m.dir.root); err != nil {
		return err
	}
	return result
}
