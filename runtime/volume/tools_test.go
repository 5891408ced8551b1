package volume

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/test/support/tier"
)

func TestExitCodesOfTools(t *testing.T) {
	for script, want := range map[string]bool{"exit 1": true, "exit 2": true, "exit 3": false, "kill -9 $$": false} {
		if err := e2fsck().explain(exec.Command("sh", "-c", script).Run(), nil); (err == nil) != want {
			t.Errorf("%s: %v", script, err)
		}
	}
	for err, want := range map[error]bool{unix.ENOSPC: true, unix.EFBIG: true, errors.New("mkfs: No space left on device"): true, unix.EIO: false} {
		if errors.Is(markNoSpace(err), runtime.ErrNoSpace) != want {
			t.Errorf("%v: want ErrNoSpace %t", err, want)
		}
	}
}

func TestOnlyConfineStartsPrograms(t *testing.T) {
	tier.Invariant(t)
	starts := regexp.MustCompile(`exec\.(Command|Cmd)|StartProcess|ForkExec`)
	files, _ := filepath.Glob("*.go")
	live, _ := filepath.Glob("live/*.go")
	for _, name := range append(files, live...) {
		source, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(name, "_test.go") && starts.Match(source) != (name == "confine.go") {
			t.Errorf("%s: start programs with tool.run, which confines them", name)
		}
	}
}
