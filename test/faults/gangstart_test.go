package faults

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/test/support/hosts"
	"berth/test/support/ociarchive"
)

// TestGangStartsTogether checks on two hosts that no rank starts or pays while the other host pulls the image, or
// while the hosts can't exchange the packets of the gang.
func TestGangStartsTogether(t *testing.T) {
	tr := newHosts(t, 0, 2)
	registry := tr.pullOnFirstHostOnly()
	first, second := tr.rack.Hosts[0], tr.rack.Hosts[1]
	berth := func(args ...string) string {
		t.Helper()
		out, err := first.Berth(t.Context(), args...)
		tr.must(nil, err)
		return out
	}
	upload := t.TempDir()
	tr.must(nil, os.WriteFile(filepath.Join(upload, "train.sh"), []byte("echo trained\n"), 0o600))
	submit := func(name string) { // each rank needs all GPUs of a host
		berth("run", "-d", name, "--gang", "2", "--gpus", "2", "--cpus", "0.1", "--memory", "128MiB", "--storage", "64MiB",
			"--restart", "on-unreachable:1h", "--image", registry.Reference, "--upload", upload, "--", "sh train.sh")
	}
	wantStartAfter := func(name string, attempt int, earliest time.Time) {
		t.Helper()
		for _, rank := range []string{name + "-0", name + "-1"} {
			berth("wait", rank)
			run := tr.latestRun(rank)
			if out := berth("logs", rank); out != "trained" || run.Attempt != attempt || run.Restarts != 0 || run.Rate == 0 ||
				run.Times.Starting.Before(earliest) || run.ChargedMS > time.Since(earliest).Milliseconds() {
				t.Errorf("%s could start at %s. It has printed %q: %+v", rank, earliest, out, run)
			}
		}
	}
	berth("admin", "price", "set", "gpu", "a100", "2")

	release := registry.HoldBlobs()
	defer release()
	submit("pull")
	const waiting = `^waiting_for_gang: 1 of 2 ranks ready; pull-\d is pulling its image \(\d+%\)$`
	tr.awaitWaitingGang("pull", waiting)
	first.Kill() // the leader, and the agent of the ready rank
	tr.must(nil, first.Start())
	tr.awaitWaitingGang("pull", waiting)
	released := time.Now()
	release()
	wantStartAfter("pull", 1, released)

	nft := func(rules string) { tr.must(second.NetworkCommand(t.Context(), "nft", rules).Output()) }
	nft("table ip closed { chain input { type filter hook input priority -10; udp dport 7182 drop; }; }")
	submit("blocked")
	tr.awaitWaitingGang("blocked", `^gang_unreachable: .* avoiding this pair until `)
	for _, rank := range []string{"blocked-0", "blocked-1"} {
		run, err := first.Client().Runs.Get(t.Context(), tr.latestRun(rank).Replaces)
		tr.must(nil, err)
		if !strings.Contains(run.Message, "UDP port 7182") || !strings.Contains(run.Message, second.Address()) || run.Cost != 0 || !run.Times.Starting.IsZero() {
			t.Errorf("the first run of %s: %+v", rank, run)
		}
	}
	nft("delete table ip closed")
	opened := time.Now()
	waitingAttempt := tr.latestRun("blocked-0").Attempt // above 2 if a slow node has missed heartbeats during the pings
	berth("admin", "node", "uncordon", second.Name)
	wantStartAfter("blocked", waitingAttempt, opened)
}

// pullOnFirstHostOnly forms a cluster in which only the first host has the image of the registry. The other hosts can't
// copy the layers, because the first host has deleted the compressed layers while it was alone.
func (tr *faultTest) pullOnFirstHostOnly() *hosts.Registry {
	ctx, first := tr.Context(), tr.rack.Hosts[0]
	var archive bytes.Buffer
	tr.must(nil, ociarchive.Write(&archive, ociarchive.Options{}))
	registry, err := tr.rack.ServeRegistry(ctx, &archive, 0)
	tr.must(nil, err)
	tr.must(nil, first.Start())
	tr.awaitReady(first)
	tr.must(first.Berth(ctx, "image", "pull", registry.Reference))
	tr.must(nil, hosts.Eventually(ctx, func(context.Context) error {
		return filepath.WalkDir(first.Data(), func(path string, entry fs.DirEntry, err error) error {
			if err != nil || !strings.Contains(path, "/blobs/sha256/") {
				return err
			}
			if info, err := entry.Info(); err == nil && info.Size() > registry.Size/2 {
				return fmt.Errorf("the layer %s still exists", path)
			}
			return nil
		})
	}))
	tr.must(nil, tr.rack.Join(ctx, first, model.NodeWorker, tr.rack.Hosts[1:], func(*hosts.Host, string) {}))
	tr.must(nil, tr.rack.WaitNodes(ctx, len(tr.rack.Hosts)))
	return registry
}

func (tr *faultTest) latestRun(name string) *model.Run {
	tr.Helper()
	c := tr.rack.Hosts[0].Client()
	inst, err := c.Instances.Get(tr.Context(), name)
	tr.must(nil, err)
	run, err := c.Runs.Get(tr.Context(), inst.Run)
	tr.must(nil, err)
	return run
}

// awaitWaitingGang waits until the reason and the message of a rank match a pattern, and fails if a rank has
// started or has cost money.
func (tr *faultTest) awaitWaitingGang(name, pattern string) {
	tr.Helper()
	tr.must(nil, hosts.Eventually(tr.Context(), func(ctx context.Context) error {
		var said []string
		for _, rank := range []string{name + "-0", name + "-1"} {
			inst, err := tr.rack.Hosts[0].Client().Instances.Get(ctx, rank)
			if err != nil {
				return err
			}
			// A run that has stopped before its start is replaced when the other rank has stopped too.
			if times := tr.latestRun(rank).Times; inst.Cost != 0 || !times.Starting.IsZero() || !times.Running.IsZero() {
				tr.Fatalf("%s is %s (%s), and has cost %d micro-USD", rank, inst.LatestRun.Phase, inst.Message, inst.Cost)
			}
			said = append(said, inst.Reason+": "+inst.Message)
		}
		if text := strings.Join(said, "\n"); !regexp.MustCompile("(?m)" + pattern).MatchString(text) {
			return fmt.Errorf("no member says %s:\n%s", pattern, text)
		}
		return nil
	}))
}
