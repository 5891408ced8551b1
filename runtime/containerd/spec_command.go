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

// PID 1 of a container is usually "berth-helper init", which starts the command, unless the image has its own init. A
// prelude is another command of berth-helper that runs first, for example to set up SSH, and then replaces itself (exec)
// by the init.

// inits are programs that work only as PID 1: s6-overlay, the images of linuxserver.io, and the inits
// of distributions.
var inits = []string{"/init", "/sbin/init", "/usr/sbin/init", "/lib/systemd/systemd", "/usr/lib/systemd/systemd", "s6-svscan", "/bin/s6-svscan"}

// simpleInits are small init programs, such as tini. berth-helper has the same functions and replaces these programs.
var simpleInits = []string{"tini", "tini-static", "docker-init", "dumb-init", "catatonit"}

// stopSignalLabel is the container label with the signal that makes PID 1 end the container. Without
// the label, the signal is SIGTERM.
const stopSignalLabel = "berth.dev/stop-signal"

// commandOf returns the program of a container and its arguments, as Docker combines them: a command
// replaces the command of the image, and an entrypoint replaces the entrypoint and the command of the image.
func commandOf(spec runtime.Spec, image ocispec.ImageConfig) []string {
	entrypoint := image.Entrypoint
	args := spec.Args
	switch {
	case len(spec.Entrypoint) > 0:
		entrypoint = spec.Entrypoint
	case len(args) == 0:
		args = image.Cmd
	}

	if len(entrypoint) == 1 && entrypoint[0] == "" {
		entrypoint = nil
	}
	return slices.Concat(entrypoint, args)
}

// hasOwnInit reports whether the program of the container must be PID 1.
func hasOwnInit(spec runtime.Spec, command []string) bool {
	if spec.Init != nil {
		return !*spec.Init
	}
	return slices.Contains(inits, command[0])
}

// isHelperPID1 reports whether PID 1 of the container is berth-helper, after the prelude.
func isHelperPID1(spec runtime.Spec, image ocispec.ImageConfig) bool {
	command := commandOf(spec, image)
	return !hasOwnInit(spec, command) || command[0] == runtime.HelperPath
}

// stopSignalOf returns the stop signal of a spec, or else of its image. An invalid signal counts as SIGTERM.
func stopSignalOf(spec runtime.Spec, image ocispec.ImageConfig) unix.Signal {
	stop, err := signal.ParseSignal(cmp.Or(spec.StopSignal, image.StopSignal, "TERM"))
	if err != nil || stop < 1 || stop > 64 {
		return unix.SIGTERM
	}
	return stop
}

// setCommand sets the arguments of the container's first process: the command itself if the command must
// be PID 1, and otherwise berth-helper with the command.
func setCommand(p *specs.Process, spec runtime.Spec, image ocispec.ImageConfig, command []string) {
	p.Args = command
	if hasOwnInit(spec, command) {
		return
	}

	p.Args = []string{runtime.HelperPath, "init"}
	if stop := stopSignalOf(spec, image); stop != unix.SIGTERM {
		p.Args = append(p.Args, "--stop-signal", strconv.Itoa(int(stop)))
	}

	command = withoutSimpleInit(command)
	if words := len(command) - len(spec.Args); words > 0 && len(spec.Args) > 0 && len(spec.Entrypoint) == 0 {
		p.Args = append(p.Args, "--entrypoint", strconv.Itoa(words))
	}
	p.Args = slices.Concat(p.Args, []string{"--"}, command)
}

// withoutSimpleInit returns the command that a simple init starts, such as "serve" for "tini -g -- serve".
// If the init has a flag without an equivalent in berth-helper, the result is the whole command.
func withoutSimpleInit(command []string) []string {
	if !slices.Contains(simpleInits, path.Base(command[0])) {
		return command
	}

	program := 1
	for program < len(command) && slices.Contains([]string{"-g", "-s", "-v", "-w"}, command[program]) {
		program++
	}

	if program < len(command) && command[program] == "--" {
		program++
	}
	if program == len(command) || strings.HasPrefix(command[program], "-") {
		return command
	}
	return command[program:]
}

// addPrelude puts berth-helper with the arguments of runtime.Spec.Prelude before the arguments of the first process.
func addPrelude(p *specs.Process, prelude []string) {
	if len(prelude) > 0 {
		p.Args = slices.Concat([]string{runtime.HelperPath}, prelude, []string{"--"}, p.Args)
	}
}

// addInitCapabilities lets berth-helper signal the processes of all users in the container, such as processes that sudo has
// started, and write files that belong to root. For that, addInitCapabilities adds ambient
// capabilities if the container's user isn't root. berth-helper doesn't pass them on to the container's command.
func addInitCapabilities(p *specs.Process, hasPrelude bool) {
	isInit := len(p.Args) > 1 && p.Args[0] == runtime.HelperPath && p.Args[1] == "init"
	if p.User.UID != 0 && (isInit || hasPrelude) {
		needed := []string{"CAP_KILL", "CAP_DAC_OVERRIDE", "CAP_CHOWN"}
		p.Capabilities.Inheritable = needed
		p.Capabilities.Ambient = needed
	}
}

// addDriverPrelude makes berth-helper tell the dynamic loader about the GPU driver before anything else runs. The
// loader's files must belong to root afterwards.
func addDriverPrelude(p *specs.Process) {
	addPrelude(p, []string{"driver", strings.Join(driverDirs(p.Env), ":")})
	addInitCapabilities(p, true)
}
