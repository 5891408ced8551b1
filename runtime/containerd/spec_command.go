package containerd

import (
	"cmp"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/sys/signal"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"berth/runtime"
)

// Unless the image has its own init, a container's PID 1 is "berth-helper init", which starts the command. A prelude is
// another berth-helper command that runs first, for example to set up SSH, and then execs the init.

// inits are programs that only work as PID 1: s6-overlay, the init in linuxserver.io images, and distributions' inits.
var inits = []string{
	"/init", "/sbin/init", "/usr/sbin/init",
	"/lib/systemd/systemd", "/usr/lib/systemd/systemd",
	"s6-svscan", "/bin/s6-svscan",
}

// simpleInits are small init programs, such as tini. berth-helper does the same job, so it replaces them.
var simpleInits = []string{"tini", "tini-static", "docker-init", "dumb-init", "catatonit"}

// stopSignalLabel is the container label that holds the signal that tells PID 1 to stop the container. Without the
// label, the signal is SIGTERM.
const stopSignalLabel = "berth.dev/stop-signal"

// commandOf returns a container's command line, following Docker's rules: spec.Args replaces the image's command, and
// spec.Entrypoint replaces both its entrypoint and its command.
func commandOf(spec runtime.Spec, image ocispec.ImageConfig) []string {
	entrypoint := image.Entrypoint
	args := spec.Args
	switch {
	case len(spec.Entrypoint) > 0:
		entrypoint = spec.Entrypoint
	case len(args) == 0:
		args = image.Cmd
	}

	if len(entrypoint) == 1 && entrypoint[0] == "" { // a single empty string clears the entrypoint
		entrypoint = nil
	}
	return slices.Concat(entrypoint, args)
}

// hasOwnInit reports whether the container's command must run as PID 1. By default, that's so if it's a known init.
// spec.Init overrides the default: true puts berth-helper at PID 1, and false puts the command there.
func hasOwnInit(spec runtime.Spec, command []string) bool {
	if spec.Init != nil {
		return !*spec.Init
	}
	return slices.Contains(inits, command[0])
}

// isHelperPID1 reports whether the container's PID 1 is berth-helper once any prelude has finished.
func isHelperPID1(spec runtime.Spec, image ocispec.ImageConfig) bool {
	command := commandOf(spec, image)
	return !hasOwnInit(spec, command) || command[0] == runtime.HelperPath
}

// stopSignalOf returns the spec's stop signal, or else the image's. An invalid signal counts as SIGTERM.
func stopSignalOf(spec runtime.Spec, image ocispec.ImageConfig) unix.Signal {
	const maxSignal = 64

	stop, err := signal.ParseSignal(cmp.Or(spec.StopSignal, image.StopSignal, "TERM"))
	if err != nil || stop < 1 || stop > maxSignal {
		return unix.SIGTERM
	}
	return stop
}

// setCommand sets the command line of the container's first process. That's the command itself if it must be PID 1, and
// otherwise "berth-helper init" followed by the command.
func setCommand(p *specs.Process, spec runtime.Spec, image ocispec.ImageConfig, command []string) {
	p.Args = command
	if hasOwnInit(spec, command) {
		return
	}

	p.Args = []string{runtime.HelperPath, "init"}
	if stop := stopSignalOf(spec, image); stop != unix.SIGTERM {
		p.Args = append(p.Args, "--stop-signal", strconv.Itoa(int(stop)))
	}

	// If the command line is the image's entrypoint followed by the user's arguments, tell berth-helper where the
	// entrypoint ends.
	command = withoutSimpleInit(command)
	entrypointLen := len(command) - len(spec.Args)
	usesImageEntrypoint := entrypointLen > 0 && len(spec.Entrypoint) == 0
	if usesImageEntrypoint && len(spec.Args) > 0 {
		p.Args = append(p.Args, "--entrypoint", strconv.Itoa(entrypointLen))
	}
	p.Args = slices.Concat(p.Args, []string{"--"}, command)
}

// withoutSimpleInit returns the command that a simple init would start, such as "serve" for "tini -g -- serve". If the
// init has a flag with no equivalent in berth-helper, it returns the command unchanged.
func withoutSimpleInit(command []string) []string {
	if !slices.Contains(simpleInits, path.Base(command[0])) {
		return command
	}

	supportedFlags := []string{"-g", "-s", "-v", "-w"}
	rest := command[1:]
	for len(rest) > 0 && slices.Contains(supportedFlags, rest[0]) {
		rest = rest[1:]
	}
	if len(rest) > 0 && rest[0] == "--" {
		rest = rest[1:]
	}

	if len(rest) == 0 || strings.HasPrefix(rest[0], "-") {
		return command
	}
	return rest
}

// addPrelude makes the first process run berth-helper with the given arguments before its current command line.
func addPrelude(p *specs.Process, prelude []string) {
	if len(prelude) > 0 {
		p.Args = slices.Concat([]string{runtime.HelperPath}, prelude, []string{"--"}, p.Args)
	}
}

// addInitCapabilities gives berth-helper ambient capabilities if it runs as the init or as a prelude, and the
// container's user isn't root. They let berth-helper write files that belong to root, and signal any user's processes,
// such as those started by sudo. berth-helper doesn't pass them on to the container's command.
func addInitCapabilities(p *specs.Process, hasPrelude bool) {
	isInit := len(p.Args) > 1 && p.Args[0] == runtime.HelperPath && p.Args[1] == "init"
	if p.User.UID != 0 && (isInit || hasPrelude) {
		needed := []string{"CAP_KILL", "CAP_DAC_OVERRIDE", "CAP_CHOWN"}
		p.Capabilities.Inheritable = needed
		p.Capabilities.Ambient = needed
	}
}

// addDriverPrelude makes berth-helper tell the dynamic loader about the GPU driver before anything else runs. The
// loader's files must end up owned by root, so berth-helper needs the capabilities from addInitCapabilities.
func addDriverPrelude(p *specs.Process) {
	dirs := strings.Join(driverDirs(p.Env), ":")
	addPrelude(p, []string{"driver", dirs})
	const hasPrelude = true
	addInitCapabilities(p, hasPrelude)
}
