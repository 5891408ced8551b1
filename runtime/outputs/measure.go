package outputs

import (
	"context"
	"io/fs"
	"path"

	"berth/runtime"
)

// Size is the size of a job's results, in bytes.
type Size struct {
	Declared, Collected int64
	// IsAtLeast is set if there are too many files to add them all up.
	IsAtLeast bool
}

// Measure adds up the results on the volume mounted at dir. For a running job, that includes the files that would
// become results if it ended now.
func Measure(ctx context.Context, dir string) (Size, error) {
	v, err := openVolume(dir)
	if err != nil {
		return Size{}, err
	}
	defer v.close()

	var size Size
	budget := maxSearchedEntries
	addUp := func(top string) {
		total := &size.Declared
		err := walkAll(ctx, v.root, top, func(name string, info fs.FileInfo) (bool, error) {
			budget--
			if budget < 0 {
				return false, fs.SkipAll
			}

			// The walk is depth first, so the latest top-level entry is the one that this file is in.
			if path.Dir(name) == runtime.DiskResults {
				total = &size.Declared
				if v.isCollected(path.Base(name)) {
					total = &size.Collected
				}
			}
			if info.Mode().IsRegular() {
				*total += min(info.Size(), MaxCountedSize)
			}
			return true, nil
		})
		size.IsAtLeast = size.IsAtLeast || err != nil
	}

	addUp(runtime.DiskResults)
	if !v.hasJob() || !IsPending(dir) {
		return size, ctx.Err()
	}

	p := v.plan()
	if p.choice == declaredByFlag {
		addUp(p.source)
	}
	for _, e := range p.taken {
		size.Collected += e.bytes
	}
	size.IsAtLeast = size.IsAtLeast || len(p.unsearched) > 0
	return size, ctx.Err()
}
