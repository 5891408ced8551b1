package folder

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The web UI selects files in the browser, so it has its own copy of the pattern.
func TestWebUISkipsTheSameCredentialFiles(t *testing.T) {
	source, err := os.ReadFile("../../../web/src/screens/create/selection.ts")
	if err != nil {
		t.Fatal(err)
	}
	if want := "/" + strings.TrimPrefix(credentialFile.String(), "(?i)") + "/i"; !strings.Contains(string(source), want) {
		t.Errorf("selection.ts doesn't contain %s", want)
	}
}

// The web UI's tests run the same cases. The form may upload less than the CLI, but never more.
func TestUploadsMatchTheWebUI(t *testing.T) {
	text, err := os.ReadFile("../../../web/testdata/uploads.json")
	if err != nil {
		t.Fatal(err)
	}
	var cases []struct {
		Name        string
		Home        string            // the home directory, if it's part of the upload
		IgnoreFiles map[string]string // the contents of the files that aren't empty
		Uploaded    []string
		Skipped     []string
		OnlyByCLI   []string
	}
	if err := json.Unmarshal(text, &cases); err != nil {
		t.Fatal(err)
	}

	for _, c := range cases {
		t.Run(c.Name, func(t *testing.T) {
			dir := filepath.Join(newHome(t), "project")
			if c.Home != "" {
				t.Setenv("HOME", filepath.Join(dir, c.Home))
			}

			for _, name := range slices.Concat(c.Uploaded, c.Skipped, c.OnlyByCLI) {
				writeFiles(t, dir, map[string]string{name: c.IgnoreFiles[name]})
			}
			shell(t, dir, "git init -q")

			want := slices.Concat(c.Uploaded, c.OnlyByCLI)
			slices.Sort(want)
			if got := uploaded(dir); !slices.Equal(got, want) {
				t.Errorf("uploaded %q, want %q", got, want)
			}
		})
	}
}
