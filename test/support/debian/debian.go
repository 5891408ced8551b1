// Package debian downloads Debian 12 packages for tests without installing them. apt runs with its own sources, lists
// and status, isolated from the host's packages.
package debian

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
)

// mirror is a line for sources.list, without the component at the end.
const mirror = "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian bookworm "

// Download downloads packages from a component, such as "non-free", and returns the paths of the .deb files. It keeps
// all files under dir, which must be an absolute path.
func Download(ctx context.Context, dir, component string, packages []string) ([]string, error) {
	return runApt(ctx, dir, component, append([]string{"download"}, packages...))
}

// DownloadWithDependencies is like Download for the "main" component, but also downloads all dependencies.
func DownloadWithDependencies(ctx context.Context, dir string, packages []string) ([]string, error) {
	command := append([]string{"install", "--download-only", "--no-install-recommends"}, packages...)
	return runApt(ctx, dir, "main", command)
}

// runApt runs "apt-get update" and then the given apt-get command, with all of apt's state under dir. It returns the
// paths of the downloaded .deb files.
func runApt(ctx context.Context, dir, component string, command []string) ([]string, error) {
	sources := filepath.Join(dir, "sources.list")
	lists := filepath.Join(dir, "lists")
	debs := filepath.Join(dir, "debs")
	if err := os.WriteFile(sources, []byte(mirror+component+"\n"), 0o644); err != nil {
		return nil, err
	}
	for _, parent := range []string{lists, debs} {
		if err := os.MkdirAll(filepath.Join(parent, "partial"), 0o755); err != nil {
			return nil, err
		}
	}

	options := []string{
		"Dir::Etc::sourcelist=" + sources,
		"Dir::Etc::sourceparts=/dev/null",
		"Dir::State::lists=" + lists,
		"Dir::State::status=/dev/null",
		"Dir::Cache=" + dir,
		"Dir::Cache::archives=" + debs,
		"APT::Sandbox::User=root",
		"Acquire::Languages=none",
		"Acquire::Retries=3",
	}
	flags := []string{"-qq"}
	for _, option := range options {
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
