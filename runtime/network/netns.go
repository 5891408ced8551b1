package network

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	goruntime "runtime"

	"golang.org/x/sys/unix"
)

// ownNetNS is the network namespace of the thread that opens this path.
const ownNetNS = "/proc/thread-self/ns/net"

// onOwnThread runs do on a locked OS thread, so that do can switch network namespaces without affecting other
// goroutines. Afterward, it moves the thread back to its original namespace. If that move fails, the thread stays
// locked, so the Go runtime destroys the thread when the goroutine exits.
func onOwnThread(do func() error) error {
	done := make(chan error, 1)
	go func() {
		goruntime.LockOSThread()
		home, err := os.Open(ownNetNS)
		if err != nil {
			done <- err
			return
		}

		doErr := do()

		if err := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); err == nil {
			goruntime.UnlockOSThread()
		}
		home.Close()
		done <- doErr
	}()
	return <-done
}

// inNetNS runs do in the network namespace at path. Sockets that do opens stay in that
// namespace.
func inNetNS(path string, do func() error) error {
	target, err := os.Open(path) // #nosec G304 -- below RunDir, its name is checked
	if err != nil {
		return err
	}
	defer target.Close()

	return onOwnThread(func() error {
		if err := unix.Setns(int(target.Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("enter %s: %w", path, err)
		}
		return do()
	})
}

// netSysctls are set in every container's network namespace. They let a container listen on ports below 1024 and send
// pings without any capabilities.
var netSysctls = map[string]string{
	"net/ipv4/ip_unprivileged_port_start": "0",
	"net/ipv4/ping_group_range":           "0\t2147483647",
}

// makeNetNS creates a network namespace with IPv6 disabled, runs prepare in it, and bind-mounts it at path. It also
// mounts the namespace's sysfs at sysFS, because a container in a user namespace can't do that itself.
func makeNetNS(path, sysFS string, prepare func() error) error {
	if err := os.MkdirAll(sysFS, 0o755); err != nil { // #nosec G301 -- a mount point
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	if err := unix.Mknod(path, unix.S_IFREG|0o444, 0); err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("create mount point %s: %w", path, err)
	}

	return onOwnThread(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("create network namespace (requires root): %w", err)
		}

		// These settings don't exist in a kernel without IPv6.
		for _, scope := range []string{"all", "default"} {
			_, err := setSysctl("net/ipv6/conf/"+scope+"/disable_ipv6", "1")
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}

		for name, value := range netSysctls {
			if _, err := setSysctl(name, value); err != nil {
				return err
			}
		}

		if err := prepare(); err != nil {
			return err
		}

		const sysFSFlags = unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC | unix.MS_RDONLY
		if err := unix.Mount("sysfs", sysFS, "sysfs", sysFSFlags, ""); err != nil {
			return fmt.Errorf("mount sysfs on %s: %w", sysFS, err)
		}
		if err := unix.Mount(ownNetNS, path, "", unix.MS_BIND, ""); err != nil {
			return fmt.Errorf("mount network namespace on %s: %w", path, err)
		}
		return nil
	})
}

// removeMountPoint unmounts everything that's mounted at path, and then removes path. A missing path is not an error.
// An unmounted network namespace lives on as long as processes use it.
func removeMountPoint(path string) error {
	for {
		err := unix.Unmount(path, unix.MNT_DETACH)
		if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT) { // not mounted
			break
		}
		if err != nil {
			return fmt.Errorf("unmount %s: %w", path, err)
		}
	}

	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// isNetNS reports whether a namespace is mounted at path. After a crash the file may exist
// without the mount.
func isNetNS(path string) bool {
	var stat unix.Statfs_t
	return unix.Statfs(path, &stat) == nil && stat.Type == unix.NSFS_MAGIC
}
