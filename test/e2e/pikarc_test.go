package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/model"
	"berth/test/support/guide"
	"berth/test/support/nginx"
	"berth/test/support/pypi"
	"berth/test/support/tier"
)

// TestPikarcSDK follows the Pikarc section of the guide with the released SDK. Then it uses the guide's way of
// connecting to try everything else that the SDK can do.
func TestPikarcSDK(t *testing.T) {
	tier.Full(t, "clients")
	t.Parallel()
	example := func(text string) string { return guide.Example(t, "../../docs/reference/other-clients.md", text) }

	install, exports, _ := strings.Cut(example("pip install pikarc"), "\n")
	bin := pypi.Bin(t, "../../build", strings.TrimPrefix(install, "pip install "), "httpx==0.29.0")

	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/pikarc")); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "example.py"), []byte(example("AsyncPikarc(")), 0o600); err != nil {
		t.Fatal(err)
	}

	proxy := nginx.New(t)
	d := newDaemon(t, "--proxy-url", proxy.URL.String(), "--proxy-secret-file", proxy.SecretFile)
	d.Up()
	proxy.Start(filepath.Join(d.Dir, "api.sock"))

	placeholders := strings.NewReplacer(
		"http://127.0.0.1:7180", "http://"+d.HTTP,
		"berth_…", d.Key("ann", model.RoleAdmin),
		"/run/berth/berth.sock", d.Socket(),
	)
	env := []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "SSL_CERT_FILE=" + proxy.Certificate}
	shell := func(script string) { runIn(t, dir, env, "sh", "-ec", placeholders.Replace(exports+script)) }

	shell(example("/v1/model-pricing/gpt-4o"))

	// An app crashes, and an admin ends its run.
	shell("python crash.py")
	id := strings.TrimSpace(d.Run("ps", "--kind", "external", "-A", "-o", "name"))
	shell(strings.Replace(example("/v1/runs/ID/end"), "/ID/", "/"+id+"/", 1))
	run := d.State().Run(id)
	if run == nil || run.Phase != model.PhaseFailed {
		t.Errorf("the crashed run %q hasn't failed: %+v", id, run)
	}

	shell("python -m unittest -v sdk_test")
	shell("BERTH_URL=" + proxy.URL.String() + "/w/default python -m unittest -v -k large_payloads sdk_test")
}
