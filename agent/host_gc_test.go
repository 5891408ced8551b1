package agent

import (
	"bytes"
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"berth/agent/containerspec"
	"berth/agent/gc"
	"berth/gpu"
	"berth/model"
	"berth/runtime"
	"berth/runtime/runtimetest"
)

// Leftovers of a crash or a reboot are removed. Resources in use, unknown ones and
// all data stay.
func TestLeftoversAreRemoved(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		for _, id := range []string{"gone", "unknown"} {
			if _, err := h.networks.Attach(t.Context(), runtime.NetworkSpec{ID: id}); err != nil {
				t.Fatal(err)
			}
			if _, err := h.volumes.Mount(t.Context(), runtime.VolumeSpec{ID: "volume-of-" + id, SizeMiB: 8}); err != nil {
				t.Fatal(err)
			}
		}
		a := &model.Assignment{Run: "unknown", Epoch: gpu.Epoch{Incarnation: 1, Index: 5}, Volume: &model.AssignedVolume{ID: "volume-of-unknown"}}
		a.Spec.VolumePath = "/data"
		if _, err := h.Create(t.Context(), containerspec.New("cluster-2", testImage, "", a, &containerspec.Resources{})); err != nil {
			t.Fatal(err)
		}
		if _, err := h.Start(t.Context(), "unknown"); err != nil {
			t.Fatal(err)
		}
		d := h.startDaemon("")
		advance(time.Minute)
		if got := strings.Join(h.leftovers(), ", "); got != "network unknown, volume volume-of-unknown" {
			t.Errorf("left: %s", got)
		}
		if list, _ := h.volumes.List(t.Context()); len(list) != 2 {
			t.Errorf("volumes: %v", list)
		}
		// Later leftovers are removed too.
		late := *a
		late.Run, late.Volume = "late", &model.AssignedVolume{ID: "volume-of-gone"}
		if _, err := h.Create(t.Context(), containerspec.New("cluster-2", testImage, "", &late, &containerspec.Resources{})); err != nil {
			t.Fatal(err)
		}
		advance(reconcileInterval)
		if _, err := h.volumes.Mount(t.Context(), runtime.VolumeSpec{ID: "volume-of-gone", SizeMiB: 8}); err != nil {
			t.Fatal(err)
		}
		advance(time.Minute)
		if got := strings.Join(h.leftovers(), ", "); got != "network unknown, volume volume-of-gone, volume volume-of-unknown" {
			t.Errorf("left: %s", got)
		}
		if err := h.Delete(t.Context(), "late"); err != nil {
			t.Fatal(err)
		}
		// After an operator has ended the container, its resources are leftovers
		// too.
		h.Exit("unknown", 0)
		if err := h.Delete(t.Context(), "unknown"); err != nil {
			t.Fatal(err)
		}
		advance(time.Minute)
		if left := h.leftovers(); len(left) != 0 || d.Stats().Runs != 0 {
			t.Errorf("left: %v", left)
		}
		d.stop(t)
		c.check(t)
	})
}

// Before the first view nothing counts as a leftover.
func TestNothingIsRemovedBeforeAView(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		if _, err := h.networks.Attach(t.Context(), runtime.NetworkSpec{ID: "run-9"}); err != nil {
			t.Fatal(err)
		}
		h.cluster.configure(func() { h.cluster.deaf = true })
		d := h.startDaemon("")
		advance(10 * time.Minute)
		if left := h.leftovers(); len(left) != 1 {
			t.Errorf("left: %v", left)
		}
		d.stop(t)
		h.cluster.check(t)
	})
}

// After a reboot, tasks, networks and mounts are gone and the old run is lost. The
// next run gets the same volume.
func TestAfterABoot(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		h.startPrepared(t, nil).stop(t)
		h.Vanish("run-1")
		h.volumes.Reboot()
		if err := h.networks.Detach(t.Context(), "run-1"); err != nil {
			t.Fatal(err)
		}
		h.conf = func(conf *Config) { conf.BootID = "boot-2" }
		c.markLost("run-1", true) // as the state does after a new boot id
		h.networks.Serve("run-2", 8888, answerStatus(200))
		c.place("run-2", all(withEverything, func(a *model.Assignment) { a.Volume.OnDisk = true }), uuid(0))
		d := h.startDaemon("")
		advance(time.Minute)
		if got := c.phases("run-2"); got != "pulling, starting, running" || len(h.containers()) != 1 {
			t.Errorf("phases: %s; containers: %v", got, h.containers())
		}
		if got := strings.Join(h.leftovers(), ", "); got != "network run-2, volume volume-1" {
			t.Errorf("there: %s", got)
		}
		d.stop(t)
		c.check(t)
	})
}

// Volumes are deleted on order, but not while a run uses them.
func TestVolumesAreDeletedAsOrdered(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		d := h.startPrepared(t, nil)
		if _, err := h.volumes.Mount(t.Context(), runtime.VolumeSpec{ID: "other", SizeMiB: 8}); err != nil {
			t.Fatal(err)
		}
		release := h.volumes.Hold("other")
		advance(gc.Interval) // a sweep unmounts it
		c.deleteVolumes("volume-1", "other", "never-made")
		waitIdle()
		said := map[string]string{}
		volumes, _ := c.volumeAndHealthReports()
		for _, v := range volumes {
			said[v.ID] = v.Message
			if v.Deleted {
				said[v.ID] = "gone"
			}
		}
		if said["never-made"] != "gone" || !strings.Contains(said["volume-1"], "run-1") || !strings.Contains(said["other"], "in use") {
			t.Errorf("reported: %v", said)
		}
		advance(10 * time.Minute)
		if again, _ := c.volumeAndHealthReports(); len(again) != len(volumes) {
			t.Errorf("said again: %v", again[len(volumes):])
		}
		release()
		c.stop("run-1", "user_stop")
		advance(gc.Interval / 2) // as soon as the run has released it, not in the next round
		if list, _ := h.volumes.List(t.Context()); len(list) != 0 || c.isDeletionOrdered("volume-1") || c.isDeletionOrdered("other") {
			t.Errorf("volumes: %v", list)
		}
		d.stop(t)
		c.check(t)
	})
}

// Missing firewall rules are restored and logged.
func TestNetworksAreRepaired(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		var log bytes.Buffer
		h.log = &log
		d := h.startDaemon("")
		waitIdle()
		h.networks.SetMissing("chain BERTH-FORWARD")
		advance(gc.Interval)
		d.stop(t)
		if !strings.Contains(log.String(), "BERTH-FORWARD") {
			t.Errorf("log: %s", log.String())
		}
	})
}

// The node has no clock of its own for logs, since a job may be kept without a limit.
func TestOldLogsStay(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.startRun(t, nil)
		long := time.Now().Add(-100 * 24 * time.Hour)
		for _, run := range []string{"old", "run-1"} {
			for _, name := range []string{d.LogPath(run), d.LogPath(run) + ".1"} {
				if err := errors.Join(os.WriteFile(name, []byte("x\n"), 0o600), os.Chtimes(name, long, long)); err != nil {
					t.Fatal(err)
				}
			}
		}
		check := func(when string) {
			t.Helper()
			advance(gc.Interval)
			if got := strings.Join(filesIn(t, h.dir+"/logs"), " "); got != "old.log old.log.1 run-1.log run-1.log.1" {
				t.Errorf("%s the logs are %s", when, got)
			}
		}
		check("while the run is running,")
		h.cluster.stop("run-1", "user_request")
		advance(time.Minute)
		check("after its end,")
		d.stop(t)
		h.cluster.check(t)
	})
}

// When the disk gets full, unused pulled images are removed and the cluster is
// informed. The image of a run without a container stays.
func TestUnusedImagesGoWhenTheDiskGetsFull(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		h.conf = func(conf *Config) {
			conf.Images = gc.ImagePolicy{High: 80, Low: 70, Keep: []string{"registry.lab/kept:*"}}
		}
		digests := map[string]string{}
		for _, name := range []string{"unused", "needed", "kept"} {
			reference := "registry.lab/" + name + ":1"
			digests[name] = h.Offer(runtimetest.Remote{Reference: reference})
			if _, err := h.Pull(t.Context(), runtime.ImageSource{Reference: reference}, nil); err != nil {
				t.Fatal(err)
			}
		}
		release := h.Block("Create")
		d := h.startRun(t, func(a *model.Assignment) {
			a.Spec.Image, a.Spec.ImageDigest = "registry.lab/needed:1", digests["needed"]
		})
		advance(time.Minute)
		h.SetImageDisk(runtime.DiskUse{Used: 90, Total: 100})
		advance(gc.ImageInterval + 30*time.Second)
		var names []string
		for _, image := range c.nodeReports().images {
			names = append(names, image.Reference)
		}
		if got := strings.Join(names, " "); got != "demo:latest registry.lab/kept:1 registry.lab/needed:1" {
			t.Errorf("kept: %s", got)
		}
		release()
		d.stop(t)
		c.check(t)
	})
}

// A listed container keeps its network before the first Inspect.
func TestListedContainersKeepTheirNetwork(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.startDaemon("")
		d.stop(t)
		for _, id := range []string{"listed", "assigned", "gone"} {
			if _, err := h.networks.Attach(t.Context(), runtime.NetworkSpec{ID: id}); err != nil {
				t.Fatal(err)
			}
		}
		d.containers["listed"] = runtime.StateRunning
		d.view.assignments["assigned"] = &model.Assignment{Run: "assigned"}
		d.view.received, d.containersListed = true, true
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		d.collector.Run(ctx)
		if got := strings.Join(h.leftovers(), ", "); got != "network assigned, network listed" {
			t.Errorf("left: %s", got)
		}
	})
}
