package agent

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/runtime"
)

func asResultsJob(a *model.Assignment) { a.Kind = model.KindJob }

func (h *host) writeResult(t *testing.T, volume, content string) {
	t.Helper()
	h.write(t, h.volumeDir(t, volume), "results/model")
	if err := os.WriteFile(filepath.Join(h.volumeDir(t, volume), "results/model"), []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
}

func (h *host) finishWithResult(t *testing.T, content string) *daemon {
	t.Helper()
	d := h.startPrepared(t, asResultsJob)
	h.writeResult(t, "volume-1", content)
	h.cluster.stop("run-1", "user_stop")
	advance(time.Minute)
	return d
}

// wantResult downloads and lists results, which must take no container and no waiting.
func (h *host) wantResult(t *testing.T, d *daemon, volume, content string) {
	t.Helper()
	disk, created, start := h.storedDisk(volume), len(h.createdSpecs()), time.Now()
	disk.Owner = "anna"
	var out strings.Builder
	id, err := d.OpenDisk(t.Context(), disk)
	if err == nil {
		err = d.CopyFrom(t.Context(), id, "", &out)
	}
	if err != nil || !strings.Contains(out.String(), content) {
		t.Errorf("the results lack %.20q: %v", content, err)
	}
	if l, err := d.ListFiles(t.Context(), id, runtime.ResultsPath); err != nil || len(l.Entries) != 1 {
		t.Errorf("listing: %+v, %v", l, err)
	}
	if more := len(h.createdSpecs()) - created; more > 0 || time.Since(start) > 0 {
		t.Errorf("reading took %d containers and %s", more, time.Since(start))
	}
}

func (h *host) packPath() string { return filepath.Join(h.dir, "volumes/results/volume-1.pack") }

func TestSmallResultsArePacked(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		content := strings.Repeat("weights", 10_000)
		h.finishWithResult(t, content).stop(t)
		d := h.startDaemon("")
		defer d.stop(t)
		advance(time.Minute)
		if h.wantResult(t, d, "volume-1", content); len(h.mounted(t)) > 0 {
			t.Error("the volume was mounted")
		}
		if reports, _ := h.cluster.volumeAndHealthReports(); reports[len(reports)-1].IdleMiB != 2 {
			t.Errorf("want 1 MiB each for the volume and the pack: %+v", reports)
		}
		if err := os.Truncate(h.packPath(), 100); err != nil { // as after a power cut
			t.Error(err)
		}
		h.wantResult(t, d, "volume-1", content)
		h.cluster.deleteVolumes("volume-1")
		advance(time.Minute)
		if _, err := os.Stat(h.packPath()); err == nil {
			t.Error("the pack outlived its volume")
		}
	})
}

func TestPackIsNeverStale(t *testing.T) {
	large := strings.Repeat("x", 1<<20+1)
	for name, change := range map[string]func(*testing.T, *host, *daemon){
		"retry": func(t *testing.T, h *host, _ *daemon) {
			h.cluster.place("run-2", all(withEverything, asResultsJob, func(a *model.Assignment) { a.Volume.OnDisk = true }), uuid(1))
			advance(time.Second)
			h.writeResult(t, "volume-1", large)
			h.cluster.stop("run-2", "user_stop")
		},
		"cp": func(t *testing.T, h *host, d *daemon) {
			id, _ := d.OpenDisk(t.Context(), h.storedDisk("volume-1"))
			if _, err := d.CopyTo(t.Context(), id, runtime.ResultsPath, strings.NewReader("")); err != nil {
				t.Error(err)
			}
			h.writeResult(t, "volume-1", large)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				blockCopies(h)
				d := h.finishWithResult(t, "old")
				defer d.stop(t)
				change(t, h, d)
				advance(time.Minute)
				h.wantResult(t, d, "volume-1", large)
			})
		})
	}
}

// A sweep has more volumes than one user may have open.
func TestUnpackedResultsOfASweep(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.startDaemon("")
		defer d.stop(t)
		waitIdle()
		for n := range 6 {
			volume := fmt.Sprint("task-", n)
			if _, err := h.volumes.Mount(t.Context(), runtime.VolumeSpec{ID: volume, SizeMiB: 64}); err != nil {
				t.Fatal(err)
			}
			h.writeResult(t, volume, volume)
			h.wantResult(t, d, volume, volume)
		}
	})
}
