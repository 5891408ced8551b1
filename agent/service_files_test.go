package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/agent/filecontainer"
	"berth/model"
	"berth/runtime"
	"berth/runtime/runtimetest"
	"berth/test/support/tier"
)

// endRun1 runs run-1 with a volume until its end.
func (h *host) endRun1(t *testing.T) *daemon {
	t.Helper()
	d := h.startPrepared(t, nil)
	h.cluster.stop("run-1", "stop_requested")
	advance(time.Minute)
	if left := h.containers(); len(left) != 0 {
		t.Fatalf("containers: %v", left)
	}
	return d
}

func (h *host) storedDisk(volume string) model.StoredDisk {
	return model.StoredDisk{Volume: volume, SizeMiB: 64, Workspace: "w", Name: "nb", Run: "run-1", VolumePath: "/data",
		ImageDigest: h.digest(testImage)}
}

// blockCopies makes copies of /long wait until their container ends.
func blockCopies(h *host) {
	h.OnExec(runtime.HelperPath, func(ctx context.Context, call runtimetest.ExecCall) int {
		fmt.Fprint(call.Stdout, "archive")
		if call.Spec.Command[2] == "/long" {
			<-ctx.Done()
		}
		return 0
	})
}

// TestFilesOfAnEndedRun checks that a copy from the disk of an ended run uses a container without GPUs
// and network, and that the container and the mount are gone some seconds later.
func TestFilesOfAnEndedRun(t *testing.T) {
	tier.Invariant(t)
	inSynctest(t, func(t *testing.T, h *host) {
		blockCopies(h)
		d := h.endRun1(t)
		for range 2 { // the second copy uses the same container
			id, err := d.OpenDisk(t.Context(), h.storedDisk("volume-1"))
			if err != nil {
				t.Fatal(err)
			}
			var out strings.Builder
			if err := d.CopyFrom(t.Context(), id, "/data", &out); err != nil || out.String() != "archive" {
				t.Errorf("%q, %v", out.String(), err)
			}
		}
		specs := h.createdSpecs()
		spec := specs[len(specs)-1]
		if len(specs) != 2 || len(spec.Devices) != 0 || spec.NetNS != "" || spec.Root != runtime.RootInspect || spec.Limits.MemoryMiB == 0 {
			t.Errorf("%d containers; the last is %+v", len(specs), spec)
		}
		if len(h.cluster.nodeReports().orphans) != 0 {
			t.Error("the file container counts as an orphan")
		}
		advance(3 * time.Minute)
		if left := h.containers(); len(left) != 0 || len(h.mounted(t)) != 0 {
			t.Errorf("containers %v and mounts %v are left", left, h.mounted(t))
		}
		if _, err := d.OpenDisk(t.Context(), h.storedDisk("none")); model.CodeOf(err) != model.CodeConflict {
			t.Errorf("a missing disk: %v", err)
		}
		d.stop(t)
		h.cluster.check(t)
	})
}

// TestSlowFileContainer checks that the start of a file container doesn't count as idle time: neither the idle timeout
// nor further copies of the same user end a container for which a request waits.
func TestSlowFileContainer(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		blockCopies(h)
		d := h.startDaemon("")
		waitIdle()
		release := h.Block("Start")
		errs := make([]error, 5) // one more than the limit of a user
		var copies sync.WaitGroup
		for n := range errs {
			disk := h.storedDisk(fmt.Sprintf("v%d", n))
			disk.Owner = "anna"
			if _, err := h.volumes.Mount(t.Context(), runtime.VolumeSpec{ID: disk.Volume, SizeMiB: 64}); err != nil {
				t.Fatal(err)
			}
			copies.Go(func() {
				id, err := d.OpenDisk(t.Context(), disk)
				if time.Sleep(100 * time.Millisecond); err == nil { // the next request comes from another host
					err = d.CopyFrom(t.Context(), id, "/short", io.Discard)
				}
				errs[n] = err
			})
			advance(10 * time.Second)
		}
		release()
		copies.Wait()
		if err := errors.Join(errs...); err != nil {
			t.Error(err)
		}
		advance(time.Minute)
		err := d.CopyFrom(t.Context(), filecontainer.ID("v0"), "/short", io.Discard)
		if model.CodeOf(err) != model.CodeConflict || !strings.Contains(err.Error(), "Try again") {
			t.Errorf("a request after the end of the container: %v", err)
		}
		d.stop(t)
	})
}

// TestAStartEndsCopies checks that neither a copy from a stopped instance nor the file container of a
// crashed daemon delays the next run.
func TestAStartEndsCopies(t *testing.T) {
	tier.Invariant(t)
	inSynctest(t, func(t *testing.T, h *host) {
		blockCopies(h)
		d := h.endRun1(t)
		id, err := d.OpenDisk(t.Context(), h.storedDisk("volume-1"))
		if err != nil {
			t.Fatal(err)
		}
		ended := make(chan error, 1)
		go func() { ended <- d.CopyFrom(t.Context(), id, "/long", io.Discard) }()
		advance(time.Hour)
		h.networks.Serve("run-2", 8888, answerStatus(200))
		again := func(a *model.Assignment) { a.Volume.OnDisk = true }
		h.cluster.place("run-2", all(withEverything, again), uuid(1))
		advance(time.Second)
		if phase := h.cluster.runState("run-2").Phase; phase != model.PhaseRunning {
			t.Errorf("the next run is %s", phase)
		}
		if err := <-ended; model.CodeOf(err) != model.CodeConflict || !strings.Contains(err.Error(), "instance is starting") {
			t.Errorf("the copy ended with %v", err)
		}
		h.cluster.stop("run-2", "stop_requested")
		advance(time.Minute)
		d.stop(t)

		h.leaveContainer(t, filecontainer.ID("volume-1"), "cluster-1", epochAt(1))
		d = h.startDaemon("")
		h.cluster.place("run-3", all(withEverything, again), uuid(1))
		advance(time.Second)
		if left := h.containers(); len(left) != 1 || left["run-3"] != runtime.StateRunning {
			t.Errorf("after a restart: %v", left)
		}
		d.stop(t)
		h.cluster.check(t)
	})
}

// TestFileContainersAreLimited checks that a user with several workspaces leaves file containers to other users. The
// same user can still copy from many stopped instances, one instance after another.
func TestFileContainersAreLimited(t *testing.T) {
	tier.Invariant(t)
	inSynctest(t, func(t *testing.T, h *host) {
		blockCopies(h)
		d := h.startDaemon("")
		waitIdle()
		open := func(n int, workspace string) (string, error) {
			disk := h.storedDisk(fmt.Sprintf("v%d", n))
			disk.Workspace, disk.Owner, disk.LimitOwner = workspace, "anna", "workspace "+workspace
			switch workspace {
			case "other":
				disk.Owner = "ben"
			case "opened":
				disk.Reader = "eve"
			}
			if _, err := h.volumes.Mount(t.Context(), runtime.VolumeSpec{ID: disk.Volume, SizeMiB: 64}); err != nil {
				t.Fatal(err)
			}
			return d.OpenDisk(t.Context(), disk)
		}
		for n := range 6 {
			id, err := open(n, "w")
			if err == nil {
				err = d.CopyFrom(t.Context(), id, "/short", io.Discard)
			}
			if err != nil || len(h.containers()) > 4 {
				t.Errorf("copy %d: %v, %d containers", n+1, err, len(h.containers()))
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 4)
		for n := range 4 {
			id, err := open(n, []string{"w", "w", "w2", "w3"}[n])
			if err != nil {
				t.Error(err)
			}
			go func() { ended <- d.CopyFrom(ctx, id, "/long", io.Discard) }()
			waitIdle()
		}
		for _, workspace := range []string{"w", "w4"} {
			if _, err := open(4, workspace); model.CodeOf(err) != model.CodeTooManyRequests {
				t.Errorf("a fifth copy at the same time, in workspace %s: %v", workspace, err)
			}
		}
		if _, err := open(4, "other"); err != nil {
			t.Errorf("another workspace: %v", err)
		}
		if _, err := open(5, "opened"); err != nil {
			t.Errorf("a reader of results counts for the limit of their owner: %v", err)
		}
		cancel()
		for range 4 {
			<-ended
		}
		d.stop(t)
		if left := h.containers(); len(left) != 0 {
			t.Errorf("after the end of the daemon: %v", left)
		}
	})
}

// TestTeamCopiesAtTheSameTime lets the members of one workspace fetch files, each from a stopped instance.
func TestTeamCopiesAtTheSameTime(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		const people = 15
		blockCopies(h)
		d := h.startDaemon("")
		waitIdle()
		ctx, cancel := context.WithCancel(t.Context())
		var copies sync.WaitGroup
		start := func(n int, workspace string) error {
			disk := h.storedDisk(fmt.Sprintf("v%d", n))
			disk.Workspace, disk.Owner = workspace, fmt.Sprint("person-", n)
			if _, err := h.volumes.Mount(t.Context(), runtime.VolumeSpec{ID: disk.Volume, SizeMiB: 64}); err != nil {
				t.Fatal(err)
			}
			id, err := d.OpenDisk(t.Context(), disk)
			if err == nil {
				copies.Go(func() { _ = d.CopyFrom(ctx, id, "/long", io.Discard) })
				waitIdle()
			}
			return err
		}
		for n := range people {
			if err := start(n, "lab"); err != nil {
				t.Errorf("person %d: %v", n+1, err)
			}
		}
		if err := start(people, "lab"); model.CodeOf(err) != model.CodeTooManyRequests {
			t.Errorf("beyond the limit of the workspace: %v", err)
		}
		if err := start(people+1, "other"); err != nil {
			t.Errorf("another workspace: %v", err)
		}
		cancel()
		copies.Wait()
		d.stop(t)
	})
}

func (h *host) mounted(t *testing.T) (ids []string) {
	t.Helper()
	list, err := h.volumes.List(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range list {
		if v.Mounted {
			ids = append(ids, v.ID)
		}
	}
	return ids
}
