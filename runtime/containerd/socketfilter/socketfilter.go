// Package socketfilter stops containers from reaching other processes through special files in a shared directory. No
// mount option does this: even a read-only mount allows connecting to Unix sockets and opening named pipes. Instead,
// the package attaches BPF programs to Linux Security Module (LSM) hooks for the container's cgroup. They ensure that:
//   - Unix sockets can reach only their own network namespace, and so only the same container
//   - named pipes on read-only mounts can't be opened
//
// The programs require Linux 6.0 or later. They stay attached until the cgroup is removed, even if berthd exits.
package socketfilter

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"unsafe"

	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/btf"
	"golang.org/x/sys/unix"

	"berth/runtime/containerd/cgroup"
)

// Filter holds the loaded BPF programs. A Filter is safe for concurrent use.
type Filter struct{ programs []*os.File }

// Load returns the process-wide Filter. The first call takes a few hundred milliseconds. Later calls return the same
// result, unless the error was temporary. Any other error describes what the host is missing.
func Load() (*Filter, error) {
	loaded.Lock()
	defer loaded.Unlock()

	if loaded.filter == nil && (loaded.err == nil || IsTemporary(loaded.err)) {
		loaded.filter, loaded.err = load()
	}
	return loaded.filter, loaded.err
}

// loaded caches the result of Load.
var loaded struct {
	sync.Mutex
	filter *Filter
	err    error
}

// IsTemporary reports whether err means that Load ran out of memory or file descriptors.
func IsTemporary(err error) bool {
	return errors.Is(err, unix.ENOMEM) || errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE)
}

// load builds the programs for the running kernel, loads them, and checks that they can be attached.
func load() (*Filter, error) {
	if err := checkModule(); err != nil {
		return nil, err
	}

	types, err := btf.LoadSpec("/sys/kernel/btf/vmlinux")
	if err != nil {
		return nil, fmt.Errorf("can't read kernel BTF: %w", err)
	}

	b := &builder{types: types}
	f := &Filter{}
	for hook, instructions := range b.programs() {
		program, err := b.load(hook, instructions)
		if err != nil {
			return nil, fmt.Errorf("load BPF program for LSM hook %s: %w", hook, err)
		}
		f.programs = append(f.programs, program)
	}

	if err := f.tryAttach(); err != nil {
		return nil, err
	}
	return f, nil
}

// tryAttach attaches the filter to an empty cgroup, because some kernels load programs that they can't attach.
func (f *Filter) tryAttach() error {
	dir, err := os.MkdirTemp(cgroup.Host().UnifiedDir("/"), "berth-socketfilter-")
	if err != nil {
		return fmt.Errorf("cgroup v2 is unavailable: %w", err)
	}
	defer func() { _ = os.Remove(dir) }() // a leftover empty cgroup is harmless

	return f.Attach(dir)
}

// checkModule returns an error unless the BPF security module is active. Without it, the kernel accepts the programs
// but never runs them.
func checkModule() error {
	modules, err := readModules()
	if err != nil {
		return fmt.Errorf("can't list kernel security modules: %w", err)
	}
	if !slices.Contains(strings.Split(modules, ","), "bpf") {
		return fmt.Errorf("the BPF security module is disabled (boot the node with lsm=%s,bpf to enable it)", modules)
	}
	return nil
}

// readModules returns the comma-separated list of active security modules. The list is in securityfs, which isn't
// mounted on every host, so readModules creates its own detached mount.
func readModules() (string, error) {
	config, err := unix.Fsopen("securityfs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return "", err
	}
	defer unix.Close(config)

	if err := unix.FsconfigCreate(config); err != nil {
		return "", err
	}

	root, err := unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_RDONLY)
	if err != nil {
		return "", err
	}
	defer unix.Close(root)

	fd, err := unix.Openat(root, "lsm", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return "", err
	}
	file := os.NewFile(uintptr(fd), "lsm") // #nosec G115 -- a file descriptor isn't negative
	defer file.Close()

	text, err := io.ReadAll(file)
	return strings.TrimSpace(string(text)), err
}

// load loads a program for an LSM hook into the kernel. It makes the system call itself, because the ebpf package can't
// load LSM programs that attach to a cgroup.
func (b *builder) load(hook string, instructions asm.Instructions) (*os.File, error) {
	// Look up the hook in the kernel's type information. b.err holds any errors from building the instructions.
	var target *btf.Func
	if err := errors.Join(b.err, b.types.TypeByName("bpf_lsm_"+hook, &target)); err != nil {
		return nil, err
	}

	id, err := b.types.TypeID(target)
	if err != nil {
		return nil, err
	}

	var code bytes.Buffer
	if err := instructions.Marshal(&code, binary.LittleEndian); err != nil {
		return nil, err
	}

	// The kernel accepts only programs whose license is compatible with its own.
	license := []byte("Dual MIT/GPL\x00")

	// This is the layout of union bpf_attr for BPF_PROG_LOAD on amd64 and arm64.
	request := struct {
		programType, count uint32
		code, license      *byte
		_                  [24]byte
		name               [unix.BPF_OBJ_NAME_LEN]byte
		_, attachType      uint32
		_                  [36]byte
		target             btf.TypeID
	}{
		programType: unix.BPF_PROG_TYPE_LSM,
		attachType:  unix.BPF_LSM_CGROUP,
		target:      id,
		license:     &license[0],
		code:        &code.Bytes()[0],
		count:       uint32(code.Len() / asm.InstructionSize), // #nosec G115 -- a few instructions
	}
	copy(request.name[:], "berth_sockets")

	for {
		fd, err := call(unix.BPF_PROG_LOAD, &request)
		if err == nil {
			return os.NewFile(fd, hook), nil
		}
		// EAGAIN means that a signal interrupted the kernel's verifier, so try again.
		if !errors.Is(err, unix.EAGAIN) {
			return nil, err
		}
	}
}

// Attach applies the filter to all processes in a cgroup. dir is the cgroup's directory in the cgroup v2 hierarchy.
// Attach is idempotent.
func (f *Filter) Attach(dir string) error {
	target, err := os.Open(dir) // #nosec G304 -- a cgroup
	if err != nil {
		return err
	}
	defer target.Close()

	for _, program := range f.programs {
		// This is the layout of union bpf_attr for BPF_PROG_ATTACH. With no flags, the program replaces any earlier
		// one.
		request := struct{ cgroup, program, attachType uint32 }{
			cgroup:     uint32(target.Fd()),  // #nosec G115 -- file descriptors
			program:    uint32(program.Fd()), // #nosec G115 -- file descriptors
			attachType: unix.BPF_LSM_CGROUP,
		}
		if _, err := call(unix.BPF_PROG_ATTACH, &request); err != nil {
			return fmt.Errorf("attach filter %s: %w", program.Name(), err)
		}
	}
	return nil
}

// call makes the bpf(2) system call.
func call[T any](command uintptr, request *T) (uintptr, error) {
	size := unsafe.Sizeof(*request)
	result, _, errno := unix.Syscall(unix.SYS_BPF, command, uintptr(unsafe.Pointer(request)), size) // #nosec G103
	if errno != 0 {
		return 0, errno
	}
	return result, nil
}
