package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"berth/api/client"
	"berth/gpu"
	"berth/model"
	"berth/test/support/hosts"
)

// suite has what the steps share.
type suite struct {
	options
	report *report

	machine *hosts.Rack // nil until created
	host    *hosts.Host // has its own network namespace, containerd, cgroups and directories
	cards   []card      // the GPUs that the test may use
	// pool has the GPUs that most steps use: the healthy, whole GPUs of the most common type.
	pool []gpu.Device
}

// createHost hides the user's berth settings first. They could point the CLI at a real cluster.
func (s *suite) createHost(ctx context.Context) (err error) {
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if strings.HasPrefix(name, "BERTH") && name != "BERTH_BUSYBOX" || strings.HasSuffix(strings.ToUpper(name), "_PROXY") {
			err = errors.Join(err, os.Unsetenv(name))
		}
	}
	if err != nil {
		return err
	}
	if s.machine, err = hosts.New(ctx, s.rack, 1); err != nil {
		return err
	}
	s.host = s.machine.Hosts[0]
	for _, name := range []string{"HOME", "XDG_CONFIG_HOME", "XDG_STATE_HOME", "XDG_CACHE_HOME"} {
		s.host.Env = append(s.host.Env, name+"="+s.path("home"))
	}
	s.host.Env = append(s.host.Env, "BERTH_SOCKET="+s.host.Socket())
	if s.onHost != nil {
		return s.onHost(s.host)
	}
	return nil
}

// path returns a path that's deleted with the host.
func (s *suite) path(name string) string { return filepath.Join(filepath.Dir(s.host.Data()), name) }

func (s *suite) program(name string) string {
	path, _ := filepath.Abs(filepath.Join(s.rack.Bin, name)) // hosts.New has done the same
	return path
}

func (s *suite) startBerthd(ctx context.Context) (string, error) {
	var uuids []string
	for _, c := range s.cards {
		uuids = append(uuids, c.uuid)
	}
	s.host.Options = []string{"--gpu-include", strings.Join(uuids, ","), "--gpu-sharing", "timeslice"}
	if err := s.start(ctx); err != nil {
		return "", err
	}
	if err := s.awaitNode(ctx); err != nil {
		return "", err
	}
	return "", interruptibly(ctx, func() error {
		image, err := buildImage(s.program("berthd"))
		if err == nil {
			_, err = s.host.Client().ImportImage(ctx, image, client.ImportOptions{}, nil)
		}
		return err
	})
}

func (s *suite) start(ctx context.Context) error {
	if err := s.host.Start(); err != nil {
		return err
	}
	return await(ctx, func() error {
		if !s.host.IsRunning() {
			return final{fmt.Errorf("berthd exited:\n%s", lastLines(s.host.Log()))}
		}
		_, err := s.host.Client().Cluster(ctx)
		return err
	})
}

// notReadyPolls is how often the node may report a problem before the test gives up. A problem can be temporary, for
// example while containerd starts.
const notReadyPolls = 20

// awaitNode waits until the node accepts runs. If it doesn't, every later step would only time out in the queue.
func (s *suite) awaitNode(ctx context.Context) error {
	problems := 0
	return await(ctx, func() error {
		node, err := berthJSON[model.Node](ctx, s, "admin", "node", "get", s.host.Name)
		if err != nil {
			return err
		}
		if node.Ready {
			return nil
		}

		err = fmt.Errorf("the node isn't ready: %s", node.Message)
		if node.Reason != "starting" {
			problems++
		}
		if problems >= notReadyPolls {
			return final{err}
		}
		return err
	})
}

func (s *suite) cleanUp(ctx context.Context) (string, error) {
	if s.machine == nil {
		return "", nil
	}
	return "", interruptibly(ctx, func() error { return s.machine.Clear(ctx) })
}

// execute runs a program on the host. If it fails, stderr ends with the error.
func (s *suite) execute(ctx context.Context, args ...string) (stdout, stderr string, err error) {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	if s.host != nil {
		cmd = s.host.NetworkCommand(ctx, args...)
	}
	var out, errOut lockedBuffer
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &errOut, time.Second
	if err = interruptibly(ctx, cmd.Run); err != nil {
		fmt.Fprintf(&errOut, "(%v)", err)
	}
	return out.String(), errOut.String(), err
}

// lockedBuffer can be read while a process that can't be killed still writes.
type lockedBuffer struct {
	mu   sync.Mutex
	text []byte
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.text = append(b.text, p...)
	return len(p), nil
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.TrimSpace(string(b.text))
}

// command is execute with a transcript. It returns the standard output, even with an error.
func (s *suite) command(ctx context.Context, args ...string) (string, error) {
	out, stderr, err := s.execute(ctx, args...)
	shown := []string{filepath.Base(args[0])}
	for _, arg := range args[1:] {
		if strings.Contains(arg, " ") {
			arg = "'" + arg + "'"
		}
		shown = append(shown, arg)
	}
	s.report.log(strings.Join(shown, " "), strings.TrimSpace(out+"\n"+stderr))
	if err != nil {
		return out, fmt.Errorf("%s failed:\n%s", strings.Join(shown[:min(len(shown), 3)], " "),
			strings.TrimSpace(lastLines(out)+"\n"+lastLines(stderr)))
	}
	return out, nil
}

func lastLines(text string) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return shorten(strings.Join(lines[max(0, len(lines)-5):], "\n"), 1000)
}

func (s *suite) berth(ctx context.Context, args ...string) (string, error) {
	return s.command(ctx, append([]string{s.program("berth")}, args...)...)
}

// berthJSON decodes what a command prints with -o json. If the command fails too, it returns that error.
func berthJSON[T any](ctx context.Context, s *suite, args ...string) (answer T, err error) {
	out, err := s.berth(ctx, append(args, "-o", "json")...)
	if decodeErr := json.Unmarshal([]byte(out), &answer); err == nil {
		err = decodeErr
	}
	return answer, err
}

func (s *suite) devices(ctx context.Context) ([]gpu.Device, error) {
	return berthJSON[[]gpu.Device](ctx, s, "admin", "device", "ls")
}

// awaitDevice waits until check accepts a device.
func (s *suite) awaitDevice(ctx context.Context, uuid string, check func(*gpu.Device) error) error {
	return await(ctx, func() error {
		d, err := berthJSON[gpu.Device](ctx, s, "admin", "device", "get", uuid)
		if err != nil {
			return err
		}
		return check(&d)
	})
}

// findSharers returns the host's programs that use a GPU of the pool alongside runs, such as a desktop; empty: none.
func (s *suite) findSharers(ctx context.Context) (string, error) {
	devices, err := s.devices(ctx)
	var names []string
	for _, d := range devices {
		if slices.ContainsFunc(s.pool, func(p gpu.Device) bool { return p.UUID == d.UUID }) {
			names = append(names, d.Tolerated...)
		}
	}
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), ", "), err
}

func describe(d *gpu.Device) string {
	text := fmt.Sprintf("GPU %d is %s", d.Index, d.State)
	if problem := d.Problem(); problem.Message != "" {
		text += ": " + problem.Message
	}
	for _, h := range d.Holders {
		if h.Message != "" {
			text += ": " + h.Message
		}
	}
	return text
}

func isFree(d *gpu.Device) error {
	if d.State != gpu.Free {
		return errors.New(describe(d))
	}
	return nil
}
