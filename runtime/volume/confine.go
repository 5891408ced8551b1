package volume

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	goruntime "runtime"
	"strconv"
	"syscall"
	"time"
)

// confinedID is the user and the group of the tools. Distributions reserve this id, whereas other services may run as nobody.
const confinedID = 65533

// The paths at which a tool finds the image and its other file.
const (
	toolImage = "/proc/self/fd/3"
	toolInput = "/proc/self/fd/4"
)

// tool is a call of a program of e2fsprogs.
type tool struct {
	name           string
	options        []string // the image follows them
	input          *os.File // optional
	maxSuccessCode int
}

// run runs the tool on an image, and is the only way in which this package starts a program. A hostile image may take the
// tool over, so the tool has no privileges and no network, and the processes that it leaves are killed.
func (t tool) run(ctx context.Context, image *os.File) (err error) {
	path, err := findTool(t.name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, image.Chmod(0o600), image.Chown(0, 0)) }()
	// The group can't enter the directory of the images, so only a process with the descriptor can open the image.
	if err := errors.Join(image.Chown(0, confinedID), image.Chmod(0o660)); err != nil {
		return err
	}
	var output toolOutput
	command := exec.CommandContext(ctx, path, append(t.options, toolImage)...)
	command.Stdout, command.Stderr, command.WaitDelay = &output, &output, time.Second
	command.Dir, command.Env, command.ExtraFiles = "/", []string{"LC_ALL=C"}, []*os.File{image, t.input}
	command.SysProcAttr = &syscall.SysProcAttr{
		Credential: &syscall.Credential{Uid: confinedID, Gid: confinedID},
		Cloneflags: syscall.CLONE_NEWNET, Setsid: true,
		Pdeathsig: syscall.SIGKILL, // the next daemon must be the only writer of the image
	}
	goruntime.LockOSThread() // the end of this thread would send Pdeathsig
	defer goruntime.UnlockOSThread()
	if err = command.Start(); err == nil {
		// The process has inherited the daemon's protection from the OOM killer. It may have ended already.
		_ = os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", command.Process.Pid), []byte("1000"), 0)
		if network, openErr := os.Open(fmt.Sprintf("/proc/%d/ns/net", command.Process.Pid)); openErr == nil {
			defer killAllIn(network)
		}
		err = command.Wait()
	}
	return t.explain(err, output)
}

// killAllIn kills the processes in a tool's network namespace, and closes it. A PID namespace would do that by itself, but
// berthd.service allows none.
func killAllIn(network *os.File) {
	defer network.Close()
	own, err := network.Stat()
	if host, hostErr := os.Stat("/proc/self/ns/net"); err != nil || hostErr != nil || os.SameFile(own, host) {
		return
	}
	const maxPasses = 100 // they may fork meanwhile
	for pass, isFound := 0, true; isFound && pass < maxPasses; pass++ {
		isFound = false
		processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
		for _, dir := range processes {
			if other, err := os.Stat(dir + "/ns/net"); err == nil && os.SameFile(own, other) {
				pid, _ := strconv.Atoi(filepath.Base(dir))
				isFound = syscall.Kill(pid, syscall.SIGKILL) == nil || isFound
			}
		}
		if isFound {
			time.Sleep(10 * time.Millisecond)
		}
	}
}
