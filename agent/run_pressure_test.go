package agent

import (
	"errors"
	"strings"
	"testing"
	"time"

	"berth/agent/pressure"
	"berth/model"
	"berth/runtime"
	"berth/test/support/tier"
)

// A running run has the reason of its most urgent shortage, until the shortage is over.
func TestPressureIsReported(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.startRun(t, nil)
		want := func(after time.Duration, reason string, texts ...string) {
			t.Helper()
			advance(after)
			r := h.cluster.runState("run-1")
			for _, text := range texts {
				if r.Phase != model.PhaseRunning || r.reason != reason || !strings.Contains(r.message, text) {
					t.Errorf("%s (%s: %s), want %s with %q", r.Phase, r.reason, r.message, reason, text)
				}
			}
		}
		want(time.Minute, "running", "running")
		h.SetPressure("run-1", runtime.ResourcePressure{OOMKills: 1})
		want(pressure.Interval, "child_oom_killed", " UTC (limit 512 MiB", "--memory")
		h.SetPressure("run-1", runtime.ResourcePressure{OOMKills: 1, Disk: runtime.DiskOutOfInodes})
		want(time.Minute, "storage_full", "inodes", "--storage", "--memory")
		h.SetPressure("run-1", runtime.ResourcePressure{OOMKills: 1})
		want(time.Minute, "child_oom_killed", "ran out of memory at ")
		d.stop(t)
		d = h.startDaemon("")
		want(pressure.ShownFor-time.Minute, "child_oom_killed", "ran out of memory at ")
		want(2*time.Minute, "running", "running")
		h.SetPressure("run-1", runtime.ResourcePressure{OOMKills: 1, RefusedProcesses: 7, IsShmFull: true})
		want(pressure.Interval, "shm_full", "--shm-size", "--pids-limit")
		d.stop(t)
		h.SetPressure("run-1", runtime.ResourcePressure{})
		d = h.startDaemon("")
		want(time.Minute, "running", "running") // the shortage has ended while no daemon ran
		d.stop(t)
		h.cluster.check(t)
	})
}

// A program that is killed again and again causes one report in MaxPause.
func TestReportsOfPressureAreLimited(t *testing.T) {
	tier.Invariant(t)
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.startRun(t, nil)
		messages := map[string]bool{}
		for kills := range int64(10 * pressure.MaxPause / pressure.Interval) {
			h.SetPressure("run-1", runtime.ResourcePressure{OOMKills: kills})
			advance(pressure.Interval)
			messages[h.cluster.runState("run-1").message] = true
		}
		if len(messages) < 10 || len(messages) > 16 {
			t.Errorf("%d reports in 10 minutes", len(messages))
		}
		d.stop(t)
	})
}

// An image whose user doesn't exist fails the run at once, and the report says that the volume was never created.
func TestInvalidImageUser(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		h.FailNext("ImageUser", runtime.ErrInvalid)
		d := h.startPrepared(t, nil)
		advance(time.Second)
		if r := h.cluster.runState("run-1"); r.Phase != model.PhaseFailed || r.reason != "image_invalid" || !r.end.HasNoVolume {
			t.Errorf("%s (%s: %s), %+v", r.Phase, r.reason, r.message, r.end)
		}
		d.stop(t)
		h.cluster.check(t)
	})
}

// A run that ends before it has mounted its existing volume gives the unused part of the volume back.
func TestVolumeOfARunWithoutImage(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		_, err := h.volumes.Mount(t.Context(), runtime.VolumeSpec{ID: "volume-1", SizeMiB: 64})
		if err = errors.Join(err, h.volumes.Unmount(t.Context(), "volume-1")); err != nil {
			t.Fatal(err)
		}
		d := h.startPrepared(t, func(a *model.Assignment) { a.Volume.OnDisk, a.Spec.Image, a.Spec.ImageDigest = true, "missing:1", "" })
		advance(startTimeout + time.Minute)
		volumes, _ := h.cluster.volumeAndHealthReports()
		if r := h.cluster.runState("run-1"); r.Phase != model.PhaseFailed || r.end.HasNoVolume || len(volumes) != 1 || volumes[0].IdleMiB == 0 {
			t.Errorf("%s (%s), reports of volumes: %+v", r.Phase, r.message, volumes)
		}
		d.stop(t)
	})
}

// The cluster takes a volume for empty until the report of its creation. The next daemon repeats a report that was lost.
func TestLostReportOfANewVolume(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		h.startPrepared(t, nil).stop(t)
		h.cluster.edit("run-1", func(r *clusterRun) { r.Volume = &model.AssignedVolume{ID: r.Volume.ID, SizeMiB: r.Volume.SizeMiB} })
		d := h.startDaemon("")
		advance(time.Second)
		if r := h.cluster.runState("run-1"); r.Phase != model.PhaseRunning || !r.Volume.OnDisk {
			t.Errorf("%s with the volume %+v", r.Phase, r.Volume)
		}
		d.stop(t)
	})
}
