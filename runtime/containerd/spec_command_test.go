package containerd

import (
	"slices"
	"strings"
	"testing"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"berth/model/process"
	"berth/runtime"
	"berth/test/support/tier"
)

// TestCommand checks the combination of entrypoint and command with what Docker starts for the same
// image and arguments.
func TestCommand(t *testing.T) {
	image := ocispec.ImageConfig{Entrypoint: []string{"/entry"}, Cmd: []string{"default"}}
	for _, test := range []struct {
		entrypoint, args []string
		want             string
	}{
		{nil, nil, "/entry default"},
		{nil, []string{"python", "train.py"}, "/entry python train.py"},
		{[]string{"sh"}, nil, "sh"},
		{[]string{"sh", "-c"}, []string{"ls"}, "sh -c ls"},
		{[]string{""}, []string{"ls", "/"}, "ls /"},
		{[]string{""}, nil, ""},
	} {
		got := strings.Join(commandOf(runtime.Spec{Entrypoint: test.entrypoint, Args: test.args}, image), " ")
		if got != test.want {
			t.Errorf("--entrypoint %q %q starts %q, want %q", test.entrypoint, test.args, got, test.want)
		}
	}
}

// TestFirstProcess checks which program is PID 1, and who translates the stop signal.
func TestFirstProcess(t *testing.T) {
	yes, no := true, false
	helper := runtime.HelperPath + " init -- "
	for _, test := range []struct {
		command, stopSignal string
		init                *bool
		want                string
	}{
		{"train", "", nil, helper + "train"},
		{"/init", "", nil, "/init"},
		{"/init", "", &yes, helper + "/init"},
		{"train", "", &no, "train"},
		{"/usr/bin/tini -g -- serve -- x", "", nil, helper + "serve -- x"},
		{"dumb-init serve", "", nil, helper + "serve"},
		{"tini --version", "", nil, helper + "tini --version"},
		{"tini -p SIGTERM -- serve", "", nil, helper + "tini -p SIGTERM -- serve"},
		{"tini -- serve", "", &no, "tini -- serve"},
		{"train", "SIGTERM", nil, helper + "train"},
		{"train", "SIGQUIT", nil, runtime.HelperPath + " init --stop-signal 3 -- train"},
		{"train", "SIGRTMIN+3", nil, runtime.HelperPath + " init --stop-signal 37 -- train"},
		{"train", "37", nil, runtime.HelperPath + " init --stop-signal 37 -- train"},
		{"train", "nonsense", nil, helper + "train"},
	} {
		var p specs.Process
		setCommand(&p, runtime.Spec{Init: test.init}, ocispec.ImageConfig{StopSignal: test.stopSignal}, strings.Fields(test.command))
		if got := strings.Join(p.Args, " "); got != test.want {
			t.Errorf("%+v: %q", test, got)
		}
	}
}

// TestOnlyInitHasCapabilities checks that the command and other processes don't inherit the capabilities
// of PID 1.
func TestOnlyInitHasCapabilities(t *testing.T) {
	tier.Invariant(t)
	p := &specs.Process{Args: []string{runtime.HelperPath, "init"}, User: specs.User{UID: 1000}, Capabilities: &specs.LinuxCapabilities{}}
	addInitCapabilities(p, false)
	if !slices.Equal(p.Capabilities.Ambient, []string{"CAP_KILL", "CAP_DAC_OVERRIDE", "CAP_CHOWN"}) {
		t.Errorf("PID 1 has %+v", p.Capabilities)
	}
	p = &specs.Process{Args: []string{runtime.HelperPath, "sshd"}, User: specs.User{UID: 1000}, Capabilities: &specs.LinuxCapabilities{}}
	addInitCapabilities(p, false)
	if len(p.Capabilities.Ambient) > 0 {
		t.Errorf("an SSH server as PID 1 has %+v, and passes that on to its users", p.Capabilities)
	}
	encoded := `{"process":{"capabilities":{"ambient":["CAP_KILL"],"inheritable":["CAP_KILL"]}}}`
	other, err := execProcess([]byte(encoded), process.ExecSpec{Command: []string{"sh"}})
	if err != nil || len(other.Capabilities.Ambient)+len(other.Capabilities.Inheritable) > 0 {
		t.Errorf("another process has %+v, %v", other.Capabilities, err)
	}
}

func TestLimitsOfCommands(t *testing.T) {
	for text, want := range map[string]unix.Signal{"1": 1, "64": 64, "65": unix.SIGTERM, "-1": unix.SIGTERM} {
		if got := stopSignalOf(runtime.Spec{}, ocispec.ImageConfig{StopSignal: text}); got != want {
			t.Errorf("STOPSIGNAL %s: %d", text, got)
		}
	}
	for _, command := range []string{"tini", "tini -g", "tini --"} {
		if got := strings.Join(withoutSimpleInit(strings.Fields(command)), " "); got != command {
			t.Errorf("%s becomes %q", command, got)
		}
	}
	p := &specs.Process{Args: []string{runtime.HelperPath}, User: specs.User{UID: 1}, Capabilities: &specs.LinuxCapabilities{}}
	if addInitCapabilities(p, false); len(p.Capabilities.Ambient) > 0 {
		t.Errorf("a process that isn't the init gets %s", p.Capabilities.Ambient)
	}
}
