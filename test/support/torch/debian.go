package torch

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	goruntime "runtime"
	"slices"
	"strings"
	"sync"

	"berth/test/support/debian"
)

// unpackPackages downloads the image's Debian packages and their dependencies to workDir, and extracts them into root,
// which it creates.
func unpackPackages(ctx context.Context, workDir, root string) error {
	debs, err := debian.DownloadWithDependencies(ctx, workDir, packages)
	if err != nil {
		return err
	}
	if err := os.Mkdir(root, 0o755); err != nil {
		return err
	}

	debs = slices.DeleteFunc(debs, isUnused)

	// Extract in parallel, one package per CPU.
	errs := make([]error, len(debs))
	slots := make(chan struct{}, goruntime.NumCPU())
	var wg sync.WaitGroup
	for i, deb := range debs {
		slots <- struct{}{}
		wg.Go(func() {
			errs[i] = run(ctx, "dpkg-deb", "--extract", deb, root)
			<-slots
		})
	}

	wg.Wait()
	return errors.Join(errs...)
}

// isUnused reports whether the image can leave out a package, given the path of its .deb file.
func isUnused(deb string) bool {
	name, _, _ := strings.Cut(filepath.Base(deb), "_")
	return slices.Contains(unusedPackages, name)
}
