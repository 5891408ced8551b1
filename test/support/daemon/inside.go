package daemon

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"berth/model"
	"berth/model/process"
)

// Inside runs a shell command in an instance's container, and returns its exit code and combined
// output.
func (d *Daemon) Inside(name, line string) (code int, output string) {
	d.T.Helper()
	ctx, cancel := context.WithTimeout(d.T.Context(), Patience)
	defer cancel()

	var out bytes.Buffer
	spec := process.ExecSpec{Command: Shell(line + " 2>&1")}
	code, err := d.Client.Exec(ctx, name, spec, process.ExecStreams{Stdout: &out})
	if err != nil {
		d.T.Fatalf("exec %q in %s: %v", line, name, err)
	}
	return code, strings.TrimSpace(out.String())
}

// Execute is like Inside, but fails the test if the exit code isn't 0.
func (d *Daemon) Execute(name, line string) string {
	d.T.Helper()
	code, output := d.Inside(name, line)
	if code != 0 {
		d.T.Fatalf("%q in %s: exit code %d: %s", line, name, code, output)
	}
	return output
}

// Berth runs a berth command against the daemon, and returns its combined output. Unlike [Daemon.Run], it never fails
// the test.
func (d *Daemon) Berth(args ...string) (string, error) {
	out, err := d.BerthCommand(context.Background(), args...).CombinedOutput()
	return string(out), err
}

// StopInstance stops an instance and waits until it has stopped.
func (d *Daemon) StopInstance(name string) {
	d.T.Helper()
	if _, err := d.Client.StopInstance(d.T.Context(), name); err != nil {
		d.T.Fatal(err)
	}
	d.WaitFor(name, "stopped")
}

// StartInstance starts a stopped instance and waits until it's running.
func (d *Daemon) StartInstance(name string) *model.Instance {
	d.T.Helper()
	if _, err := d.Client.StartInstance(d.T.Context(), name); err != nil {
		d.T.Fatal(err)
	}
	return d.WaitFor(name, "running")
}

// WaitStatus waits until an instance has the given status and reason. An empty reason matches any.
func (d *Daemon) WaitStatus(name string, want model.Status, reason string) *model.Instance {
	d.T.Helper()
	var inst *model.Instance
	d.Eventually(fmt.Sprintf("%s is %s (%s)", name, want, reason), func(ctx context.Context) (err error) {
		inst, err = d.Client.Instances.Get(ctx, name)
		if err != nil {
			return err
		}

		reasonMatches := reason == "" || inst.Reason == reason
		if inst.Status != want || !reasonMatches {
			return fmt.Errorf("the instance is %s (%s: %s)", inst.Status, inst.Reason, inst.Message)
		}
		return nil
	})
	return inst
}

// CreateTemplate creates a template whose containers get one second to stop before they're killed. The image defaults
// to ImageName, and the kind to interactive.
func (d *Daemon) CreateTemplate(t model.Template) {
	d.T.Helper()
	if t.Image == "" {
		t.Image = ImageName
	}
	if t.Kind == "" {
		t.Kind = model.KindInteractive
	}
	t.StopGrace = new(int64(1))

	if _, err := d.Client.PutTemplate(d.T.Context(), t); err != nil {
		d.T.Fatal(err)
	}
}

// Shell returns the command that runs line with /bin/sh.
func Shell(line string) []string { return []string{"/bin/sh", "-c", line} }

// CreateInstance creates and starts an instance without a GPU. If change isn't nil, it can edit the
// request first.
func (d *Daemon) CreateInstance(name, template string, change func(*model.CreateInstanceRequest)) *model.Instance {
	d.T.Helper()
	request := NewInstance(name, template, 0)
	if change != nil {
		change(&request)
	}

	inst, err := d.Client.Instances.Create(d.T.Context(), request)
	if err != nil {
		d.T.Fatal(err)
	}
	return inst
}

// GuardDir returns the runtime directory of the daemon's guard. The guard is a separate process that stops containers
// at their deadlines, even while berthd is down.
func (d *Daemon) GuardDir() string { return filepath.Join(d.Dir, "run", "guard") }

// Guards returns the PIDs of the running guard processes that belong to this daemon.
func (d *Daemon) Guards() []int {
	d.T.Helper()
	cmdlines, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		d.T.Fatal(err)
	}

	var pids []int
	for _, path := range cmdlines {
		raw, _ := os.ReadFile(path) // empty for a zombie
		if strings.Contains(string(raw), "\x00guard\x00") && strings.Contains(string(raw), d.GuardDir()+"\x00") {
			pid, err := strconv.Atoi(filepath.Base(filepath.Dir(path)))
			if err != nil {
				d.T.Fatal(err)
			}
			pids = append(pids, pid)
		}
	}
	return pids
}
