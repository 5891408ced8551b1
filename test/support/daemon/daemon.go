package daemon

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"berth/api/client"
	"berth/model"
	"berth/test/support/ports"
)

// daemons counts the daemons that this test process has created.
var daemons atomic.Int32

// Patience is how long tests wait for something that must happen. It exists only to stop a test that hangs. Importing a
// large image has taken over 2 minutes on 2 cores, with the race detector on and other tests running.
const Patience = 6 * time.Minute

// Daemon is a berthd process that has its own data directory and uses the shared containerd. Its
// resources on the host are all named after it, so that tests can run in parallel.
//
// In berth, an instance is a user's workload, such as a notebook, and a run is one execution of a workload in a
// container. The guard is a separate process that enforces the deadlines of runs, even while berthd is down.
type Daemon struct {
	T      *testing.T
	Dir    string          // holds the daemon's data, socket and log
	Path   string          // path of the control socket
	HTTP   string          // host:port of the API that accepts API keys
	Args   []string        // extra arguments for berthd
	Name   string          // used to name the daemon's resources on the host
	Bridge string          // name of the containers' network bridge
	Subnet string          // subnet of the bridge, in CIDR notation
	Ports  string          // range for published ports, such as 30000-30019
	Wrap   func(*exec.Cmd) // if not nil, changes the command that starts the daemon
	Client *client.Client  // connects to the control socket; set by Start
	Cmd    *exec.Cmd       // the latest berthd process; nil before Start and after CleanUp
	Ended  chan struct{}   // closed when the process exits

	Before Counts // host resources in use before the daemon started

	gangPort      string // UDP port for traffic between the containers of a multi-node job
	cleanUpErrors []string
	failed        *failedCommands
}

// New prepares a daemon, but doesn't start the process. The test fails if the daemon leaves
// resources on the host.
func New(t *testing.T, args ...string) *Daemon {
	t.Helper()
	dir, err := os.MkdirTemp(host.dir, "d")
	if err != nil {
		t.Fatal(err)
	}

	s := claimSlot(t)
	d := &Daemon{
		T:        t,
		Dir:      dir,
		Path:     filepath.Join(dir, "berth.sock"),
		HTTP:     ports.Reserve(t),
		Args:     args,
		Name:     s.name(),
		Bridge:   s.bridge(),
		Subnet:   s.subnet(),
		Ports:    s.ports(),
		gangPort: s.gangPort(),
		failed:   &failedCommands{},
	}

	d.Before = d.Leftovers()
	t.Cleanup(func() {
		if t.Failed() {
			// The most useful lines come last, because long output is often cut off at the top.
			t.Logf("log of berthd:\n%s\nwarnings and errors in it:\n%s\nlast failed commands:\n%s\nerrors of the clean-up: %q",
				d.Log(), d.warnings(), d.failed, d.cleanUpErrors)
		}
	})

	// Cleanups run in reverse order, so this one runs before the logging above. It's registered separately because it
	// may call Fatal, which would skip the logging.
	t.Cleanup(d.CleanUp)
	return d
}

// Socket returns the path of the control socket.
func (d *Daemon) Socket() string { return d.Path }

// Data returns the daemon's data directory.
func (d *Daemon) Data() string { return filepath.Join(d.Dir, "data") }

// Cgroups returns the parent cgroup of the daemon's runs.
func (d *Daemon) Cgroups() string { return CgroupParent() + "/" + d.Name }

// Log returns everything that the daemon has logged.
func (d *Daemon) Log() string {
	raw, _ := os.ReadFile(filepath.Join(d.Dir, "log")) // missing until the daemon has started
	return string(raw)
}

// warnings returns the log without its debug and info lines.
func (d *Daemon) warnings() string {
	lines := strings.Split(d.Log(), "\n")
	lines = slices.DeleteFunc(lines, func(line string) bool {
		return strings.Contains(line, "level=DEBUG") || strings.Contains(line, "level=INFO")
	})
	return strings.Join(lines, "\n")
}

// CommandLine returns the arguments for berthd.
func (d *Daemon) CommandLine() []string {
	args := []string{
		"run",
		"--config", "/dev/null",
		"--data-dir", d.Data(),
		"--socket", d.Socket(),
		"--http-listen", d.HTTP,
		"--containerd-address", host.containerd,
		"--run-dir", filepath.Join(d.Dir, "run"),
		"--network-bridge", d.Bridge,
		"--network-subnet", d.Subnet,
		"--network-port-range", d.Ports,
		"--network-gang-port", d.gangPort,
		"--containerd-cgroup-parent", d.Cgroups(),
		"--containerd-namespace", d.Name,
		"--simulate-gpus", "A100-SXM4-80GB:8",
		"--simulate-steady=true",
		"--log-level", "debug",
		"--reserve-storage-mib", "0", // /tmp may be smaller than the default reserve
	}
	return append(args, d.Args...)
}

// Start starts the daemon without waiting for the node to be ready. env holds extra environment variables, as
// NAME=VALUE.
func (d *Daemon) Start(env ...string) {
	d.T.Helper()
	var err error
	if d.Client, err = client.New(client.Options{Socket: d.Socket()}); err != nil {
		d.T.Fatal(err)
	}

	log, err := os.OpenFile(filepath.Join(d.Dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		d.T.Fatal(err)
	}
	defer log.Close()

	d.Cmd = exec.Command(Binary("berthd"), d.CommandLine()...)
	d.Cmd.Env = append(os.Environ(), env...)
	d.Cmd.Stdout = log
	d.Cmd.Stderr = log
	if d.Wrap != nil {
		d.Wrap(d.Cmd)
	}
	if err := d.Cmd.Start(); err != nil {
		d.T.Fatal(err)
	}

	d.Ended = make(chan struct{})
	go func(cmd *exec.Cmd, ended chan struct{}) {
		_ = cmd.Wait() // the exit status is in cmd.ProcessState
		close(ended)
	}(d.Cmd, d.Ended)
}

// Up starts the daemon and waits until the node is ready.
func (d *Daemon) Up(env ...string) {
	d.T.Helper()
	d.Start(env...)
	d.WaitReady()
}

// WaitReady waits until the daemon's node is ready.
func (d *Daemon) WaitReady() {
	d.T.Helper()
	d.Eventually("the daemon is ready", func(ctx context.Context) error {
		s, err := d.Client.Status(ctx)
		if err != nil {
			return err
		}
		if s.Nodes.Ready != 1 {
			return fmt.Errorf("status %+v", s)
		}
		return nil
	})
}

// Eventually polls check until it returns nil. It fails the test after Patience, or immediately if
// the daemon exits.
func (d *Daemon) Eventually(what string, check func(context.Context) error) {
	d.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()

	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()

	var last error
	for {
		err := check(ctx)
		if err == nil {
			return
		}

		// Keep the last useful error. After the timeout, err only says that time ran out.
		if last == nil || ctx.Err() == nil {
			last = err
		}

		select {
		case <-ctx.Done():
			d.T.Fatalf("%s: not within %s: %v", what, Patience, last)
		case <-d.Ended:
			d.T.Fatalf("%s: berthd ended (%v): %v", what, d.Cmd.ProcessState, last)
		case <-tick.C:
		}
	}
}

// Signal sends a signal to the daemon and waits for it to exit.
func (d *Daemon) Signal(sig syscall.Signal) {
	d.T.Helper()
	if err := d.Cmd.Process.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		d.T.Fatal(err)
	}
	d.Wait()
}

// Kill sends SIGKILL to the daemon and waits for it to exit.
func (d *Daemon) Kill() { d.Signal(syscall.SIGKILL) }

// Wait waits for the daemon to exit.
func (d *Daemon) Wait() {
	d.T.Helper()
	select {
	case <-d.Ended:
	case <-time.After(Patience):
		_ = d.Cmd.Process.Kill() // the test fails either way
		d.T.Fatal("berthd didn't end")
	}
}

// CleanUp deletes all instances, checks that their containers left nothing on the host, and then stops the daemon. It
// runs automatically at the end of the test.
func (d *Daemon) CleanUp() {
	if d.Cmd == nil {
		return
	}

	// If the test left the daemon stopped, start it again so that it can remove its containers.
	select {
	case <-d.Ended:
		d.Up()
	default:
	}

	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()

	for inst, err := range client.All(ctx, d.Client.Instances, client.ListOptions{Workspace: "*"}) {
		if err != nil {
			d.cleanUpFailed(err)
			break
		}
		if _, err := d.Client.DeleteInstance(ctx, inst.ID); err != nil && model.CodeOf(err) != model.CodeNotFound {
			d.cleanUpFailed(err)
		}
	}

	d.Eventually("all runs have ended", func(ctx context.Context) error {
		for run, err := range client.All(ctx, d.Client.Runs, client.ListOptions{Workspace: "*"}) {
			if err != nil || !run.Phase.IsTerminal() {
				return fmt.Errorf("run %s is %s (%w)", run.ID, run.Phase, err)
			}
		}

		for node, err := range client.All(ctx, d.Client.Nodes, client.ListOptions{}) {
			if err != nil || len(node.Runs) > 0 {
				return fmt.Errorf("a node hasn't released its runs: %+v (%w)", node, err)
			}
		}
		return nil
	})

	d.CheckClean()
	d.Signal(syscall.SIGTERM)
	d.Client.Close()
	d.Cmd = nil
	d.Clear()
}

func (d *Daemon) cleanUpFailed(err error) {
	d.T.Helper()
	d.T.Errorf("clean up: %v", err)
	d.cleanUpErrors = append(d.cleanUpErrors, err.Error())
}

// CheckClean waits until the host has no more resources in use than before the test. It has to
// wait because berthd reports that a run has finished before it removes the network and volume.
func (d *Daemon) CheckClean() {
	d.T.Helper()
	deadline := time.Now().Add(Patience)
	for d.Leftovers().exceeds(d.Before) {
		if time.Now().After(deadline) {
			d.T.Errorf("left on the host:\nbefore %+v\nafter  %+v", d.Before, d.Leftovers())
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// Clear runs "berthd clear", and checks that it removed what stays on the host even when no container is running: the
// bridge, its firewall rules, and the guard process.
func (d *Daemon) Clear() {
	d.T.Helper()
	flags := d.CommandLine()[1:] // without the "run" subcommand
	args := append([]string{"clear", "--max-shutdown-grace=0"}, flags...)
	if out, err := exec.Command(Binary("berthd"), args...).CombinedOutput(); err != nil {
		d.T.Errorf("berthd clear: %v\n%s", err, out)
	}
	if out, err := exec.Command("ip", "link", "show", d.Bridge).CombinedOutput(); err == nil {
		d.T.Errorf("berthd clear left the bridge:\n%s", out)
	}

	if n := d.idleCaches(); n > 0 {
		d.T.Errorf("berthd clear left %d caches mounted", n)
	}

	// Removing the parent cgroup fails if a container's cgroup is still in it.
	cgroupsV2 := Paths(d.T, "/sys/fs/cgroup"+d.Cgroups())
	cgroupsV1 := Paths(d.T, "/sys/fs/cgroup/*"+d.Cgroups())
	for _, dir := range append(cgroupsV2, cgroupsV1...) {
		if err := os.Remove(dir); err != nil {
			d.T.Errorf("a cgroup is left: %v", err)
		}
	}

	if left := d.Guards(); len(left) > 0 {
		d.T.Errorf("berthd clear left the guard: %v", left)
	}
}

// Prepare imports the image of the test workload, and creates a template named "demo" that runs it.
func (d *Daemon) Prepare() {
	d.T.Helper()
	ctx := d.T.Context()
	if _, err := d.Client.ImportImage(ctx, bytes.NewReader(host.archive), client.ImportOptions{}, nil); err != nil {
		d.T.Fatal(err)
	}
	d.Template("demo")
}

// Template creates a template that runs the image's test program, /bin/workload, with the given arguments.
func (d *Daemon) Template(name string, args ...string) {
	d.T.Helper()
	if len(args) > 0 {
		args = append([]string{"/bin/workload"}, args...)
	}

	template := model.Template{
		Name: name,
		Kind: model.KindInteractive,
		Spec: model.Spec{Image: ImageName, StopGrace: new(int64(1)), Command: args},
	}
	if _, err := d.Client.PutTemplate(d.T.Context(), template); err != nil {
		d.T.Fatal(err)
	}
}

// Create creates and starts an instance with one GPU.
func (d *Daemon) Create(name, template string) *model.Instance {
	d.T.Helper()
	inst, err := d.Client.Instances.Create(d.T.Context(), NewInstance(name, template, 1))
	if err != nil {
		d.T.Fatal(err)
	}
	return inst
}

// NewInstance returns a request for an instance with little CPU, memory and storage.
func NewInstance(name, template string, gpus int) model.CreateInstanceRequest {
	cpu := int64(500)
	memory := int64(128)
	storage := int64(64)
	return model.CreateInstanceRequest{
		Name:      name,
		Template:  model.TemplateChoice{Name: template},
		Resources: model.ResourceRequest{GPUCount: &gpus, CPUMilli: &cpu, MemoryMiB: &memory, StorageMiB: &storage},
	}
}

// WaitFor waits until an instance reaches a phase, and returns the instance.
func (d *Daemon) WaitFor(name, phase string) *model.Instance {
	d.T.Helper()
	inst, err := d.Client.Wait(d.T.Context(), name, phase, Patience, nil)
	if err != nil {
		d.T.Fatalf("%s %s: %v", name, phase, err)
	}
	return inst
}

// RunFailing runs berthd and returns the error that it prints. The test fails unless the exit code is 1.
func (d *Daemon) RunFailing(args ...string) string {
	d.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()

	cmd := exec.CommandContext(ctx, Binary("berthd"), append(d.CommandLine(), args...)...)
	out, err := cmd.CombinedOutput()

	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != 1 {
		d.T.Fatalf("berthd ended with %v, not with exit code 1:\n%s", err, out)
	}
	return FinalError(string(out))
}

// FinalError returns the error and advice that berthd printed on exit, without the log lines before them.
func FinalError(output string) string {
	const prefix = "\nberthd: "
	output = "\n" + output // lets the prefix match on the first line too
	start := strings.LastIndex(output, prefix)
	if start < 0 {
		return ""
	}
	return strings.TrimSpace(output[start:])
}
