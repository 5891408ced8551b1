package e2e

import (
	"context"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/test/support/published"
	"berth/test/support/tier"
)

// TestExalsiusPython runs the guide's example with exalsius's Python client, then checks the rest of the guide's section.
func TestExalsiusPython(t *testing.T) {
	tier.Full(t, "clients")
	t.Parallel()
	u := newSDKUser(t)
	u.pipInstall("exalsius-api-client")
	u.Up()
	u.Prepare()
	u.jupyter("--name", "quay.io/jupyter/pytorch-notebook:cuda12-latest")

	u.Run("workspace", "create", "vision")
	u.Run("member", "add", "anna")
	u.Run("member", "add", "anna", "--workspace", "vision")
	u.key = u.createKey("--all", "--user", "anna")

	printed := u.python(u.example("import exalsius_api_client"))
	phase, url, _ := strings.Cut(strings.TrimSpace(printed), "\n")
	equal(t, "the notebook's status", phase, "RUNNING")
	status, _ := get(t, url)
	equal(t, "the status of "+url, status, http.StatusOK)

	u.runChecks("exalsius/checks.py", u.remoteURL, u.key)
}

// TestExalsiusClientAsPublished checks that a client generated from version 1.23 of exalsius's spec can create, use
// and delete a workspace. The client rejects responses that differ from the spec.
func TestExalsiusClientAsPublished(t *testing.T) {
	tier.Full(t, "clients")
	t.Parallel()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("../dialects/exalsius")); err != nil {
		t.Fatal(err)
	}
	published.Copy(t, "exalsius-1.23.0-workspaces.json", filepath.Join(dir, "spec.json"))
	runIn(t, dir, nil, "npm", "ci", "--no-audit", "--no-fund")
	runIn(t, dir, nil, "npm", "run", "build")

	d := newDaemon(t, "--node-cpu-milli", "16000", "--node-memory-mib", "65536", "--node-storage-mib", "409600")
	d.Up()
	d.jupyter("--name", "quay.io/jupyter/pytorch-notebook:cuda12-latest")

	env := []string{"BERTH_URL=http://" + d.HTTP, "BERTH_KEY=" + d.Key("ada", model.RoleMember)}
	runIn(t, dir, env, "node", "life.ts")
}

// runIn runs a program in a folder, for at most three minutes.
func runIn(t *testing.T, dir string, env []string, name string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s %q: %v\n%s", name, args, err, out)
	}
}
