package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"berth/test/support/need"
	"berth/test/support/tier"
)

// TestUsersSettingsStayOutside runs the runner as someone with a real cluster, a strict umask and signed commits.
func TestUsersSettingsStayOutside(t *testing.T) {
	tier.Gate(t)
	need.Programs(t, "npm")
	tr := newTrial(t, "x", "func TestSettings(t *testing.T) { check(t) }")
	tr.write("web/package.json", `{"scripts": {"test": "true"}}`)
	tr.write("x/check_test.go", `package x
		import ("os"; "os/exec"; "syscall"; "testing")
		func check(t *testing.T) {
			for name, want := range map[string]string{"BERTH_ADDR": "", "BERTH_SEED": "7", "TZ": "UTC", "XDG_CONFIG_HOME": "", "GOTMPDIR": ""} {
				if got := os.Getenv(name); got != want {
					t.Errorf("%s is %q", name, got)
				}
			}
			if umask := syscall.Umask(0); umask != 0o022 {
				t.Errorf("the umask is %o", umask)
			}
			if out, _ := exec.Command("git", "config", "commit.gpgsign").Output(); len(out) > 0 {
				t.Error("git signs commits")
			}
		}`)
	tr.write("home/.gitconfig", "[commit]\ngpgsign = true\n")

	program := filepath.Join(t.TempDir(), "runner")
	if out, err := exec.Command("go", "build", "-o", program, ".").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	goCache, err := tr.runner.output("go", "env", "GOCACHE")
	if err != nil {
		t.Fatal(err)
	}

	cmd := exec.Command("sh", "-c", `umask 077 && exec "$0" unit`, program)
	cmd.Dir = tr.dir
	cmd.Env = append(os.Environ(), "GOCACHE="+goCache, "HOME="+tr.dir+"/home", "XDG_CONFIG_HOME="+tr.dir+"/home",
		"BERTH_ADDR=https://berth.invalid", "BERTH_SEED=7", "TZ=Asia/Tokyo", "GOTMPDIR="+t.TempDir())
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
