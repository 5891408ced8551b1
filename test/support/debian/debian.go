// Package debian downloads Debian 12 packages for tests without installing them. apt runs with its own sources, lists
// and status, isolated from the host's packages.
package debian

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
)

const mirror = "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian bookworm "

// Download downloads packages from a component, such as "non-free", and returns the paths of the .deb files. It keeps
// all files under dir, which must be an absolute path.
func Download(ctx context.Context, dir, component string, packages []string) ([]string, error) {
	return runApt(ctx, dir, component, append([]string{"download"}, packages...))
}

// DownloadWithDependencies is like Download for the "main" component, but also downloads all dependencies.
func DownloadWithDependencies(ctx context.Context, dir string, packages []string) ([]string, error) {
	return runApt(ctx, dir, "main", append([]string{"install", "--download-only", "--no-install-recommends"}, packages...))
}

func runApt(ctx context.Context, dir, component string, command []string) ([]string, error) {
	sources := filepath.Join(dir, "sources.list")
	lists := filepath.Join(dir, "lists")
	debs := filepath.Join(dir, "debs")
	if err := errors.Join(os.WriteFile(sources, []byte(mirror+component+"\n"), 0o644),
		os.MkdirAll(filepath.Join(lists, "partial"), 0o755), os.MkdirAll(filepath.Join(debs, "partial"), 0o755)); err != nil {
		return nil, err
	}

	flags := []string{"-qq"}
	for _, option := range []string{"Dir::Etc::sourcelist=" + sources, "Dir::Etc::sourceparts=/dev/null", "Dir::State::lists=" + lists,
		"Dir::State::status=/dev/null", "Dir::Cache=" + dir, "Dir::Cache::archives=" + debs,
		"APT::Sandbox::User=root", "Acquire::Languages=none", "Acquire::Retries=3"} {
		flags = append(flags, "-o", option)
	}

	for _, args := range [][]string{{"update", "--error-on=any"}, command} {
		cmd := exec.CommandContext(ctx, "apt-get", slices.Concat(flags, args)...)
		cmd.Dir = debs
		if out, err := cmd.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("%s: %w\n%s", cmd, err, out)
		}
	}
	return filepath.Glob(filepath.Join(debs, "*.deb"))
}
