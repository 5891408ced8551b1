package agent

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"berth/agent/disktransfer"
	"berth/agent/guard"
	"berth/agent/hostcheck"
	"berth/internal/chunks"
	"berth/model"
	"berth/model/process"
	"berth/runtime"
)

// orderTransfer orders that volume-1 is sent, and that the same host receives it as file-2.
func (c *fakeCluster) orderTransfer(isMove bool) {
	c.applyEntry(func() {
		c.sends, c.purgeIndex = []model.SendInstruction{{ID: "order", File: "volume-1", IsMove: isMove}}, c.at.Index
		c.receives = []model.ReceiveInstruction{{File: "file-2", Label: model.VolumeLabel{Owner: "anna", SizeMiB: 64}}}
	})
	waitIdle()
}

func (c *fakeCluster) endTransfer() {
	c.applyEntry(func() { c.sends, c.receives, c.purgeIndex = nil, nil, c.at.Index })
	waitIdle()
}

func (d *daemon) sendMissing(stream io.Writer) error {
	var base bytes.Buffer
	if err := d.Disks().ListReceived(context.Background(), "file-2", &base); err != nil {
		return err
	}
	return d.Disks().SendDisk(context.Background(), "order", &base, stream)
}

func (d *daemon) transfer() error {
	var stream bytes.Buffer
	if err := d.sendMissing(&stream); err != nil {
		return err
	}
	return d.Disks().ReceiveDisk(context.Background(), "file-2", &stream)
}

// beginCall returns when a call has ended, is blocked, or has crashed.
func beginCall(call func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- call() }()
	waitIdle()
	return result
}

func checkCode(t *testing.T, what string, err error, want model.Code) {
	t.Helper()
	if model.CodeOf(err) != want {
		t.Errorf("%s: %v, want the code %q", what, err, want)
	}
}

func (h *host) checkFrozen(t *testing.T, when string, want bool) {
	t.Helper()
	if waitIdle(); h.IsFrozen("run-1") != want {
		t.Errorf("%s: the container is frozen: %t", when, !want)
	}
}

func TestTransferSurvivesCrashes(t *testing.T) {
	for _, point := range []string{disktransfer.CrashBeforeSend, disktransfer.CrashInPause, disktransfer.CrashAfterSend,
		disktransfer.CrashBeforeReceive, disktransfer.CrashAfterReceive} {
		inSynctest(t, func(t *testing.T, h *host) {
			h.startPrepared(t, nil).stop(t)
			os.WriteFile(filepath.Join(h.volumeDir(t, "volume-1"), "file"), []byte("kept"), 0o600)
			d := h.startDaemon(point)
			checkCode(t, "without an order", d.transfer(), model.CodeUnavailable)
			h.cluster.orderTransfer(false)
			beginCall(d.transfer)
			<-d.crashed
			d.stop(t)
			h.checkFrozen(t, point, point == disktransfer.CrashInPause)
			d = h.startDaemon("")
			defer d.stop(t)
			h.checkFrozen(t, "after the restart", false)
			status, err := d.Disks().ReceiveStatus(t.Context(), "file-2")
			if err != nil || status.IsComplete != (point == disktransfer.CrashAfterReceive) {
				t.Errorf("%s: %+v, %v", point, status, err)
			}
			if !status.IsComplete {
				checkCode(t, point, d.transfer(), "")
			}
			h.cluster.endTransfer()
			dir, _ := h.volumes.Mount(t.Context(), runtime.VolumeSpec{ID: "file-2", SizeMiB: 64})
			text, _ := os.ReadFile(filepath.Join(dir, "file"))
			if label, _ := os.ReadFile(volumeLabelPath(h.dir, "file-2")); string(text) != "kept" || !strings.Contains(string(label), "anna") {
				t.Errorf("%s: the file has %q, and the label %q", point, text, label)
			}
		})
	}
}

func TestIncompleteFileLivesAsLongAsItsOrder(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c, d := h.cluster, h.endRun1(t)
		c.orderTransfer(true)
		h.volumes.FailNext("Finish", runtime.ErrNoSpace)
		checkCode(t, "on a full disk", d.transfer(), model.CodeConflict)
		h.volumes.FailNext("Finish", runtime.ErrCorrupt)
		checkCode(t, "a hostile disk", d.transfer(), model.CodeInvalid)
		checkCode(t, "a cut stream", d.Disks().ReceiveDisk(t.Context(), "file-2", strings.NewReader("")), model.CodeUnavailable)
		d.stop(t)
		c.configure(func() { c.deaf = true })
		d = h.startDaemon("")
		defer d.stop(t)
		advance(6 * time.Minute)
		c.configure(func() { c.deaf = false })
		advance(time.Minute)
		for _, kept := range []bool{true, false} {
			var stream bytes.Buffer
			if err := d.sendMissing(&stream); err != nil || stream.Len() < chunks.Size != kept {
				t.Errorf("%d bytes are missing (%v), want the file kept: %t", stream.Len(), err, kept)
			}
			silent, server := io.Pipe()
			defer server.Close()
			receive := func() error { return d.Disks().ReceiveDisk(t.Context(), "file-2", silent) }
			older, newer := beginCall(receive), beginCall(receive)
			checkCode(t, "a replaced call", <-older, model.CodeUnavailable)
			c.endTransfer()
			checkCode(t, "a call whose order has ended", <-newer, model.CodeUnavailable)
			c.orderTransfer(true)
		}
	})
}

func TestNothingChangesAMovingVolume(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		blockCopies(h)
		d := h.endRun1(t)
		id, _ := d.OpenDisk(t.Context(), h.storedDisk("volume-1"))
		backedUp := beginCall(func() error { return d.CopyFrom(t.Context(), id, "/long", io.Discard) })
		release := h.Block("Kill")
		h.cluster.orderTransfer(true)
		checkCode(t, "while the file container exists", d.transfer(), model.CodeUnavailable)
		release()
		checkCode(t, "afterwards", d.transfer(), "")
		d.stop(t)
		d = h.startDaemon("")
		defer d.stop(t)
		_, openErr := d.OpenDisk(t.Context(), h.storedDisk("volume-1"))
		_, trimErr := d.collector.Volumes.Mount(t.Context(), runtime.VolumeSpec{ID: "volume-1", SizeMiB: 64})
		for what, err := range map[string]error{"the active backup": <-backedUp, "a new backup": openErr, "a trim": trimErr} {
			if !errors.Is(err, disktransfer.ErrMoving) {
				t.Errorf("%s: %v", what, err)
			}
		}
		h.volumes.FailNext("Remove", runtime.ErrInUse)
		h.cluster.deleteVolumes("volume-1")
		h.cluster.endTransfer()
		if _, err := d.OpenDisk(t.Context(), h.storedDisk("volume-1")); !errors.Is(err, errDiskGone) {
			t.Errorf("a backup to the old file: %v", err)
		}
	})
}

// The report tells the cluster that the volume needs a new backup.
func TestVolumeIsReportedAfterItsFileContainer(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.endRun1(t)
		for _, restarts := range []bool{false, true} {
			before, _ := h.cluster.volumeAndHealthReports()
			d.OpenDisk(t.Context(), h.storedDisk("volume-1"))
			if restarts {
				d.stop(t)
				d = h.startDaemon("")
			}
			advance(time.Minute)
			if after, _ := h.cluster.volumeAndHealthReports(); len(after) != len(before)+1 || after[len(before)].IdleMiB == 0 {
				t.Errorf("with a restart: %t: the reports are %+v", restarts, after[len(before):])
			}
		}
		d.stop(t)
	})
}

func TestPauseEnds(t *testing.T) {
	for name, end := range map[string]func(*host, *daemon){
		"the run stops":    func(h *host, _ *daemon) { h.cluster.stop("run-1", "user_request") },
		"the order ends":   func(h *host, _ *daemon) { h.cluster.endTransfer() },
		"berthd stops":     func(_ *host, d *daemon) { d.cancel() },
		"berthd is silent": func(*host, *daemon) { advance(guard.ThawDelay) },
	} {
		inSynctest(t, func(t *testing.T, h *host) {
			d := h.startPrepared(t, command("ignore-term"))
			h.cluster.orderTransfer(false)
			h.volumes.Block("Pause")
			backedUp := beginCall(d.transfer)
			h.checkFrozen(t, "in the pause", true)
			end(h, d)
			h.checkFrozen(t, name, false)
			d.stop(t)
			checkCode(t, name, <-backedUp, model.CodeUnavailable)
		})
	}
}

func TestPauseAndFullDisk(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		var used atomic.Int64
		h.conf = func(c *Config) {
			c.DiskSpace = func() (hostcheck.DiskSpace, error) {
				return hostcheck.DiskSpace{Free: 100 - used.Load(), Total: 100}, nil
			}
		}
		d := h.startPrepared(t, nil)
		defer d.stop(t)
		h.cluster.orderTransfer(false)
		release := h.volumes.Block("Pause")
		backedUp := beginCall(d.transfer)
		for _, percent := range []int64{100, 0, 100} {
			used.Store(percent)
			advance(time.Second)
			h.checkFrozen(t, "in the pause", true)
		}
		release()
		checkCode(t, "the backup", <-backedUp, "")
		h.checkFrozen(t, "after the pause", true)
		advance(guard.ThawDelay)
		h.checkFrozen(t, "after the guard's thaw", true)
	})
}

func (d *daemon) runCat() error {
	_, err := d.Exec(context.Background(), "run-1", process.ExecSpec{Command: []string{"cat"}}, process.ExecStreams{})
	return err
}

func TestCommandWaitsForPause(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.startPrepared(t, nil)
		defer d.stop(t)
		h.cluster.orderTransfer(false)
		release := h.volumes.Block("Pause")
		backedUp := beginCall(d.transfer)

		exec := beginCall(d.runCat)
		if len(exec) > 0 {
			t.Error("a command doesn't wait for the end of the pause")
		}

		release()
		if err := errors.Join(<-backedUp, <-exec); err != nil {
			t.Error(err)
		}

		advance(guard.ThawDelay) // the guard would end the next freeze
		if err := h.Freeze(t.Context(), "run-1", true); err != nil {
			t.Fatal(err)
		}
		checkCode(t, "a command in a container that stays frozen", d.runCat(), model.CodeUnavailable)
	})
}

func TestRunWaitsForItsVolume(t *testing.T) {
	for _, arrives := range []bool{true, false} {
		inSynctest(t, func(t *testing.T, h *host) {
			c, d := h.cluster, h.endRun1(t)
			defer d.stop(t)
			c.orderTransfer(true)
			c.place("run-2", func(a *model.Assignment) {
				a.Spec.VolumePath, a.Volume = "/data", &model.AssignedVolume{ID: "file-2", SizeMiB: 64, OnDisk: true, IsIncoming: true}
			}, uuid(0))
			before, _ := c.volumeAndHealthReports()
			advance(prepareTimeout + time.Minute)
			checkCode(t, "the move", d.transfer(), "")
			advance(time.Minute)
			c.checkPhase(t, "run-2", model.PhasePulling, model.ReasonVolumeIncoming)
			after, _ := c.volumeAndHealthReports()
			if last, _ := c.lastHeartbeat("run-2"); last.Unused.StartupMS != 0 || len(after) != len(before) || len(h.mounted(t)) > 0 {
				t.Errorf("charged: %+v; reports: %+v; mounted: %v", last.Unused, after, h.mounted(t))
			}
			c.edit("run-2", func(r *clusterRun) {
				if r.Volume = (&model.AssignedVolume{ID: "file-2", SizeMiB: 64, OnDisk: true}); !arrives {
					r.Volume, r.Phase = nil, model.PhaseStopped
				}
			})
			waitIdle()
			if got := c.phases("run-2"); got != map[bool]string{true: "pulling, starting, running", false: "pulling, release " + uuid(0)}[arrives] {
				t.Errorf("the volume arrives: %t; phases: %s", arrives, got)
			}
			c.check(t)
		})
	}
}

// An abandoned run without GPUs has no assignment when its node returns.
func TestAbandonedRunLeavesItsVolume(t *testing.T) {
	for _, hasNoGPUs := range []bool{false, true} {
		inSynctest(t, func(t *testing.T, h *host) {
			h.startPrepared(t, command("ignore-term")).stop(t)
			h.cluster.markLost("run-1", hasNoGPUs)
			defer h.startDaemon("").stop(t)
			advance(time.Second)
			reports, _ := h.cluster.volumeAndHealthReports()
			if h.volumeDir(t, "volume-1"); len(h.containers())+len(h.mounted(t)) > 0 || reports[len(reports)-1].IdleMiB == 0 {
				t.Errorf("containers: %v; mounted: %v; reports: %+v", h.containers(), h.mounted(t), reports)
			}
			h.cluster.check(t)
		})
	}
}
