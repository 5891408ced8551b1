package workload

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/prompt"
	"berth/model"
	"berth/model/setupcache"
)

func TestUploadRechecksSetupInputs(t *testing.T) {
	for edited, refused := range map[string]bool{"core.c": true, "train.py": false} {
		a := &cli.App{Printer: &output.Printer{Stdout: io.Discard}, Console: prompt.Console{Stderr: io.Discard}}
		u := &uploadFlags{dir: t.TempDir(), setup: &setupcache.Observation{Inputs: setupcache.Inputs{Read: []string{"core.c"}}}}
		write := func(name, text string) {
			if err := os.WriteFile(filepath.Join(u.dir, name), []byte(text), 0o600); err != nil {
				t.Error(err)
			}
		}
		write("core.c", "old")
		write("train.py", "old")
		version, _ := setupcache.FileVersion(strings.NewReader("old"), false)
		u.setup.Digest = u.setup.Inputs.Digest(setupcache.Tree{"core.c": {Version: func() string { return version }}})
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet { // the files are selected, but not yet packed
				write(edited, "new")
			}
			_, _ = io.Copy(io.Discard, r.Body)
			w.Header().Set("Content-Type", "application/json")
			_, _ = io.WriteString(w, "{}")
		}))
		t.Cleanup(server.Close)
		cl, err := client.New(client.Options{Addr: server.URL})
		if err == nil {
			err = u.send(t.Context(), a, cl, &model.CreateInstanceRequest{})
		}
		if (err != nil) != refused || refused && !strings.Contains(err.Error(), "changed during the upload") {
			t.Errorf("after an edit of %s: %v", edited, err)
		}
	}
}
