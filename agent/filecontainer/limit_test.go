package filecontainer

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"berth/agent/locks"
	"berth/model"
	"berth/runtime"
)

// TestShareLimit checks whose copies use the limit of a disk. An admin of a workspace can create API keys with further
// users, so a user's own workspaces share a limit too.
func TestShareLimit(t *testing.T) {
	disk := model.StoredDisk{Workspace: "w1", Owner: "anna", LimitOwner: "all workspaces of user anna"}
	for _, test := range []struct {
		other model.StoredDisk
		want  bool
	}{
		{model.StoredDisk{Workspace: "w1", Owner: "ben", LimitOwner: "all workspaces of user anna"}, true},
		{model.StoredDisk{Workspace: "w2", Owner: "anna", LimitOwner: "workspace w2"}, true},
		{model.StoredDisk{Workspace: "w3", Owner: "key-1", LimitOwner: "all workspaces of user anna"}, true},
		{model.StoredDisk{Workspace: "w2", Owner: "ben", LimitOwner: "workspace w2"}, false},
		{model.StoredDisk{Workspace: "w2"}, false},
	} {
		if got := sameUser(&disk, &test.other) || sameWorkspace(&disk, &test.other); got != test.want {
			t.Errorf("%+v: %v", test.other, got)
		}
	}
}

func TestUnknownOwnersShareNoLimit(t *testing.T) {
	if a, b := (&model.StoredDisk{Workspace: "w1"}), (&model.StoredDisk{Workspace: "w2"}); sameUser(a, b) || sameWorkspace(a, b) {
		t.Error("two workspaces without owners share a limit")
	}
}

func TestLimitOfTheNode(t *testing.T) {
	for count, refused := range map[int]bool{maxContainers - 1: false, maxContainers: true} {
		s := New(Config{})
		for i := range count {
			s.containers[strconv.Itoa(i)] = &container{disk: model.StoredDisk{Workspace: "other"}}
		}
		if _, err := s.ensureCapacity(&model.StoredDisk{Workspace: "w"}); (err != nil) != refused {
			t.Errorf("beside %d containers: %v", count, err)
		}
	}
}

// All runs of a disk have the same results, so their requests share a container.
func TestRequestForAnotherRun(t *testing.T) {
	s := New(Config{})
	c := &container{id: ID("v"), disk: model.StoredDisk{Volume: "v", Run: "r1"}, gone: make(chan struct{})}
	c.ctx, c.end = context.WithCancelCause(t.Context())
	s.containers[c.id] = c
	if found, _, _ := s.findOrStart(model.StoredDisk{Volume: "v", Run: "r2"}); found != c || !s.IsOpen(c.id) {
		t.Error("the container isn't used for another run")
	}
}

func TestResultsMustBeADirectory(t *testing.T) {
	withDir, withLink := t.TempDir(), t.TempDir()
	results := filepath.Join(withDir, runtime.DiskResults)
	if err := errors.Join(os.Mkdir(results, 0o700), os.Symlink("/etc", filepath.Join(withLink, runtime.DiskResults))); err != nil {
		t.Fatal(err)
	}
	for disk, want := range map[string]string{withDir: results, withLink: "", t.TempDir(): ""} {
		if got := resultsDir(disk); got != want {
			t.Errorf("%s: %q, want %q", disk, got, want)
		}
	}
}

func TestDiskThatStaysLocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, start := New(Config{Locks: locks.New()}), time.Now()
		s.cfg.Locks.Adopt("run-1", locks.Volume("v"))
		err := s.lock(&container{id: ID("v"), ctx: t.Context(), disk: model.StoredDisk{Volume: "v"}})
		if model.CodeOf(err) != model.CodeConflict || time.Since(start) != lockTimeout+lockInterval {
			t.Errorf("after %s: %v", time.Since(start), err)
		}
	})
}
