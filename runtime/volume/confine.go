package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	goruntime "runtime"
	"slices"
	"strconv"
	"syscall"
	"time"
)

// newToolID returns a random ID to use as the UID and GID for one run of a tool. Tools can't share a UID, because they
// could then open each other's images through /proc. The IDs come from the last, incomplete block of 65,536, far above
// those of accounts and containers.
func newToolID() uint32 {
	const first, count = 1<<32 - 1<<16, 65_000
	return first + rand.Uint32N(count) // #nosec G404 -- math/rand/v2 is seeded by the OS, and the ID isn't a secret
}

// A tool inherits the image and its optional input as file descriptors, and opens them by these paths.
const (
	toolImage = "/proc/self/fd/3"
	toolInput = "/proc/self/fd/4"
)

// tool describes an invocation of one of the e2fsprogs programs.
type tool struct {
	name           string
	options        []string // arguments that come before the image
	input          *os.File // optional, passed to the tool as toolInput
	maxSuccessCode int      // the highest exit code that means success
}

// run runs the tool on an image. It's the only place where this package starts a process. A hostile image could take
// over the tool, so the tool gets its own UID, no privileges and no network, and anything it leaves running is killed.
func (t tool) run(ctx context.Context, image *os.File) (err error) {
	path, err := findTool(t.name)
	if err != nil {
		return err
	}

	// Let the tool's group use the image while the tool runs. The group can't enter the images directory, so only a
	// process that has the descriptor can open the image.
	id := newToolID()
	defer func() { err = errors.Join(err, image.Chmod(0o600), image.Chown(0, 0)) }()
	// The group can't enter the directory of the images, so only a process with the descriptor can open the image.
	if err := errors.Join(image.Chown(0, int(id)), image.Chmod(0o660)); err != nil {
		return err
	}

	var output toolOutput

	// The shell waits for a line of input, so the tool can't fork or exit before runWatched has found its namespace.
	shell := []string{"-c", `read -r line || exit 125; exec "$0" "$@"`, path} // e2fsck uses 1 and 2 for success
	command := exec.CommandContext(ctx, "/bin/sh", slices.Concat(shell, t.options, []string{toolImage})...)
	command.Stdout = &output
	command.Stderr = &output
	command.WaitDelay = time.Second
	command.Dir = "/"
	command.Env = []string{"LC_ALL=C"}
	command.ExtraFiles = []*os.File{image, t.input}
	command.SysProcAttr = &syscall.SysProcAttr{
		Credential: &syscall.Credential{Uid: id, Gid: id},
		Cloneflags: syscall.CLONE_NEWNET,
		Setsid:     true,
		Pdeathsig:  syscall.SIGKILL, // after a restart, the new daemon must be the image's only writer
	}

	err = runWatched(command)
	return t.explain(err, output)
}

// runWatched starts a command that's waiting for a line of input, opens its network namespace, and only then sends the
// line. When the command exits, it kills whatever is left in the namespace.
func runWatched(command *exec.Cmd) error {
	stdin, err := command.StdinPipe()
	if err != nil {
		return err
	}

	// Pdeathsig fires when the thread that started the process exits, so keep that thread alive.
	goruntime.LockOSThread()
	defer goruntime.UnlockOSThread()

	if err := command.Start(); err != nil {
		return err
	}

	process := fmt.Sprintf("/proc/%d", command.Process.Pid)
	_ = os.WriteFile(process+"/oom_score_adj", []byte("1000"), 0) // it inherited the daemon's protection from the OOM killer
	network, err := os.Open(process + "/ns/net")
	if err == nil {
		defer killAllIn(network)
		_, err = stdin.Write([]byte("\n"))
	}

	_ = stdin.Close() // without the line, the shell exits instead of running the tool
	return cmp.Or(err, command.Wait())
}

// killAllIn kills every process in a tool's network namespace, and closes the namespace file. A PID namespace would
// clean up by itself, but berthd.service doesn't allow creating one.
func killAllIn(network *os.File) {
	defer network.Close()
	own, err := network.Stat()
	if host, hostErr := os.Stat("/proc/self/ns/net"); err != nil || hostErr != nil || os.SameFile(own, host) {
		return
	}

	const maxPasses = 100 // they may fork meanwhile
	for pass, found := 0, true; found && pass < maxPasses; pass++ {
		found = false
		processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
		for _, dir := range processes {
			if other, err := os.Stat(dir + "/ns/net"); err == nil && os.SameFile(own, other) {
				pid, _ := strconv.Atoi(filepath.Base(dir))
				found = syscall.Kill(pid, syscall.SIGKILL) == nil || found
			}
		}

		if found {
			time.Sleep(10 * time.Millisecond)
		}
	}
}
