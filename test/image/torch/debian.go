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
)

const mirror = "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian bookworm main\n"

// unpackPackages unpacks the packages and their dependencies to root.
func unpackPackages(ctx context.Context, work, root string) error {
	debs, err := download(ctx, work)
	if err != nil {
		return err
	}
	if err := os.Mkdir(root, 0o755); err != nil {
		return err
	}
	debs = slices.DeleteFunc(debs, isUnused)
	errs, slots := make([]error, len(debs)), make(chan struct{}, goruntime.NumCPU())
	var all sync.WaitGroup
	for i, deb := range debs {
		slots <- struct{}{}
		all.Go(func() {
			errs[i] = run(ctx, "dpkg-deb", "--extract", deb, root)
			<-slots
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// download returns the files of the packages and of all their dependencies. apt gets its own sources, lists and status in
// dir, so that the packages of this host make no difference.
func download(ctx context.Context, dir string) ([]string, error) {
	sources, lists, debs := filepath.Join(dir, "sources.list"), filepath.Join(dir, "lists"), filepath.Join(dir, "debs")
	if err := errors.Join(os.WriteFile(sources, []byte(mirror), 0o644),
		os.MkdirAll(filepath.Join(lists, "partial"), 0o755), os.MkdirAll(filepath.Join(debs, "partial"), 0o755)); err != nil {
		return nil, err
	}
	apt := []string{"apt-get", "-qq"}
	for _, option := range []string{"Dir::Etc::sourcelist=" + sources, "Dir::Etc::sourceparts=/dev/null", "Dir::State::lists=" + lists,
		"Dir::State::status=/dev/null", "Dir::Cache=" + dir, "Dir::Cache::archives=" + debs,
		"APT::Sandbox::User=root", "Acquire::Languages=none", "Acquire::Retries=3"} {
		apt = append(apt, "-o", option)
	}
	if err := run(ctx, slices.Concat(apt, []string{"update", "--error-on=any"})...); err != nil {
		return nil, err
	}
	if err := run(ctx, slices.Concat(apt, []string{"install", "--download-only", "--no-install-recommends"}, packages)...); err != nil {
		return nil, err
	}
	return filepath.Glob(filepath.Join(debs, "*.deb"))
}

func isUnused(deb string) bool {
	name, _, _ := strings.Cut(filepath.Base(deb), "_")
	return slices.Contains(unusedPackages, name)
}
