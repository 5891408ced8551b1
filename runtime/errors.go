package runtime

import (
	"context"
	"errors"

	"berth/runtime/imagearchive"
)

// Errors of a Runtime. They are wrapped with context: test them with errors.Is.
var (
	// ErrInsecure: the container runtime is too old, or has a known vulnerability that lets
	// containers break out. The configuration doesn't allow such a runtime.
	ErrInsecure = errors.New("insecure runtime")
	// ErrNotFound: the container or image doesn't exist on this host.
	ErrNotFound = errors.New("not found")
	// ErrExists: a container with this id exists already.
	ErrExists = errors.New("already exists")
	// ErrNotRunning: the container has no running process.
	ErrNotRunning = errors.New("not running")
	// ErrInUse: a container uses the image, or a process uses the volume.
	ErrInUse = errors.New("in use")
	// ErrInvalid: the archive, spec or reference is invalid; a retry can't succeed.
	ErrInvalid = imagearchive.ErrInvalid
	// ErrNoSpace: the disk of the host is too small.
	ErrNoSpace = errors.New("no space left")
	// ErrUnavailable: the container runtime doesn't answer.
	ErrUnavailable = errors.New("runtime unavailable")
	// ErrDenied: the registry refuses the credentials or the access to the image, or the
	// configuration of this host doesn't allow the registry.
	ErrDenied = errors.New("denied")
	// ErrRegistry: the registry can't be reached, or the server isn't a registry.
	ErrRegistry = errors.New("registry unavailable")
	// ErrPlatform: the image doesn't support the architecture of this host.
	ErrPlatform = errors.New("wrong platform")
	// ErrPortTaken: another program on this host listens on the port.
	ErrPortTaken = errors.New("port in use")
	// ErrNoAddress: all addresses of the subnet are in use.
	ErrNoAddress = errors.New("no addresses available")
	// ErrCorrupt: the volume can't be mounted, or the mounted file system is another volume.
	ErrCorrupt = errors.New("corrupt")
)

// IsUnavailable reports whether the runtime didn't answer, so that the outcome of the call is unknown.
func IsUnavailable(err error) bool {
	return errors.Is(err, ErrUnavailable) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}
