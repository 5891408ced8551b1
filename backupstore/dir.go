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
	// A Dir leaves 4 GiB free, or a fifth of a small disk. That is more than a node needs to accept runs (agent/hostcheck).
	maxReserveBytes = 4 << 30
	draftPattern    = ".new-*"
	maxDraftAge     = time.Hour
	renameAttempts  = 5
)

// Dir is a model.ObjectStore with a file for each object. It is safe for concurrent use.
type Dir struct {
	root   string
	statfs func(string, *unix.Statfs_t) error

	findFolders sync.Once
	size        disktally.Tally // of the folders with objects

	mu       sync.Mutex      // also keeps Delete from removing a folder that Put is about to use
	unsynced map[string]bool // folders with new entries
}

// NewDir returns the store in a directory, which the first Put creates.
func NewDir(root string) *Dir {
	return &Dir{root: root, statfs: unix.Statfs, unsynced: map[string]bool{}}
}

func (d *Dir) pathOf(name string) string { return filepath.Join(d.root, name) }

// Bytes returns the size of all objects. Only the first call reads the whole store.
func (d *Dir) Bytes() int64 {
	d.findFolders.Do(func() { d.addFolders(d.root) })
	return d.size.Bytes()
}

func (d *Dir) addFolders(folder string) {
	dir, err := os.Open(folder)
	if err != nil {
		return
	}
	defer dir.Close()

	for entries, _ := dir.ReadDir(1024); len(entries) > 0; entries, _ = dir.ReadDir(1024) {
		for _, entry := range entries {
			if entry.IsDir() {
				d.addFolders(filepath.Join(folder, entry.Name()))
			} else {
				d.size.Changed(folder)
			}
		}
	}
}

// Put writes the data through to the disk before the object gets its name. So a listed object is complete even after a
// power failure, and no dirty pages pile up, behind which a sync of the Raft log would wait.
func (d *Dir) Put(ctx context.Context, name string, data []byte) error {
	if err := errors.Join(ctx.Err(), checkObject(name, data)); err != nil {
		return err
	}
	if err := os.MkdirAll(d.root, 0o700); err != nil {
		return err
	}

	// The claim may use the reserve, because a new owner can't delete anything until the claim is written.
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
	if err = errors.Join(err, draft.Sync(), draft.Close()); err == nil {
		err = d.renameDraft(draft.Name(), name)
	}
	if err != nil {
		os.RemoveAll(draft.Name())
	}
	return err
}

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

func (d *Dir) renameDraft(draft, name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	for folder := name; folder != "."; {
		folder = path.Dir(folder)
		d.unsynced[folder] = true
	}
	d.unsynced[".."] = true // the root may be new too
	defer d.size.Changed(d.pathOf(path.Dir(name)))

	// Another Dir on the same directory, perhaps on another server, may remove the folder while it's still empty.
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

// Sync makes the names of the objects durable.
func (d *Dir) Sync(context.Context) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	for folder := range d.unsynced {
		if err := ignoreMissing(durablefile.SyncFolder(d.pathOf(folder))); err != nil {
			return err
		}
		delete(d.unsynced, folder)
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

// readObject cuts an object that is too large. The decryption then reports the damage.
func readObject(from io.Reader, expectedBytes int64) ([]byte, error) {
	data := bytes.NewBuffer(make([]byte, 0, min(max(expectedBytes, 0), model.MaxObjectBytes)+bytes.MinRead))
	_, err := data.ReadFrom(io.LimitReader(from, model.MaxObjectBytes))
	return data.Bytes(), err
}

// List implements model.ObjectStore. Unlike filepath.WalkDir, it never has a whole folder in memory.
func (d *Dir) List(ctx context.Context, folder string, visit func(name string, bytes int64) error) error {
	if err := checkNames(folder); err != nil {
		return err
	}

	dir, err := os.Open(d.pathOf(folder))
	if err != nil {
		return ignoreMissing(err)
	}
	defer dir.Close()

	for ctx.Err() == nil {
		entries, err := dir.Readdir(1024)
		if errors.Is(err, io.EOF) || errors.Is(err, fs.ErrNotExist) {
			return nil
		}

		for _, entry := range entries {
			switch name := folder + "/" + entry.Name(); {
			case err != nil || !isValidElement(entry.Name()):
			case entry.IsDir():
				err = d.List(ctx, name, visit)
			case entry.Mode().IsRegular():
				err = visit(name, entry.Size())
			}
		}

		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// Delete also removes empty folders, and the drafts that a crash has left.
func (d *Dir) Delete(ctx context.Context, names ...string) error {
	if err := errors.Join(ctx.Err(), checkNames(names...)); err != nil {
		return err
	}

	for _, name := range names {
		if err := ignoreMissing(os.Remove(d.pathOf(name))); err != nil {
			return err
		}
		d.size.Changed(d.pathOf(path.Dir(name)))
		d.removeEmptyFolders(path.Dir(name))
	}

	drafts, err := fs.Glob(os.DirFS(d.root), draftPattern)
	for _, draft := range drafts {
		if info, err := os.Stat(d.pathOf(draft)); err == nil && time.Since(info.ModTime()) > maxDraftAge {
			os.RemoveAll(d.pathOf(draft))
		}
	}
	return err
}

func (d *Dir) removeEmptyFolders(folder string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for folder != "." && unix.Rmdir(d.pathOf(folder)) == nil {
		folder = path.Dir(folder)
	}
}
