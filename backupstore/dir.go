package backupstore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"berth/internal/disktally"
	"berth/internal/durablefile"
	"berth/internal/words"
	"berth/model"
)

const (
	// maxReserveBytes is the disk space that a Dir leaves free, so that backups can't keep the node from accepting
	// workloads (see agent/hostcheck). A Dir leaves a fifth of the disk free instead, if that is less.
	maxReserveBytes = 4 << 30

	// A draft is the temporary file that Put writes and then renames.
	draftPattern   = ".new-*"
	maxDraftAge    = time.Hour
	renameAttempts = 5

	// readDirBatch is how many directory entries are read at a time.
	readDirBatch = 1024
)

// Dir is a model.ObjectStore with a file for each object. It is safe for concurrent use.
type Dir struct {
	root   string
	statfs func(string, *unix.Statfs_t) error // unix.Statfs, except in tests

	scanOnce sync.Once       // registers the existing directories with size, on the first call to Bytes
	size     disktally.Tally // total size of the directories that contain objects

	mu       sync.Mutex      // guards unsynced, and keeps Delete from removing a directory that Put is about to use
	unsynced map[string]bool // directories with new entries since the last Sync
}

// NewDir returns a store in the directory root. The first Put creates the directory.
func NewDir(root string) *Dir {
	return &Dir{root: root, statfs: unix.Statfs, unsynced: map[string]bool{}}
}

func (d *Dir) pathOf(name string) string { return filepath.Join(d.root, name) }

// Bytes returns the size of all objects. Only the first call reads the whole store.
func (d *Dir) Bytes() int64 {
	d.scanOnce.Do(func() { d.addDirs(d.root) })
	return d.size.Bytes()
}

// addDirs walks the tree at dir, and registers each directory that contains files with d.size. It skips
// directories that it can't read.
func (d *Dir) addDirs(dir string) {
	file, err := os.Open(dir)
	if err != nil {
		return
	}
	defer file.Close()

	for {
		entries, _ := file.ReadDir(readDirBatch) // the end of the directory and an error both yield no entries
		if len(entries) == 0 {
			return
		}

		for _, entry := range entries {
			if entry.IsDir() {
				d.addDirs(filepath.Join(dir, entry.Name()))
			} else {
				d.size.Changed(dir)
			}
		}
	}
}

// Put implements model.ObjectStore. It syncs the data to disk before giving the object its name. That way, a listed
// object is complete even after a power failure, and dirty pages can't pile up and delay a sync of the Raft log.
func (d *Dir) Put(ctx context.Context, name string, data []byte) error {
	if err := errors.Join(ctx.Err(), checkObject(name, data)); err != nil {
		return err
	}
	if err := os.MkdirAll(d.root, 0o700); err != nil {
		return err
	}

	// The claim (the object that names the cluster that owns the store) is written even if the disk is nearly full,
	// because a new owner can't delete anything until its claim is in place.
	if name != claimObject {
		if err := d.checkSpace(int64(len(data))); err != nil {
			return err
		}
	}

	draft, err := os.CreateTemp(d.root, draftPattern)
	if err != nil {
		return err
	}

	_, err = draft.Write(data)
	err = errors.Join(err, draft.Sync(), draft.Close())
	if err == nil {
		err = d.renameDraft(draft.Name(), name)
	}
	if err != nil {
		os.RemoveAll(draft.Name()) // if this fails, a later Delete removes the draft
	}
	return err
}

// checkSpace returns an error if writing needed bytes would leave too little free space. See maxReserveBytes.
func (d *Dir) checkSpace(needed int64) error {
	var disk unix.Statfs_t
	if err := d.statfs(d.root, &disk); err != nil {
		return err
	}

	free := int64(disk.Bavail) * disk.Bsize
	reserve := min(maxReserveBytes, int64(disk.Blocks)*disk.Bsize/5)
	if free-needed < reserve {
		return model.Errorf(model.CodeConflict, "backup disk is full: %s has %s free, and %s is reserved for the node",
			d.root, words.Bytes(free), words.Bytes(reserve))
	}
	return nil
}

// renameDraft moves a draft into place as the named object, and records which directories Sync has to flush.
func (d *Dir) renameDraft(draft, name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	for dir := name; dir != "."; {
		dir = path.Dir(dir)
		d.unsynced[dir] = true
	}
	d.unsynced[".."] = true // the root's parent, because the root may be new too
	defer d.size.Changed(d.pathOf(path.Dir(name)))

	// Retry, because another Dir with the same root, perhaps on another server, may remove the new directory while
	// it's still empty.
	var err error
	for range renameAttempts {
		err = os.MkdirAll(d.pathOf(path.Dir(name)), 0o700)
		if err == nil {
			err = os.Rename(draft, d.pathOf(name))
		}
		if !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	return err
}

// Sync flushes the directories that Put has changed, so that new objects survive a power failure.
func (d *Dir) Sync(context.Context) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	for dir := range d.unsynced {
		err := durablefile.SyncDir(d.pathOf(dir))
		if ignoreMissing(err) != nil {
			return err
		}
		delete(d.unsynced, dir)
	}
	return nil
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Get implements model.ObjectStore.
func (d *Dir) Get(ctx context.Context, name string) ([]byte, error) {
	if err := errors.Join(ctx.Err(), checkNames(name)); err != nil {
		return nil, err
	}

	file, err := os.Open(d.pathOf(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, notFoundError(name)
	}
	if err != nil {
		return nil, err
	}
	defer file.Close()

	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	return readObject(file, info.Size())
}

// readObject reads an object's content. It truncates an oversized object, which then fails to decrypt and is reported
// as damaged.
func readObject(from io.Reader, expectedBytes int64) ([]byte, error) {
	capacity := clampObjectSize(expectedBytes) + bytes.MinRead
	data := bytes.NewBuffer(make([]byte, 0, capacity))
	_, err := data.ReadFrom(io.LimitReader(from, model.MaxObjectBytes))
	return data.Bytes(), err
}

// List implements model.ObjectStore. Unlike filepath.WalkDir, it never holds a whole directory in memory.
func (d *Dir) List(ctx context.Context, dir string, visit func(name string, bytes int64) error) error {
	if err := checkNames(dir); err != nil {
		return err
	}

	file, err := os.Open(d.pathOf(dir))
	if err != nil {
		return ignoreMissing(err)
	}
	defer file.Close()

	for ctx.Err() == nil {
		entries, err := file.Readdir(readDirBatch)
		if errors.Is(err, io.EOF) || errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}

		for _, entry := range entries {
			if !isValidElement(entry.Name()) {
				continue
			}

			name := dir + "/" + entry.Name()
			switch {
			case entry.IsDir():
				err = d.List(ctx, name, visit)
			case entry.Mode().IsRegular():
				err = visit(name, entry.Size())
			}
			if err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

// Delete implements model.ObjectStore. It also removes empty directories, and drafts left behind by a crash.
func (d *Dir) Delete(ctx context.Context, names ...string) error {
	if err := errors.Join(ctx.Err(), checkNames(names...)); err != nil {
		return err
	}

	for _, name := range names {
		err := os.Remove(d.pathOf(name))
		if ignoreMissing(err) != nil {
			return err
		}

		parent := path.Dir(name)
		d.size.Changed(d.pathOf(parent))
		d.removeEmptyDirs(parent)
	}

	// Keep recent drafts, because a Put may still be writing them.
	drafts, err := fs.Glob(os.DirFS(d.root), draftPattern)
	if err != nil {
		return err
	}
	for _, draft := range drafts {
		info, err := os.Stat(d.pathOf(draft))
		if err == nil && time.Since(info.ModTime()) > maxDraftAge {
			os.RemoveAll(d.pathOf(draft)) // if this fails, the next Delete tries again
		}
	}
	return nil
}

// removeEmptyDirs removes dir and its parents below the root, stopping at the first one that isn't empty.
func (d *Dir) removeEmptyDirs(dir string) {
	d.mu.Lock()
	defer d.mu.Unlock()

	for dir != "." {
		if err := unix.Rmdir(d.pathOf(dir)); err != nil {
			return
		}
		dir = path.Dir(dir)
	}
}
