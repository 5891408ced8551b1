package volume

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	goruntime "runtime"
	"syscall"
)

// confinedID is the user and the group of e2fsck. Distributions reserve this id, whereas other services may run as nobody.
const confinedID = 65533

// runConfinedE2fsck runs e2fsck without privileges and without a network, because a hostile image may take it over.
func runConfinedE2fsck(ctx context.Context, image *os.File, options ...string) error {
	const corrected = 2 // exit codes 1 and 2 mean that all errors were corrected
	// The group can't enter the directory of the images, so only a process with the descriptor can open the image.
	err := errors.Join(image.Chown(0, confinedID), image.Chmod(0o660))
	if err == nil {
		run := func(command *exec.Cmd) error { return runConfined(command, image) }
		err = runToolWith(ctx, run, corrected, "e2fsck", append(options, "/proc/self/fd/3")...)
	}
	return errors.Join(err, image.Chmod(0o600), image.Chown(0, 0))
}

func runConfined(command *exec.Cmd, image *os.File) error {
	command.Dir, command.Env, command.ExtraFiles = "/", []string{"LC_ALL=C"}, []*os.File{image}
	command.SysProcAttr = &syscall.SysProcAttr{
		Credential: &syscall.Credential{Uid: confinedID, Gid: confinedID}, Cloneflags: syscall.CLONE_NEWNET, Setsid: true,
		Pdeathsig: syscall.SIGKILL, // the next daemon must be the only writer of the image
	}
	goruntime.LockOSThread() // the end of this thread would send Pdeathsig
	defer goruntime.UnlockOSThread()
	if err := command.Start(); err != nil {
		return err
	}
	// The process has inherited the daemon's protection from the OOM killer. It may have ended already.
	_ = os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", command.Process.Pid), []byte("1000"), 0)
	return command.Wait()
}
