package hosts

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"github.com/moby/sys/mountinfo"
)

// namespaceDir is the environment variable that passes RunInNamespaces' temporary directory to the restarted program.
const namespaceDir = "BERTH_TEST_NAMESPACE_DIR"

// RunInNamespaces restarts this test program in a new mount namespace and calls run there. flags holds the CLONE_NEW*
// flags of any other namespaces to create. run receives an empty directory, which is deleted once the namespaces are
// gone. Call RunInNamespaces from TestMain, and use the result as the exit code.
func RunInNamespaces(flags uintptr, run func(dir string) int) int {
	dir := os.Getenv(namespaceDir)
	if dir == "" {
		// This is the original program.
		return exitCode(restartInNamespaces(flags))
	}

	// This is the restarted program. Its new namespace has copies of other tests' mounts, which would keep those tests'
	// disks busy.
	if err := errors.Join(UnmountBelow("/tmp"), UnmountBelow("/run/berth-containerd")); err != nil {
		return exitCode(err)
	}
	return run(dir)
}

// restartInNamespaces runs this program again as a child process in new namespaces, and waits for it to exit.
func restartInNamespaces(flags uintptr) error {
	dir, err := os.MkdirTemp("", "berth-namespaces-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Env = append(os.Environ(), namespaceDir+"="+dir)
	cmd.Stdin = os.Stdin
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: flags | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	return cmd.Run()
}

// exitCode returns the restarted program's exit code. For any other error, it prints the error and returns 1.
func exitCode(err error) int {
	if err == nil {
		return 0
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode()
	}
	fmt.Fprintln(os.Stderr, "make the namespaces of the tests (these tests need root):", err)
	return 1
}

// UnmountBelow unmounts all filesystems under dir, latest first. It ignores mounts that disappear in the meantime. A
// mount that was copied from another mount namespace disappears when that namespace deletes the mount point.
func UnmountBelow(dir string) error {
	mounts, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) {
		return !strings.HasPrefix(m.Mountpoint, dir+"/"), false
	})
	errs := []error{err}

	for _, m := range slices.Backward(mounts) {
		err := syscall.Unmount(m.Mountpoint, syscall.MNT_DETACH)
		alreadyGone := errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.EINVAL)
		if err != nil && !alreadyGone {
			errs = append(errs, fmt.Errorf("unmount %s: %w", m.Mountpoint, err))
		}
	}
	return errors.Join(errs...)
}
