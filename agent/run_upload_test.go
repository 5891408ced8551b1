package agent

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"berth/agent/filecontainer"
	"berth/agent/hostcheck"
	"berth/model"
	"berth/model/process"
	"berth/runtime"
	"berth/runtime/runtimetest"
	"berth/test/support/tier"
)

func withUpload(a *model.Assignment) {
	id := fmt.Sprintf("%s%x", model.UploaderID("lab", "lab", "anna"), sha256.Sum256([]byte("archive")))
	a.Spec.Upload = &model.Upload{ID: id, Size: 7, Node: "n1"}
	a.Spec.WorkDir = "/home/user/train"
}

// TestUploadBeforeTheStart checks that the uploaded files are unpacked in the data directory, within the
// limits of the run, before its container exists.
func TestUploadBeforeTheStart(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		h.cluster.uploads = map[string]string{"run-1": "archive"}
		var got []string
		h.OnExec(runtime.HelperPath, func(_ context.Context, call runtimetest.ExecCall) int {
			in, _ := io.ReadAll(call.Stdin)
			got = append(got, fmt.Sprintf("%s %s, %d containers", strings.Join(call.Spec.Command[1:], " "), in, len(h.containers())))
			return 0
		})
		d := h.startPrepared(t, withUpload)
		if len(got) != 1 || got[0] != "tar-in /home/user archive, 1 containers" {
			t.Errorf("unpacked: %q", got)
		}
		specs := h.createdSpecs()
		if len(specs) != 2 || specs[1].Dir != "/home/user/train" || specs[0].Limits != specs[1].Limits || len(specs[0].Devices) != 0 {
			t.Errorf("containers: %+v", specs)
		}
		if left := h.containers(); len(left) != 1 || left["run-1"] != runtime.StateRunning {
			t.Errorf("left: %v", left)
		}
		d.stop(t)
		h.cluster.check(t)
	})
}

// TestUploadFailures checks what users learn when the uploaded files can't be used.
func TestUploadFailures(t *testing.T) {
	for name, test := range map[string]struct {
		archive, says, want string
		code                int
	}{
		"too large": {"archive", "write: no space left on device", "--storage", process.HelperExitNoSpace},
		"denied":    {"archive", "mkdir train: permission denied", "permission denied", 1},
		"replaced":  {"another", "", "archive is corrupt", 0},
		"deleted":   {"", "", "no longer exist", 1},
	} {
		t.Run(name, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				h.cluster.uploads = map[string]string{"run-1": test.archive}
				h.OnExec(runtime.HelperPath, func(_ context.Context, call runtimetest.ExecCall) int {
					_, _ = io.ReadAll(call.Stdin)
					fmt.Fprintln(call.Stderr, test.says)
					return test.code
				})
				d := h.startPrepared(t, withUpload)
				advance(time.Minute)
				if r := h.cluster.runState("run-1"); r.Phase != model.PhaseFailed || r.reason != "upload_failed" || !strings.Contains(r.message, test.want) {
					t.Errorf("%s (%s: %s)", r.Phase, r.reason, r.message)
				}
				if h.cluster.runState("run-1").end.HasNoVolume {
					t.Error("the volume exists, but the report denies that")
				}
				if left := h.containers(); len(left) != 0 {
					t.Errorf("left: %v", left)
				}
				d.stop(t)
			})
		})
	}
}

// TestUploadAfterACrash checks that a start unpacks the files again if the daemon ended during the first attempt.
func TestUploadAfterACrash(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		h.cluster.uploads = map[string]string{"run-1": "archive"}
		h.OnExec(runtime.HelperPath, func(context.Context, runtimetest.ExecCall) int { return 0 })
		h.leaveContainer(t, filecontainer.ID("run-1")+"-upload", "cluster-1", epochAt(1))
		d := h.startPrepared(t, withUpload)
		if left := h.containers(); len(left) != 1 || left["run-1"] != runtime.StateRunning {
			t.Errorf("left: %v", left)
		}
		d.stop(t)
		h.cluster.check(t)
	})
}

// TestUploadWithABrokenMarker checks that a run doesn't start if its upload can't be marked as unpacked, and that the
// upload isn't unpacked again while the marker can't be read. Either could overwrite the user's changes.
func TestUploadWithABrokenMarker(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		h.cluster.uploads = map[string]string{"run-1": "archive"}
		unpacked := 0
		h.OnExec(runtime.HelperPath, func(ctx context.Context, _ runtimetest.ExecCall) int {
			unpacked++
			mounted, err := h.volumes.ListMounted(ctx)
			if err != nil || len(mounted) != 1 {
				t.Errorf("mounted volumes: %v, %v", mounted, err)
				return 1
			}
			disk, err := h.volumes.Mount(ctx, runtime.VolumeSpec{ID: mounted[0].ID, SizeMiB: mounted[0].SizeMiB})
			if err != nil {
				t.Error(err)
				return 1
			}

			// A directory can be neither read nor replaced like a file.
			marker := filepath.Join(disk, runtime.DiskUploadMark)
			if err := os.MkdirAll(filepath.Join(marker, "obstacle"), 0o700); err != nil {
				t.Error(err)
			}
			return 0
		})

		d := h.startPrepared(t, withUpload)
		advance(10 * time.Second)
		if left := h.containers(); len(left) != 0 || unpacked != 1 {
			t.Errorf("the archive was unpacked %d times, and the containers are %v", unpacked, left)
		}
		d.stop(t)
	})
}

// TestUploadOnAFullHostDisk checks that an archive whose files are much larger than the archive can't fill a
// disk that doesn't reserve space for volumes, and that the run starts when the disk has space again.
func TestUploadOnAFullHostDisk(t *testing.T) {
	tier.Invariant(t)
	inSynctest(t, func(t *testing.T, h *host) {
		var free atomic.Int64
		free.Store(50 << 30)
		h.conf = func(c *Config) {
			c.DiskSpace = func() (hostcheck.DiskSpace, error) {
				return hostcheck.DiskSpace{Free: free.Load(), Total: 100 << 30}, nil
			}
		}
		h.cluster.uploads = map[string]string{"run-1": "archive"}
		unpacked := 0
		h.OnExec(runtime.HelperPath, func(ctx context.Context, _ runtimetest.ExecCall) int {
			if unpacked++; unpacked == 1 {
				free.Store(1 << 20)
				<-ctx.Done() // the files never end
			}
			return 0
		})
		d := h.startPrepared(t, withUpload)
		advance(time.Minute)
		if left := h.containers(); len(left) != 0 || unpacked != 1 {
			t.Errorf("on a full disk, the archive was unpacked %d times, and %v are left", unpacked, left)
		}
		free.Store(50 << 30)
		advance(2 * time.Minute)
		if r := h.cluster.runState("run-1"); r.Phase != model.PhaseRunning || unpacked != 2 {
			t.Errorf("with free space: %s (%s: %s)", r.Phase, r.reason, r.message)
		}
		d.stop(t)
	})
}
