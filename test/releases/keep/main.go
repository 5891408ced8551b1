// Command keep records the checked-out commit as a release in test/releases/testdata. See "make keep-release".
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"berth/test/releases"
	"berth/test/support/hosts"
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := keepRelease(ctx, flag.Arg(0)); err != nil {
		fmt.Fprintln(os.Stderr, "keep-release:", err)
		os.Exit(1)
	}
}

func keepRelease(ctx context.Context, version string) error {
	r, err := newRelease(ctx, version)
	if err != nil {
		return err
	}
	work, err := os.MkdirTemp("", "berth-keep-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	bin, files := filepath.Join(work, "bin"), filepath.Join(work, "files")
	if err := errors.Join(r.Build(ctx, bin), os.Mkdir(files, 0o755)); err != nil {
		return err
	}
	rack, err := hosts.New(ctx, hosts.Config{Bin: bin, Options: releases.HostOptions}, 1)
	if err == nil {
		err = record(ctx, &r, releases.Client{Bin: bin, Host: rack.Hosts[0]}, files)
	}
	if rack != nil {
		err = errors.Join(err, rack.Clear(context.WithoutCancel(ctx)))
	}
	if err != nil {
		return err
	}
	if err := os.CopyFS(r.Dir, os.DirFS(files)); err != nil {
		return err
	}
	fmt.Printf("%s is commit %s. Commit the new files, and never rewrite the history up to that commit.\n", version, r.Commit)
	return nil
}

// newRelease checks that the working tree can be kept as a release.
func newRelease(ctx context.Context, version string) (releases.Release, error) {
	r, err := releases.New(version)
	if err != nil {
		return r, err
	}
	if !regexp.MustCompile(`^v\d+\.\d+\.\d+$`).MatchString(version) {
		return r, fmt.Errorf("%q isn't a version: run make keep-release RELEASE=v1.2.3", version)
	}
	if _, err := os.Stat(r.Dir); err == nil {
		return r, fmt.Errorf("%s is kept already, and its files never change", version)
	}
	if changes, err := output(ctx, "git", "status", "--porcelain"); err != nil || changes != "" {
		return r, errors.Join(err, fmt.Errorf("a release is a commit, so commit these changes first:\n%s", changes))
	}
	r.Commit, err = output(ctx, "git", "rev-parse", "HEAD")
	return r, err
}

// record fills a new cluster, and writes the files of the release to dir.
func record(ctx context.Context, r *releases.Release, c releases.Client, dir string) (err error) {
	h, s := c.Host, &script{ctx: ctx, client: c}
	s.do(func() error { return releases.StartHost(ctx, h) })
	s.do(func() error { return releases.ImportImage(ctx, h) })
	s.fillCluster()
	s.fillWorkspace(releases.Workspaces[0])
	s.do(h.Stop) // writes a Raft snapshot
	snapshots := raftSnapshots(h)
	s.do(func() error { return releases.StartHost(ctx, h) })
	s.fillWorkspace(releases.Workspaces[1])
	r.APIKey = s.run("key create laptop --all --user " + releases.User)
	s.do(func() error { return waitUntilIdle(ctx, h) })
	if s.err != nil {
		return fmt.Errorf("%w\nlog of berthd:\n%s", s.err, h.Log())
	}
	answers, err := saveSnapshot(ctx, c, filepath.Join(dir, releases.SnapshotFile))
	if err != nil {
		return err
	}

	// A clean stop would write another snapshot, and leave no log for later versions to replay.
	h.Kill()
	if final := raftSnapshots(h); len(snapshots) == 0 || !slices.Equal(final, snapshots) {
		return fmt.Errorf("the data needs a Raft snapshot and a log after it, but the snapshots were %q and are %q", snapshots, final)
	}

	for _, a := range answers {
		if len(a.Values) == 0 {
			return fmt.Errorf("berth %s prints nothing, so the data proves nothing about the command", a.Command)
		}
	}
	r.RecordedAt = time.Now().UTC()
	// The files that are left out name paths and processes of this machine, or have the image.
	_, err = output(ctx, "tar", "-C", h.Data(), "--create", "--gzip", "--sparse", "--sort=name", "--numeric-owner", "-f", filepath.Join(dir, releases.DataFile),
		"--exclude=./containerd", "--exclude=./containerd.json", "--exclude=./run-dir", "--exclude=./lock", ".")
	return errors.Join(err, writeJSON(filepath.Join(dir, releases.ReleaseFile), r), writeJSON(filepath.Join(dir, releases.AnswersFile), answers))
}

// saveSnapshot saves a snapshot and returns the answers that describe it. The cluster also changes on its own, so the
// snapshot only counts if the answers before and after it match.
func saveSnapshot(ctx context.Context, c releases.Client, file string) ([]releases.Answer, error) {
	before, err := c.Ask(ctx, questions())
	if err != nil {
		return nil, err
	}
	var changes []string
	for range 5 {
		if _, err := c.Run(ctx, "", "admin cluster snapshot save", file); err != nil {
			return nil, err
		}
		after, err := c.Ask(ctx, before)
		if err != nil {
			return nil, err
		}
		if changes = releases.Differences(before, after); len(changes) == 0 {
			return after, nil
		}
		before = after
	}
	return nil, fmt.Errorf("the cluster keeps changing:\n%s", strings.Join(changes, "\n"))
}

// raftSnapshots lists the Raft snapshots in a host's data directory.
func raftSnapshots(h *hosts.Host) []string {
	names, _ := filepath.Glob(filepath.Join(h.Data(), "raft", "snapshots", "*")) // the pattern is valid
	return names
}

func output(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w", strings.Join(args, " "), err)
	}
	return strings.TrimSpace(string(out)), nil
}

func writeJSON(path string, value any) error {
	text, err := json.MarshalIndent(value, "", "\t")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(text, '\n'), 0o644)
}
