package e2e

import (
	"os"
	"testing"

	"berth/model"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/tier"
)

// TestBoltzClients checks that both official TypeScript clients of Boltz create, list, limit and archive
// workspaces of a real berthd. The tests of test/dialects also check keys, usage and a missing leader.
func TestBoltzClients(t *testing.T) {
	tier.Full(t, "clients")
	t.Parallel()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("../dialects/boltz")); err != nil {
		t.Fatal(err)
	}
	runIn(t, dir, nil, "npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund")
	d := newDaemon(t)
	d.Up()
	newKey := func(args ...string) string {
		return testdaemon.RunJSON[model.IssuedKey](d.Daemon, append([]string{"key", "create", "boltz"}, args...)...).Secret
	}
	key, url := newKey("--admin"), "http://"+d.HTTP
	env := []string{"MEMBER_KEY=" + newKey("--user", "ann"), "BOLTZ_BASE_URL=" + url,
		"BOLTZ_API_KEY=" + key, "BOLTZ_COMPUTE_API_BASE_URL=" + url, "BOLTZ_COMPUTE_API_API_KEY=" + key}
	for _, client := range []string{"boltz-compute-api", "boltz-api"} {
		runIn(t, dir, append(env, "CLIENT="+client), "node", "--test", "workspaces.test.js")
	}
}
