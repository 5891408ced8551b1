// Package dialects_test tests the published APIs with each product's unmodified client.
package dialects_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"berth/api/apitest"
	"berth/api/client"
	"berth/model"
	"berth/test/support/fakecluster"
	"berth/test/support/need"
	"berth/test/support/testenv"
	"berth/test/support/tier"
)

func TestBoltzClients(t *testing.T) {
	tier.Full(t, "clients")
	dir := installClient(t, "boltz")
	sockets := testenv.SocketDir(t)
	socket := filepath.Join(sockets, "s")
	server, err := fakecluster.Start(socket, filepath.Join(sockets, "r"), fakecluster.Config{Templates: []model.Template{apitest.DemoTemplate()}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Close)
	url, err := server.Listen()
	if err != nil {
		t.Fatal(err)
	}
	admin := createKey(t, socket, model.CreateKeyRequest{Kind: model.KeyAdmin})
	env := []string{
		"BOLTZ_BASE_URL=" + url, "BOLTZ_API_KEY=" + admin, "BOLTZ_COMPUTE_API_BASE_URL=" + url, "BOLTZ_COMPUTE_API_API_KEY=" + admin,
		"MEMBER_KEY=" + createKey(t, socket, model.CreateKeyRequest{Kind: model.KeyUser, User: "ann"}),
	}
	runFor(t, server, socket, "long", 2*time.Hour)
	runFor(t, server, socket, "short", 10*time.Second)
	runCommand(t, dir, env, "node", "--test", "admin.test.js")
	runCommand(t, dir, nil, "node_modules/.bin/tsc")
	for _, client := range []string{"boltz-compute-api", "boltz-api"} {
		runCommand(t, dir, append(env, "CLIENT="+client), "node", "--test", "workspaces.test.js")
	}
	server.LoseLeader()
	runCommand(t, dir, append(env, "CLIENT=boltz-api", "LEADERLESS=1"), "node", "--test", "workspaces.test.js")
}

// runFor creates an instance whose run has succeeded after some time.
func runFor(t *testing.T, server *fakecluster.Server, socket, name string, lived time.Duration) {
	t.Helper()
	ctx := t.Context()
	withClient(t, socket, func(c *client.Client) error {
		_, err := c.Instances.Create(ctx, model.CreateInstanceRequest{Name: name, Template: model.TemplateChoice{Name: "demo"}})
		return err
	})
	if err := errors.Join(
		server.ReportPhase(ctx, name, model.PhaseRunning, "running", ""),
		server.ReportLifetime(ctx, name, lived.Milliseconds(), model.UnusedTime{}),
		server.ReportPhase(ctx, name, model.PhaseSucceeded, "exited", ""),
	); err != nil {
		t.Fatal(err)
	}
}

// installClient copies a folder and installs the packages in its lock file.
func installClient(t *testing.T, folder string) (dir string) {
	t.Helper()
	need.Programs(t, "npm")
	dir = t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(folder)); err != nil {
		t.Fatal(err)
	}
	runCommand(t, dir, nil, "npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund")
	return dir
}

func runCommand(t *testing.T, dir string, env []string, name string, args ...string) {
	t.Helper()
	c := exec.CommandContext(t.Context(), name, args...)
	c.Dir, c.Env = dir, append(os.Environ(), env...)
	out, err := c.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", c, err, out)
	}
	t.Logf("%s\n%s", c, out)
}

func createKey(t *testing.T, socket string, k model.CreateKeyRequest) (secret string) {
	t.Helper()
	withClient(t, socket, func(c *client.Client) error {
		made, err := c.CreateKey(t.Context(), k)
		if err == nil {
			secret = made.Secret
		}
		return err
	})
	return secret
}

func withClient(t *testing.T, socket string, do func(*client.Client) error) {
	t.Helper()
	c, err := client.New(client.Options{Socket: socket})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := do(c); err != nil {
		t.Fatal(err)
	}
}
