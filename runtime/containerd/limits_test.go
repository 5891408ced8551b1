package containerd

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/moby/sys/mountinfo"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"berth/model/process"
	"berth/runtime"
)

func TestLimitsOfSpecs(t *testing.T) {
	path := func(length int) string { return "/" + strings.Repeat("a", length-1) }
	exec := func(spec process.ExecSpec) error {
		spec.Command = []string{"true"}
		return validateExec(spec)
	}
	runAs := func(user specs.User) error {
		s := &specs.Spec{Process: &specs.Process{User: user}, Linux: &specs.Linux{}}
		return setUserNamespace(s, runtime.Spec{}, idMapping{first: idsPerContainer})
	}
	workIn := func(dir string) error {
		return checkMountPoints(t.TempDir(), &specs.Spec{Process: &specs.Process{Cwd: dir}})
	}
	mountFrom := func(source string) error {
		return validateSpec(runtime.Spec{ID: "a", Mounts: []runtime.Mount{{Source: source, Target: "/data"}}})
	}
	for name, c := range map[string]struct{ allowed, refused error }{
		"id":                {validateSpec(runtime.Spec{ID: strings.Repeat("a", maxIDLength)}), validateSpec(runtime.Spec{ID: strings.Repeat("a", maxIDLength+1)})},
		"directory":         {validateSpec(runtime.Spec{ID: "a", Dir: path(maxPath)}), validateSpec(runtime.Spec{ID: "a", Dir: path(maxPath + 1)})},
		"variable":          {validateSpec(runtime.Spec{ID: "a", Env: []string{"A="}}), validateSpec(runtime.Spec{ID: "a", Env: []string{"=1"}})},
		"source of a mount": {mountFrom("/x"), mountFrom("x")},
		"directory of exec": {exec(process.ExecSpec{Dir: path(maxPath)}), exec(process.ExecSpec{Dir: path(maxPath + 1)})},
		"variable of exec":  {exec(process.ExecSpec{Env: []process.EnvVar{{Name: "A"}}}), exec(process.ExecSpec{Env: []process.EnvVar{{Value: "1"}}})},
		"user":              {runAs(specs.User{UID: idsPerContainer - 1}), runAs(specs.User{UID: idsPerContainer})},
		"working directory": {workIn("/process"), workIn("/proc")},
	} {
		if c.allowed != nil || !errors.Is(c.refused, runtime.ErrInvalid) {
			t.Errorf("%s: at the limit: %v; beyond the limit: %v", name, c.allowed, c.refused)
		}
	}
}

func TestLimitsOfIDRanges(t *testing.T) {
	for text, want := range map[string]bool{
		"65536-131071": true, "65535-131071": false, "65536-131070": false, "65536-4294967294": true, "65536-4294967295": false,
	} {
		if _, err := ParseIDRange(text); (err == nil) != want {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestLimitsOfCommands(t *testing.T) {
	for text, want := range map[string]unix.Signal{"1": 1, "64": 64, "65": unix.SIGTERM, "-1": unix.SIGTERM} {
		if got := stopSignalOf(ocispec.ImageConfig{StopSignal: text}); got != want {
			t.Errorf("STOPSIGNAL %s: %d", text, got)
		}
	}
	for _, command := range []string{"tini", "tini -g", "tini --"} {
		if got := strings.Join(withoutSimpleInit(strings.Fields(command)), " "); got != command {
			t.Errorf("%s becomes %q", command, got)
		}
	}
	p := &specs.Process{Args: []string{runtime.HelperPath}, User: specs.User{UID: 1}, Capabilities: &specs.LinuxCapabilities{}}
	if allowInit(p, false); len(p.Capabilities.Ambient) > 0 {
		t.Errorf("a process that isn't the init gets %s", p.Capabilities.Ambient)
	}
}

// TestNamesOfExecDirs checks that berthd takes no other directory for the directory of an abandoned process.
func TestNamesOfExecDirs(t *testing.T) {
	id := uuid.NewString()
	for name, want := range map[string]bool{"a-" + id: true, "-" + id: false, id: false, "a_" + id: false, "a+-" + id: false, "a-x" + id[1:]: false} {
		if _, ok := parseExecDir("/run", name); ok != want {
			t.Errorf("%s: %t", name, ok)
		}
	}
}

// TestOwnerOfWritableShare checks that containers write neither as the user nor as the group root.
func TestOwnerOfWritableShare(t *testing.T) {
	mounted := &mountinfo.Info{Major: -1, Options: "rw,nosuid"}
	for owner, want := range map[runtime.User]bool{{UID: 1, GID: 1}: true, {UID: 1}: false, {GID: 1}: false} {
		if err := new(Runtime).checkWritableShare(mounted, &unix.Stat_t{Uid: owner.UID, Gid: owner.GID}); (err == nil) != want {
			t.Errorf("%+v: %v", owner, err)
		}
	}
}
