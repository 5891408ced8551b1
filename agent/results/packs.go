package results

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"berth/internal/durablefile"
	"berth/runtime"
	"berth/runtime/resultfiles"
)

// packLimits keep packing to a few milliseconds.
var packLimits = resultfiles.Limits{Entries: 256, Bytes: 1 << 20}

// uncountedBytes is how much of a pack is overhead, like a volume's label. Usage is in whole MiB, and most packs are tiny.
const uncountedBytes = 16 << 10

// Packs keeps a copy of each volume's results, if they're small, so that they can be read without mounting it. It wraps
// the node's volumes, and deletes a pack before anything can change its volume's results.
type Packs struct {
	runtime.Volumes
	dir string
}

// NewPacks returns the packs in dir, which is created when it's needed.
func NewPacks(dir string, volumes runtime.Volumes) *Packs {
	_ = durablefile.SyncDir(dir) // in case the last process died in Delete; dir may not exist
	return &Packs{Volumes: volumes, dir: dir}
}

func (p *Packs) path(volume string) string {
	return filepath.Join(p.dir, filepath.Base(volume)+".pack")
}

// Save packs the results on a mounted volume, unless they're too large. The caller has locked the volume, and unmounts it
// next. A pack isn't synced: an incomplete one fails its checksum, and readers use the volume.
func (p *Packs) Save(ctx context.Context, volume, dataDir string) error {
	v, err := p.Volumes.Inspect(ctx, volume)
	if errors.Is(err, runtime.ErrNotFound) || err == nil && !v.Mounted {
		return nil
	} else if err != nil {
		return err
	}
	tree, err := resultfiles.Scan(ctx, v.Path, dataDir, packLimits)
	if errors.Is(err, resultfiles.ErrNeedsContainer) {
		return nil
	} else if err != nil {
		return err
	}
	pack, err := tree.Pack(ctx)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(p.dir, 0o700); err != nil {
		return err
	}
	temporary := p.path(volume) + ".tmp"
	if err := os.WriteFile(temporary, pack, 0o600); err != nil {
		return errors.Join(err, os.Remove(temporary))
	}
	return os.Rename(temporary, p.path(volume))
}

// Has reports whether a volume has a pack.
func (p *Packs) Has(volume string) bool {
	_, err := os.Stat(p.path(volume))
	return err == nil
}

// Read calls read with a volume's packed results, if it has an intact pack.
func (p *Packs) Read(volume string, read func(*resultfiles.Tree) error) (packed bool, _ error) {
	file, err := os.Open(p.path(volume))
	if err != nil {
		return false, err
	}
	defer file.Close()
	tree, err := resultfiles.Load(file)
	if err != nil {
		return false, err
	}
	return true, read(tree)
}

// Delete durably deletes a volume's pack, if it has one.
func (p *Packs) Delete(volume string) error {
	_ = os.Remove(p.path(volume) + ".tmp") // only a crash leaves one
	if err := os.Remove(p.path(volume)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return durablefile.SyncDir(p.dir)
}

// Mount implements runtime.Volumes. Anything that writes results has to reserve the volume's space first.
func (p *Packs) Mount(ctx context.Context, spec runtime.VolumeSpec) (string, error) {
	if !spec.IsUnreserved {
		if err := p.Delete(spec.ID); err != nil {
			return "", err
		}
	}
	return p.Volumes.Mount(ctx, spec)
}

// Receive implements runtime.Volumes.
func (p *Packs) Receive(ctx context.Context, spec runtime.VolumeSpec, stream io.Reader, progress func(mib int64)) error {
	if err := p.Delete(spec.ID); err != nil {
		return err
	}
	return p.Volumes.Receive(ctx, spec, stream, progress)
}

// Remove implements runtime.Volumes.
func (p *Packs) Remove(ctx context.Context, id string) error {
	if err := p.Delete(id); err != nil {
		return err
	}
	return p.Volumes.Remove(ctx, id)
}

// Inspect implements runtime.Volumes. A pack counts toward its volume's disk usage.
func (p *Packs) Inspect(ctx context.Context, id string) (runtime.Volume, error) {
	v, err := p.Volumes.Inspect(ctx, id)
	if info, statErr := os.Stat(p.path(id)); err == nil && statErr == nil {
		v.DiskMiB += (info.Size() - uncountedBytes + 1<<20 - 1) >> 20
	}
	return v, err
}
