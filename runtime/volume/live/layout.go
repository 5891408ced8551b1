package live

import (
	"fmt"
	"runtime/debug"
	"sync"

	"github.com/cilium/ebpf/btf"

	"berth/runtime/btftypes"
)

// fieldPath locates a field, starting from the kernel's struct request. It holds the offset of each pointer to
// follow, and then the offset of the field itself.
type fieldPath []int32

// layout locates the fields of a block I/O request that the BPF program in program.go reads. Their offsets differ
// between kernels, so we look them up in the kernel's type information (BTF).
type layout struct {
	flags, sector, bytes, major, minor fieldPath
}

// kernel caches the result of kernelLayout.
var kernel struct {
	sync.Mutex
	layout *layout
}

// kernelLayout returns the layout for the running kernel. It caches the result, but not a failure.
func kernelLayout() (*layout, error) {
	kernel.Lock()
	defer kernel.Unlock()

	if kernel.layout != nil {
		return kernel.layout, nil
	}

	// Loading the kernel's types takes as much memory as a whole backup, so return that memory to the OS right away.
	defer debug.FreeOSMemory()

	types, err := btf.LoadSpec("/sys/kernel/btf/vmlinux")
	if err != nil {
		return nil, fmt.Errorf("can't read kernel BTF: %w", err)
	}

	var handler *btf.Typedef
	if err := types.TypeByName("btf_trace_"+tracepoint, &handler); err != nil {
		return nil, err
	}

	kernel.layout, err = layoutOf(handler)
	return kernel.layout, err
}

// layoutOf computes the layout from the type of the tracepoint's handler.
func layoutOf(handler btf.Type) (*layout, error) {
	// The handler's parameters are its private data and the request.
	function, ok := targetOf(handler).(*btf.FuncProto)
	if !ok || len(function.Params) != 2 {
		return nil, fmt.Errorf("tracepoint %s has an unexpected signature (requires Linux 5.11 or later)", tracepoint)
	}
	request := function.Params[1].Type

	// find returns the path that starts at the request and follows the named fields. If one of them doesn't exist, find
	// sets missing.
	var missing error
	find := func(names ...string) fieldPath {
		var offsets fieldPath
		pointer := request
		for _, name := range names {
			field, ok := btftypes.FindMember(btf.Member{Type: targetOf(pointer)}, name)
			if !ok {
				missing = fmt.Errorf("kernel field %s not found", name)
				return nil
			}
			offsets = append(offsets, int32(field.Offset.Bytes()))
			pointer = field.Type
		}
		return offsets
	}

	// Before Linux 5.17, a request pointed directly to its disk.
	disk := []string{"q", "disk"}
	if _, ok := btftypes.FindMember(btf.Member{Type: targetOf(request)}, "rq_disk"); ok {
		disk = []string{"rq_disk"}
	}

	l := &layout{
		flags:  find("cmd_flags"),
		sector: find("__sector"),
		bytes:  find("__data_len"),
		major:  find(append(disk, "major")...),
		minor:  find(append(disk, "first_minor")...),
	}
	if missing != nil {
		return nil, missing
	}
	return l, nil
}

// targetOf returns the type that a pointer points to, or nil for other types.
func targetOf(t btf.Type) btf.Type {
	if pointer, ok := btf.As[*btf.Pointer](t); ok {
		return pointer.Target
	}
	return nil
}
