package nvml

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/NVIDIA/go-nvml/pkg/dl"
	"github.com/NVIDIA/go-nvml/pkg/nvml"

	"berth/internal/message"
)

// defaultLibrary is the soname of NVML.
const defaultLibrary = "libnvidia-ml.so.1"

// library is the loaded NVML library. Calling a function that an old driver lacks kills the process with exit code 127,
// so callers must check with the has method first.
type library struct{ nvml.Interface }

// openLibrary loads and initializes NVML. If it fails, the process must be restarted, because the loader never reloads
// a library with the same name.
func openLibrary(path string) (*library, error) {
	path = cmp.Or(path, defaultLibrary)

	// Open the library directly first, to check for the functions that berthd always calls.
	file := dl.New(path, dl.RTLD_LAZY|dl.RTLD_GLOBAL)
	if err := file.Open(); err != nil {
		return nil, fmt.Errorf("load NVML library: %w", err)
	}

	required := []string{
		"nvmlErrorString", "nvmlShutdown", "nvmlDeviceGetUUID", "nvmlDeviceGetName", "nvmlDeviceGetMemoryInfo",
	}
	for _, symbol := range required {
		if err := file.Lookup(symbol); err != nil {
			return nil, fmt.Errorf("unsupported NVML version in %s: %w", path, err)
		}
	}

	hasInit := file.Lookup("nvmlInit_v2") == nil || file.Lookup("nvmlInit") == nil
	if !hasInit {
		return nil, fmt.Errorf("%s isn't an NVML library: nvmlInit is missing", path)
	}

	l := &library{nvml.New(nvml.WithLibraryPath(path))}
	if ret := l.Init(); ret != nvml.SUCCESS {
		return nil, initError(ret)
	}
	return l, nil
}

// withKernelLogAdvice returns cause with advice to check the kernel log. It's for a driver that doesn't work at all.
func withKernelLogAdvice(cause string) message.Text {
	return message.Plain(cause).
		Advise("Check the kernel log for \"NVRM\" and reboot the node if the driver doesn't recover")
}

const reloadAdvice = "Reboot the node, or reload the NVIDIA kernel modules after stopping berthd and the node's runs"

// initError converts a failure to initialize NVML into an error, with advice if an operator can fix it.
func initError(ret nvml.Return) error {
	switch ret {
	case nvml.ERROR_LIB_RM_VERSION_MISMATCH:
		return fmt.Errorf("%s: the driver was upgraded, but the old kernel module is still loaded. %s",
			ret.Error(), reloadAdvice)
	case nvml.ERROR_DRIVER_NOT_LOADED:
		return fmt.Errorf("NVML can't reach the kernel module: %s", ret.Error())
	default:
		return fmt.Errorf("initialize NVML: %s", ret.Error())
	}
}

// has reports whether the library exports the named function.
func (l *library) has(symbol string) bool { return l.Extensions().LookupSymbol(symbol) == nil }

// hasAny reports whether the library exports any of the given versions of a function. go-nvml calls the newest one.
func (l *library) hasAny(symbols ...string) bool { return slices.ContainsFunc(symbols, l.has) }

// hasAll reports whether the library exports all of the named functions.
func (l *library) hasAll(symbols ...string) bool {
	for _, symbol := range symbols {
		if !l.has(symbol) {
			return false
		}
	}
	return true
}

// isLost reports whether a call failed because the driver has lost the device.
func isLost(ret nvml.Return) bool {
	return ret == nvml.ERROR_GPU_IS_LOST || ret == nvml.ERROR_RESET_REQUIRED
}
