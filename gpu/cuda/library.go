// Package cuda tests a container's GPUs through the driver library. It doesn't need the CUDA toolkit, because the
// driver compiles the kernel.
package cuda

/*
#cgo LDFLAGS: -ldl -Wl,--export-dynamic -Wl,--unresolved-symbols=ignore-in-object-files
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stddef.h>
#include <stdlib.h>

// The functions of libcuda.so.1. The dynamic linker looks up a function at the first call, so the
// library must be open before.
typedef unsigned long long address;
int cuInit(unsigned flags);
int cuGetErrorName(int error, const char **name);
int cuDeviceGetCount(int *count);
int cuDeviceGet(int *device, int ordinal);
int cuDeviceGetAttribute(int *value, int attribute, int device);
int cuDevicePrimaryCtxRetain(void **context, int device);
int cuCtxSetCurrent(void *context);
int cuCtxSynchronize(void);
int cuMemGetInfo_v2(size_t *free, size_t *total);
int cuMemAlloc_v2(address *memory, size_t size);
int cuMemAllocHost_v2(void **memory, size_t size);
int cuMemcpyHtoD_v2(address to, const void *from, size_t size);
int cuMemcpyDtoH_v2(void *to, address from, size_t size);
int cuCtxEnablePeerAccess(void *peerContext, unsigned flags);
int cuMemcpyPeer(address to, void *toContext, address from, void *fromContext, size_t size);
int cuModuleLoadData(void **module, const void *image);
int cuModuleGetFunction(void **function, void *module, const char *name);
int cuLaunchKernel(void *function, unsigned gridX, unsigned gridY, unsigned gridZ, unsigned blockX, unsigned blockY, unsigned blockZ,
	unsigned sharedMemory, void *stream, void **arguments, void **extra);

static const char *openLibrary(void) {
	return dlopen("libcuda.so.1", RTLD_LAZY | RTLD_GLOBAL) ? NULL : dlerror();
}

static int canNameErrors(void) { return dlsym(RTLD_DEFAULT, "cuGetErrorName") != NULL; }

// launch starts the kernel with one thread for each of count elements.
static int launch(void *function, address memory, unsigned count, unsigned rounds) {
	void *arguments[] = {&memory, &count, &rounds};
	return cuLaunchKernel(function, (count + 255) / 256, 1, 1, 256, 1, 1, 0, NULL, arguments, NULL);
}
*/
import "C"

import (
	"errors"
	"fmt"
	"slices"
	"unsafe"
)

// check turns a CUDA result code into an error, with advice if there is any. action completes the phrase "can't …".
// The error is an inconclusiveError if the code is in harmlessErrors, or in harmless, which lists additional codes that
// don't indicate a faulty GPU for this particular call.
func check(code C.int, action string, harmless ...int) error {
	if code == 0 {
		return nil
	}

	name := "unknown error"
	var text *C.char
	if C.canNameErrors() != 0 && C.cuGetErrorName(code, &text) == 0 && text != nil {
		name = C.GoString(text)
	}

	err := fmt.Errorf("can't %s (%s, CUDA error %d)", action, name, int(code))
	if remedy := remedies[int(code)]; remedy != "" {
		err = fmt.Errorf("%w. %s", err, remedy)
	}
	if slices.Contains(harmless, int(code)) || slices.Contains(harmlessErrors, int(code)) {
		return inconclusiveError{err}
	}
	return err
}

// open loads and initializes the CUDA library, and returns the number of GPUs.
func open() (gpus int, err error) {
	if problem := C.openLibrary(); problem != nil {
		// This doesn't mean that the GPU is faulty. The library may depend on a file that users' images have, but
		// that the health check's container lacks.
		return 0, inconclusiveError{fmt.Errorf("can't load the CUDA library: %s. "+
			"Install it on the node (libcuda1 on Debian)", C.GoString(problem))}
	}

	if err := check(C.cuInit(0), "initialize CUDA"); err != nil {
		return 0, err
	}

	var count C.int
	err = check(C.cuDeviceGetCount(&count), "count GPUs")
	return int(count), err
}

// device is an open GPU, with its allocated memory and compiled kernel. Its methods must be called on the thread that
// called openDevice.
type device struct {
	context, kernel unsafe.Pointer
	memory          C.address
	size            int // bytes allocated at memory
}

// openDevice opens a GPU and makes it the calling thread's current device. ordinal is the GPU's position among those
// that this process can see.
func openDevice(ordinal int) (*device, error) {
	var id C.int
	if err := check(C.cuDeviceGet(&id, C.int(ordinal)), "open the GPU"); err != nil {
		return nil, err
	}

	d := &device{}
	code := C.cuDevicePrimaryCtxRetain(&d.context, id)
	if err := check(code, "create a CUDA context"); err != nil {
		unavailable := code == cudaErrorDeviceUnavailable || code == cudaErrorInvalidDevice
		if unavailable && limitsContexts(id) {
			return nil, inconclusiveError{err}
		}
		return nil, err
	}
	return d, d.use()
}

// limitsContexts reports whether a GPU's compute mode is exclusive or prohibited. In those modes, even a healthy GPU
// can refuse to create a context. In the default mode, a refusal means that the GPU is broken.
func limitsContexts(id C.int) bool {
	var mode C.int
	code := C.cuDeviceGetAttribute(&mode, cuDeviceAttributeComputeMode, id)
	return code == 0 && mode != cuComputeModeDefault
}

// use makes d the calling thread's current device.
func (d *device) use() error { return check(C.cuCtxSetCurrent(d.context), "set the CUDA context") }

// inconclusiveError is a failure of the health check itself, which leaves open whether the GPU works.
type inconclusiveError struct{ error }

func isInconclusive(err error) bool { return errors.As(err, new(inconclusiveError)) }

// compile has the driver compile the kernel, trying each of the targets in turn.
func (d *device) compile() error {
	var module unsafe.Pointer
	code := C.int(0)
	for _, target := range targets {
		text := C.CString(target + kernel)
		code = C.cuModuleLoadData(&module, unsafe.Pointer(text))
		C.free(unsafe.Pointer(text))
		if !slices.Contains(compilerErrors, int(code)) {
			break
		}
	}

	if err := check(code, "compile a kernel", compilerErrors...); err != nil {
		return err
	}

	name := C.CString("advance")
	defer C.free(unsafe.Pointer(name))
	return check(C.cuModuleGetFunction(&d.kernel, module, name), "find the compiled kernel")
}

// allocate allocates up to size bytes on the device, leaving half of the free memory for other programs.
func (d *device) allocate(size int) error {
	var free, total C.size_t
	if err := check(C.cuMemGetInfo_v2(&free, &total), "read the GPU memory size"); err != nil {
		return err
	}

	size = min(size, int(free/2)) // #nosec G115 -- less than 2^63 bytes

	// Try at least one block even if too little memory seems free. On a GPU that shares the host's memory, the page
	// cache counts as used.
	blocks := max(1, size/blockSize)

	// Halve the allocation until it fits.
	for {
		d.size = blocks * blockSize
		code := C.cuMemAlloc_v2(&d.memory, C.size_t(d.size))
		if code != cudaErrorOutOfMemory || blocks == 1 {
			return check(code, "allocate GPU memory")
		}
		blocks /= 2
	}
}

// hostMemory returns one block of pinned (page-locked) host memory, which the device can access by DMA.
func hostMemory() ([]uint32, error) {
	var memory unsafe.Pointer
	code := C.cuMemAllocHost_v2(&memory, blockSize)
	if err := check(code, "allocate pinned host memory", cudaErrorOperatingSystem); err != nil {
		return nil, err
	}
	if memory == nil {
		return nil, errors.New("can't allocate pinned host memory: driver returned a null pointer")
	}
	return unsafe.Slice((*uint32)(memory), blockSize/wordSize), nil
}

// write copies block to the given offset in device memory.
func (d *device) write(offset int, block []uint32) error {
	// #nosec G115 -- offsets aren't negative
	code := C.cuMemcpyHtoD_v2(d.memory+C.address(offset), unsafe.Pointer(&block[0]), C.size_t(len(block)*wordSize))
	return check(code, "copy to the GPU")
}

// read fills block from the given offset in device memory.
func (d *device) read(offset int, block []uint32) error {
	// #nosec G115 -- offsets aren't negative
	code := C.cuMemcpyDtoH_v2(unsafe.Pointer(&block[0]), d.memory+C.address(offset), C.size_t(len(block)*wordSize))
	return check(code, "copy from the GPU")
}

// connect enables direct copies from d to peer. Some pairs of devices don't support direct copies. For those, connect
// returns true, and the driver stages the copies in host memory.
func (d *device) connect(peer *device) (staged bool) {
	return C.cuCtxEnablePeerAccess(peer.context, 0) == cudaErrorPeerAccessUnsupported
}

// copyTo copies size bytes to another device.
func (d *device) copyTo(peer *device, size int) error {
	code := C.cuMemcpyPeer(peer.memory, peer.context, d.memory, d.context, C.size_t(size))
	if err := check(code, "copy to another GPU"); err != nil {
		return err
	}
	return check(C.cuCtxSynchronize(), "finish the copy to another GPU")
}

// advance runs the kernel for the given number of rounds on the first size bytes of device memory, and waits for it to
// finish.
func (d *device) advance(size int, rounds uint32) error {
	// #nosec G115 -- maxLoadMemory limits the size
	code := C.launch(d.kernel, d.memory, C.uint(size/wordSize), C.uint(rounds))
	if err := check(code, "launch a kernel"); err != nil {
		return err
	}
	return check(C.cuCtxSynchronize(), "run a kernel")
}
