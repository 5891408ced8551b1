package containerd

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
)

// hostFiles holds one container's private copies of host device nodes and programs. A container's users don't own the
// originals and aren't in their group, so they couldn't use a device node with mode 0660, or a program installed with
// umask 077. The copies have more permissive modes, and the originals stay unchanged.
//
// Copies are made in two steps: add plans them while the OCI spec is being built, and mount creates them.
//
// The copies live in a new tmpfs, because /run is usually mounted nodev and noexec. Other users on the host can't reach
// the tmpfs, and the kernel frees it when the container exits.
type hostFiles struct {
	dir     string
	writers []func() error // each function creates one copy when mount calls it
}

func (r *Runtime) newHostFiles(container string) *hostFiles {
	return &hostFiles{dir: filepath.Join(r.cfg.tempMountsDir(), "files-"+container)}
}

// add plans a copy with the given mode, and returns the path that it will have. create isn't called until h.mount runs.
func (h *hostFiles) add(mode fs.FileMode, create func(path string) error) string {
	path := filepath.Join(h.dir, strconv.Itoa(len(h.writers)))
	h.writers = append(h.writers, func() error {
		if err := create(path); err != nil {
			return err
		}
		return os.Chmod(path, mode)
	})
	return path
}

// replaceDeviceNodes replaces a spec's device nodes with bind mounts of copies. The cgroup still decides which devices
// the container can open. The mounts are read-only, or the GPU driver's libraries would reset the mode to the host's.
func (h *hostFiles) replaceDeviceNodes(s *specs.Spec) {
	for _, node := range s.Linux.Devices {
		source := h.add(0o666, func(path string) error {
			number := unix.Mkdev(uint32(node.Major), uint32(node.Minor)) // #nosec G115 -- device numbers
			err := unix.Mknod(path, unix.S_IFCHR, int(number))           // #nosec G115 -- as above
			return os.NewSyscallError("mknod "+node.Path, err)
		})

		s.Mounts = append(s.Mounts, specs.Mount{
			Source:      source,
			Destination: node.Path,
			Type:        "bind",
			Options:     []string{"bind", "private", "nosuid", "ro"},
		})
	}
	s.Linux.Devices = nil
}

// pathForAllUsers returns a path at which all users can read a file, and execute it if its owner can. It returns the
// original path if the file's mode already allows that, and otherwise the path of a copy. The file must be trusted:
// containers must not be able to change it.
func (h *hostFiles) pathForAllUsers(file string) string {
	info, err := os.Stat(file)
	if err != nil || !info.Mode().IsRegular() {
		return file // runc reports a missing file
	}

	const ownerExecute = 0o100
	neededMode := fs.FileMode(0o444)
	if info.Mode()&ownerExecute != 0 {
		neededMode = 0o555
	}
	if info.Mode()&neededMode == neededMode {
		return file
	}
	return h.add(neededMode, func(path string) error { return copyFile(file, path) })
}

// mount creates the copies. The caller must call unmount once runc has created the container, or if mount fails.
func (h *hostFiles) mount() error {
	if len(h.writers) == 0 {
		return nil
	}
	if err := os.MkdirAll(h.dir, 0o700); err != nil {
		return err
	}
	if err := unix.Mount("berth", h.dir, "tmpfs", unix.MS_NOSUID, "mode=700"); err != nil {
		return fmt.Errorf("mount tmpfs at %s: %w", h.dir, err)
	}

	for _, write := range h.writers {
		if err := write(); err != nil {
			return fmt.Errorf("copy host file for container: %w", err)
		}
	}
	return nil
}

func (h *hostFiles) unmount() {
	_ = removeMount(h.dir) // on failure, removeStaleMounts retries at the next startup
}

func copyFile(from, to string) error {
	source, err := os.Open(from) // #nosec G304 -- a file of berth or of the GPU driver
	if err != nil {
		return err
	}
	defer source.Close()

	target, err := os.Create(to) // #nosec G304 -- in a private directory
	if err != nil {
		return err
	}
	_, err = io.Copy(target, source)
	return errors.Join(err, target.Close())
}
