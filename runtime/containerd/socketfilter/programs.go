package socketfilter

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/btf"
	"golang.org/x/sys/unix"

	"berth/runtime/btftypes"
)

// builder builds BPF programs for the running kernel. It looks up struct field offsets in the kernel's type
// information (BTF), because they differ between kernel versions.
type builder struct {
	types *btf.Spec

	// err collects an error for each field that offset couldn't find.
	err error
}

// programs returns the BPF programs, keyed by the name of their Linux Security Module (LSM) hook. Each program receives
// a pointer to the hook's arguments in R1. It either jumps to the label allow and returns 1, or returns 0, which fails
// the system call with EPERM.
func (b *builder) programs() map[string]asm.Instructions {
	const (
		allow         = "allow"
		readOnlyMount = 0x40 // MNT_READONLY in linux/mount.h
		argumentSize  = 8    // in bytes
	)

	// argument loads one of the hook's arguments into a register.
	argument := func(to asm.Register, index int16) asm.Instruction {
		return asm.LoadMem(to, asm.R1, argumentSize*index, asm.DWord)
	}
	// field loads a field of the kernel struct that the register from points to.
	field := func(to, from asm.Register, path string, size asm.Size) asm.Instruction {
		return asm.LoadMem(to, from, b.offset(path), size)
	}

	// Every program ends with verdict, which denies the call unless the program jumped to allow.
	verdict := asm.Instructions{
		asm.Mov.Imm(asm.R0, 0),
		asm.Return(),
		asm.Mov.Imm(asm.R0, 1).WithSymbol(allow),
		asm.Return(),
	}

	// sameNetwork allows the call if two sockets are in the same network namespace. R2 and R3 must each point to a
	// struct sock.
	sameNetwork := asm.Instructions{
		field(asm.R2, asm.R2, "sock.__sk_common.skc_net.net", asm.DWord),
		field(asm.R3, asm.R3, "sock.__sk_common.skc_net.net", asm.DWord),
		asm.JEq.Reg(asm.R2, asm.R3, allow),
	}

	return map[string]asm.Instructions{
		// A Unix socket may connect and send only to a socket in the same network namespace.
		"unix_stream_connect": slices.Concat(asm.Instructions{
			argument(asm.R2, 0),
			argument(asm.R3, 1),
		}, sameNetwork, verdict),
		"unix_may_send": slices.Concat(asm.Instructions{
			argument(asm.R2, 0),
			field(asm.R2, asm.R2, "socket.sk", asm.DWord),
			argument(asm.R3, 1),
			field(asm.R3, asm.R3, "socket.sk", asm.DWord),
		}, sameNetwork, verdict),

		// Any file may be opened, except a named pipe on a read-only mount. Linux allows writes to such a pipe, so a
		// container could talk to an outside process through a shared directory.
		"file_open": slices.Concat(asm.Instructions{
			argument(asm.R2, 0),

			// Allow anything that isn't a named pipe.
			field(asm.R3, asm.R2, "file.f_inode", asm.DWord),
			field(asm.R3, asm.R3, "inode.i_mode", asm.Half),
			asm.And.Imm(asm.R3, unix.S_IFMT),
			asm.JNE.Imm(asm.R3, unix.S_IFIFO, allow),

			// Allow a named pipe on a writable mount.
			field(asm.R3, asm.R2, "file.f_path.mnt", asm.DWord),
			field(asm.R3, asm.R3, "vfsmount.mnt_flags", asm.Word),
			asm.And.Imm(asm.R3, readOnlyMount),
			asm.JEq.Imm(asm.R3, 0, allow),
		}, verdict),
	}
}

// offset returns the byte offset of a field in a kernel struct. path is the struct's name followed by the nested field
// names, such as "file.f_path.mnt". If the field doesn't exist, offset adds an error to b.err and returns 0.
func (b *builder) offset(path string) int16 {
	names := strings.Split(path, ".")
	var root *btf.Struct
	if err := b.types.TypeByName(names[0], &root); err != nil {
		b.err = errors.Join(b.err, err)
		return 0
	}

	current := btf.Member{Type: root}
	for _, name := range names[1:] {
		member, ok := btftypes.FindMember(current, name)
		if !ok {
			b.err = errors.Join(b.err, fmt.Errorf("kernel field %s not found", path))
			return 0
		}
		current = member
	}
	return int16(current.Offset.Bytes()) // #nosec G115 -- the structures have less than 2 KiB
}
