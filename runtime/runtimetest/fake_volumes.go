package runtimetest

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"berth/runtime"
)

// FakeVolumes implements runtime.Volumes with plain directories. Mounting a volume moves its
// directory from unmounted/ to mounts/. Volume sizes aren't enforced. A test that restarts a
// daemon passes the same FakeVolumes to the new daemon, because volumes survive a restart. All
// methods may be called concurrently.
type FakeVolumes struct {
	dir string

	mu      sync.Mutex
	volumes map[string]*fakeVolume
	parts   map[string]map[int64][]byte // chunks of partly received volumes, keyed by volume ID and chunk index
	faults
}

var _ runtime.Volumes = (*FakeVolumes)(nil)

type fakeVolume struct {
	reserved bool // whether the volume's disk space counts as reserved (see IsReserved)
	sizeMiB  int64
	mounted  bool
	readOnly bool
	holders  int  // number of Hold calls that haven't been released
	busy     bool // whether the volume was held when it was last unmounted, until FreeReleased reports it

	// uses counts calls such as Mount and Unmount. Send fails if the count changes while it's sending the volume.
	uses int
}

// minVolumeMiB is the size of the smallest volume that Mount accepts.
const minVolumeMiB = 8

// NewFakeVolumes returns a FakeVolumes with no volumes. It keeps its files in dir, which doesn't
// have to exist yet, and must not be used for anything else.
func NewFakeVolumes(dir string) *FakeVolumes {
	return &FakeVolumes{
		dir:     dir,
		volumes: map[string]*fakeVolume{},
		parts:   map[string]map[int64][]byte{},
	}
}

// Hold marks a volume as in use, as an open file would, until release is called. Until then the
// volume can't be removed.
func (f *FakeVolumes) Hold(id string) (release func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	v := f.mustHave(id)
	v.holders++
	return sync.OnceFunc(func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		v.holders--
	})
}

// Reboot unmounts all volumes, as a reboot of the host does.
func (f *FakeVolumes) Reboot() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for id, v := range f.volumes {
		v.holders = 0
		if err := f.detach(id, v); err != nil {
			panic("runtimetest: " + err.Error())
		}
	}
}

func (f *FakeVolumes) mustHave(id string) *fakeVolume {
	v := f.volumes[id]
	if v == nil {
		panic("runtimetest: no volume " + id)
	}
	return v
}

// Mount implements runtime.Volumes.
func (f *FakeVolumes) Mount(ctx context.Context, spec runtime.VolumeSpec) (string, error) {
	if err := f.enter(ctx, "Mount"); err != nil {
		return "", err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	if !volumeID.MatchString(spec.ID) || spec.SizeMiB < minVolumeMiB {
		return "", fmt.Errorf("volume %q of %d MiB: %w", spec.ID, spec.SizeMiB, runtime.ErrInvalid)
	}

	v := f.volumes[spec.ID]
	if v == nil {
		v = &fakeVolume{}
		if err := f.create(spec); err != nil {
			return "", err
		}
		f.volumes[spec.ID] = v
	}

	v.uses++
	v.readOnly = false
	v.sizeMiB = max(v.sizeMiB, spec.SizeMiB)

	// A volume keeps its reservation for as long as it stays mounted.
	alreadyReserved := v.mounted && v.reserved
	v.reserved = alreadyReserved || !spec.IsUnreserved

	if v.mounted {
		return f.path(spec.ID), nil
	}
	if err := os.Rename(f.unmountedPath(spec.ID), f.path(spec.ID)); err != nil {
		return "", err
	}

	v.mounted = true
	return f.path(spec.ID), nil
}

// IsReserved reports whether the volume's disk space was reserved when it was last mounted.
func (f *FakeVolumes) IsReserved(id string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.volumes[id].reserved
}

func (f *FakeVolumes) create(spec runtime.VolumeSpec) error {
	if err := os.MkdirAll(filepath.Join(f.dir, "mounts"), 0o755); err != nil {
		return err
	}
	return os.MkdirAll(f.unmountedPath(spec.ID), 0o711)
}

// RemountReadOnly implements runtime.Volumes. The directory stays writable.
func (f *FakeVolumes) RemountReadOnly(ctx context.Context, id string) error {
	if err := f.enter(ctx, "RemountReadOnly"); err != nil {
		return err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	if v := f.volumes[id]; v != nil && v.mounted {
		v.uses++
		v.readOnly = true
		v.reserved = false
	}
	return nil
}

// Unmount implements runtime.Volumes.
func (f *FakeVolumes) Unmount(ctx context.Context, id string) error {
	if err := f.enter(ctx, "Unmount"); err != nil {
		return err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	if !volumeID.MatchString(id) {
		return fmt.Errorf("volume %q: %w", id, runtime.ErrInvalid)
	}

	v := f.volumes[id]
	if v == nil {
		return nil
	}
	v.busy = v.holders > 0
	return f.detach(id, v)
}

// FreeReleased implements runtime.Volumes.
func (f *FakeVolumes) FreeReleased(ctx context.Context) (freed []string, err error) {
	if err := f.enter(ctx, "FreeReleased"); err != nil {
		return nil, err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	for id, v := range f.volumes {
		if v.busy && !v.mounted && v.holders == 0 {
			v.busy = false
			freed = append(freed, id)
		}
	}
	slices.Sort(freed)
	return freed, nil
}

// Remove implements runtime.Volumes.
func (f *FakeVolumes) Remove(ctx context.Context, id string) error {
	if err := f.enter(ctx, "Remove"); err != nil {
		return err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	if !volumeID.MatchString(id) {
		return fmt.Errorf("volume %q: %w", id, runtime.ErrInvalid)
	}

	delete(f.parts, id)
	v := f.volumes[id]
	if v == nil {
		return nil
	}
	if v.holders > 0 {
		return fmt.Errorf("volume %s: %w", id, runtime.ErrInUse)
	}
	if err := f.detach(id, v); err != nil {
		return err
	}

	delete(f.volumes, id)
	return os.RemoveAll(f.unmountedPath(id))
}

// detach unmounts a volume if it's mounted. The caller must hold f.mu.
func (f *FakeVolumes) detach(id string, v *fakeVolume) error {
	v.uses++
	if !v.mounted {
		return nil
	}
	v.mounted = false
	v.readOnly = false
	return os.Rename(f.path(id), f.unmountedPath(id))
}

// Sync implements runtime.Volumes.
func (f *FakeVolumes) Sync(ctx context.Context, _ string) error { return f.enter(ctx, "Sync") }

// Inspect implements runtime.Volumes.
func (f *FakeVolumes) Inspect(ctx context.Context, id string) (runtime.Volume, error) {
	list, err := f.list(ctx, "Inspect", func(other string) bool { return other == id })
	if err != nil {
		return runtime.Volume{}, err
	}
	if len(list) == 0 {
		return runtime.Volume{}, fmt.Errorf("volume %s is missing its disk file: %w", id, runtime.ErrNotFound)
	}
	return list[0], nil
}

// ListMounted implements runtime.Volumes.
func (f *FakeVolumes) ListMounted(ctx context.Context) ([]runtime.Volume, error) {
	return f.list(ctx, "ListMounted", func(id string) bool { return f.volumes[id].mounted })
}

// List implements runtime.Volumes.
func (f *FakeVolumes) List(ctx context.Context) ([]runtime.Volume, error) {
	return f.list(ctx, "List", func(string) bool { return true })
}

// list returns the volumes that match, sorted by ID. It applies the faults that were injected for method.
func (f *FakeVolumes) list(ctx context.Context, method string, match func(id string) bool) ([]runtime.Volume, error) {
	if err := f.enter(ctx, method); err != nil {
		return nil, err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	var list []runtime.Volume
	for id, v := range f.volumes {
		if !match(id) {
			continue
		}

		dir := f.unmountedPath(id)
		if v.mounted {
			dir = f.path(id)
		}

		size, err := dirSizeMiB(dir)
		if err != nil {
			return nil, err
		}

		list = append(list, runtime.Volume{
			ID:       id,
			SizeMiB:  v.sizeMiB,
			Mounted:  v.mounted,
			ReadOnly: v.readOnly,
			Path:     f.path(id),
			DiskMiB:  size,
		})
	}

	slices.SortFunc(list, func(a, b runtime.Volume) int { return strings.Compare(a.ID, b.ID) })
	return list, nil
}

// path returns the directory that holds a volume's files while it's mounted.
func (f *FakeVolumes) path(id string) string { return filepath.Join(f.dir, "mounts", id) }

// unmountedPath returns the directory that holds a volume's files while it's unmounted.
func (f *FakeVolumes) unmountedPath(id string) string { return filepath.Join(f.dir, "unmounted", id) }

var volumeID = regexp.MustCompile(`^[A-Za-z0-9-]{1,64}$`)

// dirSizeMiB returns the total size of all files below a directory in MiB, rounded up.
func dirSizeMiB(dir string) (int64, error) {
	var size int64
	err := filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil // the file was removed in the meantime
		}
		if err != nil {
			return err
		}
		if !entry.Type().IsRegular() {
			return nil
		}

		// Info fails if the file has just been removed, so skip the file in that case.
		if info, err := entry.Info(); err == nil {
			size += info.Size()
		}
		return nil
	})

	const mib = 1 << 20
	return (size + mib - 1) / mib, err
}
