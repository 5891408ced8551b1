// Package releases gives tests access to past berth releases. "make keep-release" writes one directory per release in
// testdata, with the commit, a data directory, a snapshot, and that release's responses for the data. Binaries are
// built from the commit.
package releases

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"berth/internal/gate"
	"berth/test/support/programs"
)

// The files in the folder of a release.
const (
	ReleaseFile  = "release.json" // a Release
	DataFile     = "data.tar.gz"  // a data directory, without the files of containerd
	SnapshotFile = "backup.snapshot"
	AnswersFile  = "answers.json" // Answers about the data
)

// Release is a former release.
type Release struct {
	Version        string    `json:"version"` // such as v0.1.0
	Commit         string    `json:"commit"`
	ClusterVersion uint64    `json:"cluster_version"`
	RecordedAt     time.Time `json:"recorded_at"` // just after the last write to the data
	APIKey         string    `json:"api_key"`     // of User, in the data

	Dir    string `json:"-"` // has the files of the release
	module string // root folder of the present source
}

// New returns a release that isn't kept yet.
func New(version string) (Release, error) {
	module, err := programs.ModuleDir()
	dir := filepath.Join(module, "test", "releases", "testdata", version)
	return Release{Version: version, ClusterVersion: gate.Version, Dir: dir, module: module}, err
}

// All returns the kept releases in the order in which they were recorded. There is at least one.
func All() ([]Release, error) {
	blank, err := New("*")
	if err != nil {
		return nil, err
	}
	dirs, err := filepath.Glob(blank.Dir)
	if err != nil {
		return nil, err
	}
	if len(dirs) == 0 {
		return nil, fmt.Errorf("no release is recorded in %s", filepath.Dir(blank.Dir))
	}
	all := slices.Repeat([]Release{blank}, len(dirs))
	for i, dir := range dirs {
		all[i].Dir = dir
		if err := readJSON(filepath.Join(dir, ReleaseFile), &all[i]); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(all, func(a, b Release) int { return a.RecordedAt.Compare(b.RecordedAt) })
	return all, nil
}

// Latest returns the last release of All.
func Latest() (Release, error) {
	all, err := All()
	if err != nil {
		return Release{}, err
	}
	return all[len(all)-1], nil
}

// Source returns a folder below build with the source of the release, and unpacks the source at the first call.
func (r Release) Source(ctx context.Context) (string, error) {
	dir := filepath.Join(r.module, "build", "releases", r.Commit)
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	if out, err := r.shell(ctx, `git cat-file -e "$1^{commit}"`, r.Commit); err != nil {
		return "", fmt.Errorf("the programs of release %s are built from commit %s, which this copy of the repository lacks (%s): "+
			"use a clone with the whole history; in a shallow clone, run git fetch --unshallow", r.Version, r.Commit, out)
	}
	// The folder gets its name when it is complete. Another test process may be faster.
	const unpack = `mkdir -p "${2%/*}"; new=$(mktemp -d "$2.XXXX"); trap 'rm -rf "$new"' EXIT
git archive "$1" | tar -x -C "$new"
mv -T "$new" "$2" || test -d "$2"`
	if out, err := r.shell(ctx, unpack, r.Commit, dir); err != nil {
		return "", fmt.Errorf("unpack the source of release %s: %w: %s", r.Version, err, out)
	}
	return dir, nil
}

// shell runs a script in the root of the repository, which may belong to another user: the tests run as root.
func (r Release) shell(ctx context.Context, script string, args ...string) ([]byte, error) {
	const git = `git() { command git -c safe.directory="$PWD" "$@"; }; `
	cmd := exec.CommandContext(ctx, "bash", append([]string{"-euo", "pipefail", "-c", git + script, "bash"}, args...)...)
	cmd.Dir = r.module
	return cmd.CombinedOutput()
}

// Build builds berthd, berth and berth-helper of the release in the folder bin, with the flags of all programs for
// tests. The go command compiles only the packages that have changed since the release.
func (r Release) Build(ctx context.Context, bin string) error {
	source, err := r.Source(ctx)
	if err != nil {
		return err
	}
	return programs.BuildFrom(source, filepath.Join(source, "build", "tests", r.Version), bin, programs.All, "-ldflags=-s -w -X main.version="+r.Version)
}

// Package builds the Debian package of the release with the release's own Makefile, and returns its path.
func (r Release) Package(ctx context.Context) (string, error) {
	source, err := r.Source(ctx)
	if err != nil {
		return "", err
	}
	deb := filepath.Join(source, "build", "berth_"+r.Version[len("v"):]+"_amd64.deb")
	if _, err := os.Stat(deb); err == nil {
		return deb, nil
	}
	// The variables of an outer make would replace those of the release.
	if out, err := r.shell(ctx, `env -u MAKEFLAGS -u GOFLAGS make -C "$1" deb VERSION="$2" || { rm -f "$3"; false; }; test -e "$3"`,
		source, r.Version, deb); err != nil {
		return "", fmt.Errorf("build the package of release %s: %w\n%s", r.Version, err, out)
	}
	return deb, nil
}

func readJSON(path string, into any) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, into); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}
