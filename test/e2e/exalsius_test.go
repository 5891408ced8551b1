package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"berth/model"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/ports"
	"berth/test/support/published"
	"berth/test/support/tier"
)

// TestExalsiusClientsAsPublished checks that clients that a code generator made from the published
// exalsius documents can create, use and delete a workspace. The clients refuse responses that differ
// from their document. The newest client also repeats what exalsius' command line does.
func TestExalsiusClientsAsPublished(t *testing.T) {
	tier.Full(t, "clients")
	t.Parallel()
	dir := exalsiusClients(t)
	address := ports.Reserve(t)
	d := newDaemon(t, "--http-listen", address, "--node-cpu-milli", "16000", "--node-memory-mib", "65536", "--node-storage-mib", "409600")
	d.Up()
	d.Prepare()
	d.jupyter("--name", "quay.io/jupyter/pytorch-notebook:cuda12-latest")
	d.Run("member", "add", "ada")
	sshKey := filepath.Join(dir, "key")
	runIn(t, dir, nil, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", sshKey)
	env := []string{
		"BERTH_URL=http://" + address, "BERTH_KEY=" + testdaemon.RunJSON[model.IssuedKey](d.Daemon, "key", "create", "notebooks", "--user", "ada").Secret,
		"SSH_KEY=" + sshKey, "IMAGE=" + testdaemon.ImageName,
	}
	runIn(t, dir, append(env, "VERSION=1.23.0"), "node", "1.23.0/life.js")
	runIn(t, dir, append(env, "VERSION=1.46.0"), "node", "1.46.0/life.js")
	runIn(t, dir, append(env, "VERSION=1.46.0"), "node", "1.46.0/deploy.js")
}

// exalsiusClients generates a client from each published document. The programs that use a client are in
// the folder of its version.
func exalsiusClients(t *testing.T) (dir string) {
	t.Helper()
	dir = t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("../dialects/exalsius")); err != nil {
		t.Fatal(err)
	}
	runIn(t, dir, nil, "npm", "ci", "--no-audit", "--no-fund")
	for _, c := range []struct{ version, document, project string }{
		{"1.23.0", "exalsius-1.23.0-workspaces.json", "tsconfig.json"}, {"1.46.0", "exalsius-1.46.0-full.json", "tsconfig.deploy.json"},
	} {
		published.Copy(t, c.document, filepath.Join(dir, "spec.json"))
		runIn(t, dir, nil, "npm", "run", "generate")
		runIn(t, dir, nil, "npx", "tsc", "--project", c.project, "--outDir", c.version)
	}
	return dir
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
