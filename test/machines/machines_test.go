// Package machines runs the demo and the tests on stand-ins for the machines that people try berth on.
package machines

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"berth/gpu/simulated"
	"berth/test/support/daemon"
	"berth/test/support/need"
	"berth/test/support/programs"
	"berth/test/support/tier"
)

// insideVariable is set when a test has started this program again on the GPU host.
const insideVariable = "BERTH_TEST_ON_GPU_HOST"

func TestMain(m *testing.M) {
	if os.Getenv(insideVariable) != "" {
		os.Exit(daemon.Main(m, "machines"))
	}
	tier.Gate(m)
	need.Containers(m)
	os.Exit(m.Run())
}

// usersSettings are those of someone who uses a real cluster, from behind a proxy.
var usersSettings = []string{
	"BERTH_ADDR=https://berth.invalid", "BERTH_TOKEN=berth_real", "BERTH_WORKSPACE=real", "BERTH_GPU_EXCLUDE=0",
	simulated.IgnoreDriverVariable + "=",
	"http_proxy=http://127.0.0.1:1", "ALL_PROXY=http://127.0.0.1:1", "no_proxy=", "NO_PROXY=",
	"LANG=de_DE.UTF-8", "TZ=Asia/Kathmandu",
}

func run(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
}

// onGPUHost returns a command that runs on a machine with an NVIDIA driver, a small /tmp and a strict umask. The command
// fails if it touches the driver.
func onGPUHost(args ...string) *exec.Cmd {
	const script = `umask 077 && exec bash testdata/gpu-host.sh "$@"`
	cmd := exec.Command("sh", append([]string{"-c", script, "sh"}, args...)...)
	cmd.Env = append(os.Environ(), "TMP_SIZE=1g", "TMPDIR=")
	cmd.Env = append(cmd.Env, usersSettings...)
	return cmd
}

// newDir returns a directory that the GPU host's /tmp doesn't hide. Its name has a space.
func newDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/var/tmp", "my berth ")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

func TestDemoOnGPUHost(t *testing.T) {
	checkout := newDir(t)
	if err := programs.Build(filepath.Join(checkout, "bin"), programs.All); err != nil {
		t.Fatal(err)
	}

	// The checkout links to the sources, and has its own bin and build.
	module, err := programs.ModuleDir()
	if err != nil {
		t.Fatal(err)
	}
	files, err := os.ReadDir(module)
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		if file.Name() == "bin" || file.Name() == "build" {
			continue
		}
		if err := os.Symlink(filepath.Join(module, file.Name()), filepath.Join(checkout, file.Name())); err != nil {
			t.Fatal(err)
		}
	}

	run(t, onGPUHost("bash", filepath.Join(checkout, "test/tools/demo/demo.sh")))
}

// TestDaemonsOnGPUHost checks the daemons that the end-to-end tests use.
func TestDaemonsOnGPUHost(t *testing.T) {
	if os.Getenv(insideVariable) == "" {
		self, err := os.Executable()
		if err != nil {
			t.Fatal(err)
		}
		program := filepath.Join(newDir(t), "machines.test")
		run(t, exec.Command("cp", self, program))
		run(t, onGPUHost("env", insideVariable+"=1", program, "-test.run=^"+t.Name()+"$"))
		return
	}

	t.Run("an installation refuses simulated GPUs", func(t *testing.T) {
		t.Setenv(simulated.IgnoreDriverVariable, "")
		if said := daemon.New(t).RunFailing(); !strings.Contains(said, "can't simulate GPUs while NVIDIA driver 550.54.15 is loaded") {
			t.Errorf("berthd said: %s", said)
		}
	})

	t.Run("a simulated GPU isn't a real one", func(t *testing.T) {
		d := daemon.New(t)
		d.Up()
		d.Prepare()

		listing := d.Run("run", "look", "--image", daemon.ImageName, "--gpus", "1", "--storage", "64MiB", "--", "ls -l /dev/nvidia*")
		if strings.Count(listing, "\n") != 1 || !strings.Contains(listing, " 42, ") {
			t.Errorf("the container has these devices:\n%s", listing)
		}

		if doctor := d.RunWithInput("", "admin", "doctor", "--data-dir", d.Data()); !strings.Contains(doctor.Stdout, "nvidia-driver") {
			t.Errorf("berth admin doctor: %+v", doctor)
		}
	})

	t.Run("a node without simulated GPUs has none", func(t *testing.T) {
		d := daemon.New(t, "--simulate-gpus", "")
		d.Up()
		if devices := d.Run("admin", "device", "ls", "-o", "name"); devices != "" {
			t.Errorf("the node has these devices:\n%s", devices)
		}
	})
}

func TestDemoLabBehindPublishedPort(t *testing.T) {
	tier.Invariant(t)
	need.Programs(t, "curl")
	bin := t.TempDir()
	if err := programs.Build(bin, []string{"berthd"}); err != nil {
		t.Fatal(err)
	}
	run(t, exec.Command("unshare", "--net", "bash", "testdata/published-port.sh", filepath.Join(bin, "berthd")))
}
