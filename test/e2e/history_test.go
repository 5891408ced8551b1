package e2e

import (
	"context"
	"encoding/binary"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"golang.org/x/sys/unix"

	"berth/model"
	testdaemon "berth/test/support/daemon"
)

// TestJobsDontReadHistory finds the directories in which a completed job leaves something, and has the kernel report
// whether later jobs make anybody list them or read the old files. So it also covers kinds of files that are added later.
func TestJobsDontReadHistory(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	old := d.runTrimmedTask("old")
	history := pathsNamedAfter(t, d.Data(), old.ID, old.Run, old.Volume)
	for _, dir := range []string{"logs", "volumes/images"} {
		if !history[filepath.Join(d.Data(), dir)] {
			t.Fatalf("the job left nothing in %s, only %v", dir, history)
		}
	}
	// Periodic work can coincide with a job, so a path fails only if every job reads it.
	for round := 0; round < 3 && len(history) > 0; round++ {
		history = pathsReadDuring(t, history, func() {
			name := fmt.Sprint("new", round)
			task := d.runTrimmedTask(name)
			d.Run("rm", name, "--wait", "--yes")
			d.Eventually("the job's volume is deleted", func(ctx context.Context) error {
				if v, err := d.Client.Volumes.Get(ctx, task.Volume); model.CodeOf(err) != model.CodeNotFound {
					return fmt.Errorf("the volume is %+v (%w)", v, err)
				}
				return nil
			})
		})
	}
	for path := range history {
		t.Errorf("each job reads %s, which grows with the node's history", path)
	}
}

// runTrimmedTask runs an array with one task, because only the volumes of tasks are trimmed.
func (d *daemon) runTrimmedTask(name string) model.Instance {
	dir := d.T.TempDir()
	script := `echo ` + name + `; echo '{"loss": 1}' > $BERTH_RESULTS/metrics.json`
	if err := os.CopyFS(dir, fstest.MapFS{"t.sh": {Data: []byte(script)}}); err != nil {
		d.T.Fatal(err)
	}
	d.Run("run", "-d", name, "--array", "0-0", "--upload", dir, "--gpus", "1", "--var", "image="+testdaemon.ImageName,
		"--cpus", "0.5", "--memory", "128MiB", "--storage", "64MiB", "--", "sh", "t.sh")
	d.Run("wait", name)
	equal(d.T, "the log", d.Run("logs", name+"_0"), name+"\n")
	task := testdaemon.RunJSON[model.Instance](d.Daemon, "get", name+"_0")
	d.Eventually("the volume is trimmed", func(context.Context) error {
		if v := d.State().Volume(task.Volume); v == nil || v.IdleMiB == 0 || v.TrimIndex != 0 {
			return fmt.Errorf("the volume is %+v", v)
		}
		return nil
	})
	return task
}

// pathsNamedAfter returns the paths whose names contain an id, and the directories that they're in.
func pathsNamedAfter(t *testing.T, root string, ids ...string) map[string]bool {
	paths := map[string]bool{}
	err := filepath.WalkDir(root, func(path string, _ fs.DirEntry, _ error) error { // files may vanish during the walk
		for _, id := range ids {
			if strings.Contains(filepath.Base(path), id) {
				paths[path], paths[filepath.Dir(path)] = true, true
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return paths
}

// pathsReadDuring returns those of the paths that any process reads or lists during work.
func pathsReadDuring(t *testing.T, paths map[string]bool, work func()) map[string]bool {
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	watched, read := map[int32]string{}, map[string]bool{}
	for path := range paths {
		if watch, err := unix.InotifyAddWatch(fd, path, unix.IN_ACCESS); err == nil {
			watched[int32(watch)] = path
		} else if !os.IsNotExist(err) {
			t.Fatal(err)
		}
	}
	work()
	events := make([]byte, 4<<20) // holds the kernel's whole queue
	n, _ := unix.Read(fd, events) // fails if there are none
	for events = events[:max(0, n)]; len(events) > 0; {
		var event unix.InotifyEvent
		if _, err := binary.Decode(events, binary.NativeEndian, &event); err != nil || event.Mask&unix.IN_Q_OVERFLOW != 0 {
			t.Fatalf("lost inotify events: %v", err)
		}
		if event.Len == 0 && event.Mask&unix.IN_ACCESS != 0 { // an event with a name is about a file in the directory
			read[watched[event.Wd]] = true
		}
		events = events[unix.SizeofInotifyEvent+event.Len:]
	}
	return read
}
