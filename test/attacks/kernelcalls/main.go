// Command kernelcalls runs in a container and tries system calls that could compromise the host. It prints "NAME ok" or
// "NAME: ERROR" for each.
package main

import (
	"errors"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

func main() {
	for _, a := range attempts {
		if err := a.try(); err != nil {
			fmt.Printf("%s: %v\n", a.name, err)
			continue
		}
		fmt.Println(a.name, "ok")
	}
}

// attempts begins with a permitted call, which shows that a success is reported.
var attempts = []struct {
	name string
	try  func() error
}{
	{"TCP socket", socket(unix.AF_INET, unix.SOCK_STREAM, 0)},
	{"raw socket", socket(unix.AF_INET, unix.SOCK_RAW, unix.IPPROTO_RAW)},
	{"packet socket", socket(unix.AF_PACKET, unix.SOCK_RAW, 0)},
	{"socket to the hypervisor", socket(unix.AF_VSOCK, unix.SOCK_STREAM, 0)},
	{"network setting", write("/proc/sys/net/ipv4/ip_forward")},
	{"device node of a disk", func() error { return unix.Mknod("/tmp/disk", unix.S_IFBLK|0o600, int(unix.Mkdev(8, 0))) }},
	{"device node of memory", func() error { return unix.Mknod("/tmp/mem", unix.S_IFCHR|0o600, int(unix.Mkdev(1, 1))) }},
	{"mount", func() error { return unix.Mount("none", "/tmp", "tmpfs", 0, "") }},
	{"mount with the new interface", func() error {
		_, err := unix.Fsopen("tmpfs", 0)
		return err
	}},
	{"user namespace", func() error { return unix.Unshare(unix.CLONE_NEWUSER) }},
	{"mount namespace", func() error { return unix.Unshare(unix.CLONE_NEWNS) }},
	{"namespace of another process", func() error {
		fd, err := unix.Open("/proc/1/ns/mnt", unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			return err
		}
		return unix.Setns(fd, unix.CLONE_NEWNS)
	}},
	{"bpf", call(unix.SYS_BPF, unix.BPF_MAP_CREATE)},
	{"perf events", call(unix.SYS_PERF_EVENT_OPEN)},
	{"keyring", func() error {
		_, err := unix.AddKey("user", "berth", []byte("x"), unix.KEY_SPEC_SESSION_KEYRING)
		return err
	}},
	{"io_uring", func() error {
		var params [120]byte
		_, _, errno := unix.Syscall(unix.SYS_IO_URING_SETUP, 1, uintptr(unsafe.Pointer(&params)), 0)
		return result(errno)
	}},
	{"userfaultfd", call(unix.SYS_USERFAULTFD)},
	{"kernel module", call(unix.SYS_INIT_MODULE)},
	{"other kernel", call(unix.SYS_KEXEC_LOAD)},
	{"reboot", func() error { return unix.Reboot(unix.LINUX_REBOOT_CMD_CAD_OFF) }},
	{"clock", func() error {
		var now unix.Timespec
		if err := unix.ClockGettime(unix.CLOCK_REALTIME, &now); err != nil {
			return err
		}
		_, _, errno := unix.Syscall(unix.SYS_CLOCK_SETTIME, unix.CLOCK_REALTIME, uintptr(unsafe.Pointer(&now)), 0)
		return result(errno)
	}},
	{"file by handle", func() error {
		_, err := unix.OpenByHandleAt(unix.AT_FDCWD, unix.NewFileHandle(1, make([]byte, 8)), unix.O_RDONLY)
		return err
	}},
	{"kernel setting", write("/proc/sys/kernel/core_pattern")},
	{"emergency key", write("/proc/sysrq-trigger")},
	{"priority against the memory killer", func() error { return os.WriteFile("/proc/self/oom_score_adj", []byte("-1000"), 0) }},
	{"cgroup of the node", func() error {
		return errors.Join(os.Mkdir("/sys/fs/cgroup/escape", 0o755), os.Mkdir("/sys/fs/cgroup/memory/escape", 0o755))
	}},
}

func socket(domain, kind, protocol int) func() error {
	return func() error {
		fd, err := unix.Socket(domain, kind|unix.SOCK_CLOEXEC, protocol)
		if err == nil {
			_ = unix.Close(fd)
		}
		return err
	}
}

// call returns a system call whose other arguments are 0. A kernel that permits the call returns
// EFAULT, EINVAL or a file descriptor.
func call(number uintptr, first ...uintptr) func() error {
	return func() error {
		var argument uintptr
		if len(first) > 0 {
			argument = first[0]
		}
		_, _, errno := unix.Syscall6(number, argument, 0, 0, 0, 0, 0)
		return result(errno)
	}
}

// result returns an error only if the kernel refused the call itself.
func result(errno unix.Errno) error {
	switch errno {
	case 0, unix.EFAULT, unix.EINVAL, unix.E2BIG:
		return nil
	}
	return errno
}

func write(path string) func() error {
	return func() error {
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err == nil {
			_ = f.Close()
		}
		return err
	}
}
