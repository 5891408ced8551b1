package setup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/internal/cudaversion"
)

// restoreNotes restores a setup's outputs to a new upload, and returns what that printed.
func restoreNotes(t *testing.T, root string) string {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	must(t, err)
	defer log.Close()

	stderr := os.Stderr
	os.Stderr = log
	defer func() { os.Stderr = stderr }()
	must(t, newLayout(root, upload(t, nil)).restore())

	text, err := os.ReadFile(log.Name())
	must(t, err)
	return string(text)
}

func TestOldDriverWarning(t *testing.T) {
	const venv = "mkdir .venv; touch .venv/pyvenv.cfg; "
	for name, test := range map[string]struct {
		inBase, script string
		driver         string
		warns          bool
	}{
		"installed":         {"", venv + "touch .venv/libcudart.so.13", "12", true},
		"bundled":           {"", venv + "touch .venv/libcudart-d0da41ae.so.13.0", "12", true},
		"in a lower layer":  {"lib/libcudart.so.13", venv + "touch .venv/libcudart.so.9", "12", true},
		"new enough driver": {"lib/libcudart.so.13", "true", "13", false},
		"no GPU":            {"lib/libcudart.so.13", "true", "", false},
		"only in a cache":   {"root/.cache/uv/libcudart.so.13", "true", "12", false},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			if test.inBase != "" {
				shell(t, root, "mkdir -p "+filepath.Dir(test.inBase)+"; touch "+test.inBase)
			}
			newBuild(t, root, test.script).mustRun(t)

			t.Setenv(cudaversion.DriverVariable, test.driver)
			notes := restoreNotes(t, root)
			warned := strings.Contains(notes, "has CUDA 13") && strings.Contains(notes, "builds for CUDA 12")
			if warned != test.warns || (!warned && notes != "") {
				t.Errorf("printed %q", notes)
			}
		})
	}
}
