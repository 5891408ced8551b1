package volume

import (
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

// This file runs the e2fsprogs tools (mkfs.ext4, e2fsck and resize2fs) in a sandbox, because the disk image that a tool
// parses may have been crafted by an attacker.

// newToolID returns a random ID to use as the UID and GID for one run of a tool. Tools can't share a UID, because they
// could then open each other's images through /proc. The IDs come from the top of the 32-bit range, far above those of
// accounts and containers.
func newToolID() uint32 {
	const (
		first = 1<<32 - 1<<16 // the start of the last block of 65,536 IDs
		count = 65_000        // less than the whole block, whose last ID isn't valid
	)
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
	defer func() {
		err = errors.Join(err, image.Chmod(0o600), image.Chown(0, 0))
	}()
	if err := image.Chown(0, int(id)); err != nil {
		return err
	}
	if err := image.Chmod(0o660); err != nil {
		return err
	}

	// Start the tool through a shell that waits for a line of input, so that the tool can't fork or exit before
	// runWatched has opened its network namespace. If the line never comes, the shell exits with 125 rather than the
	// usual 1, because e2fsck's exit codes 1 and 2 count as success.
	shell := []string{"-c", `read -r line || exit 125; exec "$0" "$@"`, path}
	args := slices.Concat(shell, t.options, []string{toolImage})

	var output toolOutput
	command := exec.CommandContext(ctx, "/bin/sh", args...)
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

// runWatched runs a command that begins by waiting for a line of input. It opens the command's network namespace, and
// only then sends the line. When the command exits, runWatched kills any processes that are left in the namespace.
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

	// The process inherited the daemon's protection from the OOM killer. Try to make it the first victim instead.
	procDir := fmt.Sprintf("/proc/%d", command.Process.Pid)
	_ = os.WriteFile(procDir+"/oom_score_adj", []byte("1000"), 0)

	network, err := os.Open(procDir + "/ns/net")
	if err == nil {
		defer killAllIn(network)
		_, err = stdin.Write([]byte("\n"))
	}

	// The process must be reaped even after an error. If it didn't get its line, closing stdin makes the shell exit
	// without running the tool.
	_ = stdin.Close()
	waitErr := command.Wait()
	if err != nil {
		return err
	}
	return waitErr
}

// killAllIn kills every process in a tool's network namespace, and closes the namespace file. A PID namespace would
// clean up by itself, but berthd.service doesn't allow creating one.
func killAllIn(network *os.File) {
	defer network.Close()

	// Kill nothing unless we're sure that this isn't the daemon's own namespace.
	toolNS, err := network.Stat()
	if err != nil {
		return
	}
	hostNS, err := os.Stat("/proc/self/ns/net")
	if err != nil || os.SameFile(toolNS, hostNS) {
		return
	}

	// The processes may fork while we're killing them, so repeat until a pass finds none.
	const maxPasses = 100
	for range maxPasses {
		killed := false
		processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
		for _, dir := range processes {
			ns, err := os.Stat(dir + "/ns/net")
			if err != nil || !os.SameFile(toolNS, ns) {
				continue
			}

			pid, _ := strconv.Atoi(filepath.Base(dir)) // in /proc, only PIDs start with a digit
			if err := syscall.Kill(pid, syscall.SIGKILL); err == nil {
				killed = true
			}
		}

		if !killed {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
}
