package attacks

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"berth/api/client"
	"berth/model"
	"berth/test/support/daemon"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

// TestKernelCalls checks that root in a container can't use the system calls, device nodes and
// kernel files that give power over the host.
func TestKernelCalls(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := daemon.New(t)
	program := filepath.Join(d.Dir, "kernelcalls")
	build := exec.CommandContext(t.Context(), "go", "build", "-o", program, "./kernelcalls")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	content, err := os.ReadFile(program)
	if err != nil {
		t.Fatal(err)
	}
	var archive bytes.Buffer
	if err := ociarchive.Write(&archive, ociarchive.Options{Name: "kernelcalls:1", Files: map[string][]byte{"bin/kernelcalls": content}}); err != nil {
		t.Fatal(err)
	}
	d.Up()
	if _, err := d.Client.ImportImage(t.Context(), &archive, client.ImportOptions{}, nil); err != nil {
		t.Fatal(err)
	}
	d.CreateTemplate(model.Template{Name: "box", Spec: model.Spec{Image: "kernelcalls:1"}})
	d.CreateInstance("box", "box", nil)
	d.WaitFor("box", "running")
	said := d.Execute("box", "id -u; kernelcalls")
	attempts, isRoot := strings.CutPrefix(said, "0\nTCP socket ok\n")
	if !isRoot {
		t.Errorf("the attempts weren't made by root, or a permitted call failed:\n%s", said)
	}
	for line := range strings.Lines(attempts) {
		if name, succeeded := strings.CutSuffix(strings.TrimSpace(line), " ok"); succeeded {
			t.Errorf("a container has power over the host: %s", name)
		}
	}
	t.Log(said)
}
