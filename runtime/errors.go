package runtime

import (
	"context"
	"errors"
	"fmt"

	"berth/runtime/imagearchive"
)

// Errors returned by this package's interfaces. They're wrapped with context, so test for them with errors.Is.
var (
	// ErrInsecure means that the container runtime is too old or has a known container escape, and the configuration
	// doesn't allow using such a runtime.
	ErrInsecure = errors.New("insecure runtime")
	// ErrNotFound means that the container or image doesn't exist on this host.
	ErrNotFound = errors.New("not found")
	// ErrExists means that a container with this ID already exists.
	ErrExists = errors.New("already exists")
	// ErrNotRunning means that the container has no running process.
	ErrNotRunning = errors.New("not running")
	// ErrFrozen means that the container is frozen, so it can't start a process.
	ErrFrozen = errors.New("frozen")
	// ErrInUse means that a container is using the image, or a process is using the volume.
	ErrInUse = errors.New("in use")
	// ErrInvalid means that the archive, spec or reference is invalid, so retrying won't help.
	ErrInvalid = imagearchive.ErrInvalid
	// ErrNoSpace means that the host's disk doesn't have enough space.
	ErrNoSpace = errors.New("no space left")
	// ErrTooLarge is an ErrNoSpace that isn't caused by a full disk on the host. The image, volume or upload exceeds a
	// limit, or is too large for a disk that otherwise has space.
	ErrTooLarge = fmt.Errorf("%w", ErrNoSpace)
	// ErrVolumeFull means that a container's own disk is too full for it to be created.
	ErrVolumeFull = errors.New("the volume is out of space or inodes (too many files)")
	// ErrUnavailable means that the container runtime isn't responding.
	ErrUnavailable = errors.New("runtime unavailable")
	// ErrDenied means that the registry rejected the credentials or denied access to the image, or that this host's
	// configuration doesn't allow the registry.
	ErrDenied = errors.New("denied")
	// ErrRegistry means that the registry can't be reached, or that the server isn't a registry.
	ErrRegistry = errors.New("registry unavailable")
	// ErrPlatform means that the image doesn't support this host's architecture.
	ErrPlatform = errors.New("wrong platform")
	// ErrPortTaken means that another process on this host is listening on the port.
	ErrPortTaken = errors.New("port in use")
	// ErrNoAddress means that every address in the subnet is in use.
	ErrNoAddress = errors.New("no addresses available")
	// ErrCorrupt means that the volume can't be mounted, or that the mounted filesystem belongs to another volume.
	ErrCorrupt = errors.New("corrupt")
)

// IsUnavailable reports whether err means that the runtime didn't respond, so the outcome of the call is unknown.
func IsUnavailable(err error) bool {
	return errors.Is(err, ErrUnavailable) ||
		errors.Is(err, context.DeadlineExceeded) ||
		errors.Is(err, context.Canceled)
}
