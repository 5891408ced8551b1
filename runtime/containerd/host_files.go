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

// hostFiles has one container's own copies of device nodes and programs of the host. The users of a container are
// neither the owner of such a file nor in its group, so they couldn't use a node with the mode 0660, or a program that
// was installed with the umask 077. The files of the host keep their modes.
//
// The copies are in a new tmpfs, because /run usually has the options nodev and noexec. Other users of the host can't
// reach the tmpfs, and the kernel frees it at the end of the container.
type hostFiles struct {
	dir     string
	writers []func() error // one for each copy
}

func (r *Runtime) newHostFiles(container string) *hostFiles {
	return &hostFiles{dir: filepath.Join(r.cfg.tempMountsDir(), "files-"+container)}
}

// add plans a copy, and returns the path that the copy has after mount.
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

// replaceDeviceNodes replaces the device nodes of a spec by mounts of copies. The cgroup still decides which devices the
// container may open. The mounts are read-only, because the GPU driver's libraries would restore the mode of the host.
func (h *hostFiles) replaceDeviceNodes(s *specs.Spec) {
	for _, node := range s.Linux.Devices {
		source := h.add(0o666, func(path string) error {
			number := unix.Mkdev(uint32(node.Major), uint32(node.Minor))                               // #nosec G115 -- device numbers
			return os.NewSyscallError("mknod "+node.Path, unix.Mknod(path, unix.S_IFCHR, int(number))) // #nosec G115 -- as above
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

// pathForAllUsers returns the path of a file if all users can read and run it as its owner can, and otherwise the path
// of a copy. No tenant must control the file.
func (h *hostFiles) pathForAllUsers(file string) string {
	info, err := os.Stat(file)
	if err != nil || !info.Mode().IsRegular() {
		return file // runc reports a missing file
	}

	needed := fs.FileMode(0o444)
	if info.Mode()&0o100 != 0 {
		needed = 0o555
	}
	if info.Mode()&needed == needed {
		return file
	}
	return h.add(needed, func(path string) error { return copyFile(file, path) })
}

// mount creates the copies. The caller must call unmount, also after an error, when runc has created the container.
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
	_ = removeMount(h.dir) // after a failure, removeStaleMounts unmounts the files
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
