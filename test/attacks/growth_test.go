package attacks

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"berth/api/client"
	"berth/model"
	"berth/model/process"
	"berth/test/support/daemon"
	"berth/test/support/tier"
)

const growthMiB = 1 << 20

// TestEndlessOutput writes to the output of a container without end, and to the output of a command whose
// caller has left. The log writer stays within its rate, and berthd stops reading for the caller.
func TestEndlessOutput(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	d.CreateTemplate(model.Template{Name: "endless", Spec: model.Spec{Command: daemon.Shell("yes")}})
	began := time.Now()
	run := d.CreateInstance("loud", "endless", nil).Run
	d.WaitFor("loud", "running")
	d.Eventually("the log explains the limit", func(ctx context.Context) error {
		var out bytes.Buffer
		err := d.Client.Logs(ctx, "loud", client.LogOptions{}, &out)
		if err == nil && !strings.Contains(out.String(), "berth: output exceeds 1 MiB/s") {
			err = fmt.Errorf("the log has %d bytes", out.Len())
		}
		return err
	})
	written := writtenBy(t, run+".log")
	if most := 17*growthMiB + int64(time.Since(began).Seconds()*growthMiB); written < 16*growthMiB || written > most {
		t.Errorf("the log writer has written %d bytes, want 16 MiB to %d bytes", written, most)
	}

	ctx, leave := context.WithCancel(t.Context())
	_, err := d.Client.Exec(ctx, "loud", process.ExecSpec{Command: daemon.Shell("setsid yes & yes")}, process.ExecStreams{Stdout: leaver(leave)})
	if err == nil {
		t.Error("the command ended by itself")
	}
	d.Eventually("berthd reads no more output of the command", func(context.Context) error {
		if left := daemon.Paths(t, filepath.Join(d.Dir, "run", "exec", "*")); len(left) > 0 {
			return fmt.Errorf("the pipes %v", left)
		}
		return nil
	})
}

// leaver is a reader of output that leaves after the first bytes.
type leaver func()

func (l leaver) Write(p []byte) (int, error) {
	l()
	return len(p), nil
}

// writtenBy returns how many bytes the log writer of a file has written.
func writtenBy(t *testing.T, file string) int64 {
	t.Helper()
	for _, line := range daemon.Paths(t, "/proc/[0-9]*/cmdline") {
		command, _ := os.ReadFile(line)
		if !strings.Contains(string(command), "\x00log\x00") || !strings.Contains(string(command), file) {
			continue
		}
		io, err := os.ReadFile(filepath.Join(filepath.Dir(line), "io"))
		_, rest, _ := strings.Cut(string(io), "wchar: ")
		number, _, _ := strings.Cut(rest, "\n")
		bytes, err2 := strconv.ParseInt(number, 10, 64)
		if errors.Join(err, err2) != nil {
			t.Fatal(err, err2)
		}
		return bytes
	}
	t.Fatalf("no process writes %s", file)
	return 0
}

// TestManyLogs runs short jobs whose output exceeds the space for output. The oldest output of the same
// workspace is deleted, and that of another workspace stays.
func TestManyLogs(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := daemon.New(t, "--logs-max-mib", "2")
	d.Up()
	d.Prepare()
	d.Run("workspace", "create", "quiet")
	d.CreateTemplate(model.Template{Name: "fills", Kind: model.KindJob, Spec: model.Spec{Command: daemon.Shell("head -c 600000 /dev/zero")}})
	submit := func(workspace string) string {
		t.Helper()
		d.Run("run", "fills", "-t", "fills", "-w", workspace)
		run := daemon.RunJSON[model.Instance](d, "get", "fills", "-w", workspace).Run
		d.Run("rm", "fills", "-w", workspace)
		return run
	}
	hasLog := func(run string) bool {
		_, err := os.Stat(filepath.Join(d.Data(), "logs", run+".log"))
		return !errors.Is(err, fs.ErrNotExist)
	}
	quiet := submit("quiet")
	first := submit("default")
	for range 4 {
		submit("default")
	}
	d.Eventually("the oldest output is deleted", func(context.Context) error {
		if hasLog(first) {
			return errors.New("it exists")
		}
		return nil
	})
	if !hasLog(quiet) {
		t.Error("the jobs of one workspace have displaced the output of another workspace")
	}
}

// TestFullHostDisk fills the disk of a host that promises more space than it has. Before the writes of a
// container fail, the node accepts no runs and the container is frozen. It continues with all its data.
func TestFullHostDisk(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := daemon.New(t, "--node-storage-mib", "100000000")
	volumes := filepath.Join(d.Data(), "volumes")
	if err := errors.Join(os.MkdirAll(volumes, 0o700), unix.Mount("tmpfs", volumes, "tmpfs", 0, "size=256m,mode=700")); err != nil {
		t.Fatal(err)
	}
	d.Before = d.Leftovers()
	defer func() {
		d.CleanUp()
		if err := unix.Unmount(volumes, 0); err != nil {
			t.Error(err)
		}
	}()
	d.Up()
	d.Prepare()
	d.CreateTemplate(model.Template{Name: "writes", Spec: model.Spec{VolumePath: "/data", Command: daemon.Shell(
		"while :; do i=$((i+1)); echo $i >>/data/numbers; sync; done")}})
	d.CreateInstance("box", "writes", nil)
	run := d.WaitFor("box", "running").Run

	var disk unix.Statfs_t
	if err := unix.Statfs(volumes, &disk); err != nil {
		t.Fatal(err)
	}
	filler := filepath.Join(volumes, "filler")
	if err := os.WriteFile(filler, make([]byte, int64(disk.Bavail)*disk.Bsize-8*growthMiB), 0o600); err != nil {
		t.Fatal(err)
	}
	d.Eventually("the container is frozen", func(context.Context) error {
		for _, file := range []string{"freezer" + d.Cgroups() + "/" + run + "/freezer.state", d.Cgroups() + "/" + run + "/cgroup.events"} {
			if text, _ := os.ReadFile("/sys/fs/cgroup/" + file); strings.Contains(string(text), "FROZEN") || strings.Contains(string(text), "frozen 1") {
				return nil
			}
		}
		return errors.New("it runs")
	})
	d.Eventually("the node says why it accepts no runs", func(ctx context.Context) error {
		for node, err := range client.All(ctx, d.Client.Nodes, client.ListOptions{}) {
			if err != nil || node.Ready || node.Reason != "disk_full" {
				return fmt.Errorf("the node is ready: %v, %s (%w)", node.Ready, node.Reason, err)
			}
		}
		return nil
	})
	if events := d.Run("events", "--last", "0"); !strings.Contains(events, "volume disk") {
		t.Errorf("no event tells of the full disk:\n%s", events)
	}
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	d.WaitReady()
	if wrong := d.Execute("box", "sleep 1; awk '$1 != NR' /data/numbers"); wrong != "" {
		t.Errorf("lines of the container are missing: %s", wrong)
	}
}
