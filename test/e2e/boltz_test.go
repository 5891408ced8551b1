package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/test/support/tier"
)

// TestBoltzPython runs the guide's example with Boltz's Python SDK, then checks the rest of the guide's section.
func TestBoltzPython(t *testing.T) {
	tier.Full(t, "clients")
	t.Parallel()
	u := newSDKUser(t)
	u.pipInstall("boltz-api")
	u.Up()
	u.Prepare()

	u.key = u.createKey("--admin")
	u.profile += u.example("export BOLTZ_API_KEY")
	wantText(t, u.python(u.example("from boltz_api import")), "Protein design")

	// The usage report needs a finished run.
	u.Run("run", "--image", "demo:latest", "--gpus", "1", "--entrypoint", "sleep", "--", "1")
	u.Run("member", "add", "anna")
	u.runChecks("boltz/checks.py", u.createKey("--user", "anna"))

	// Remote access and the workspace prefix work together.
	u.Run("workspace", "create", "vision")
	u.profile += u.example("/w/vision/v1")
	listed := u.python("from boltz_api import Boltz\nprint([w.name for w in Boltz().admin.workspaces.list()])")
	equal(t, "the list of workspaces", listed, "['vision']\n")

	out, _ := u.try("python -", u.example("from boltz_api import"))
	wantText(t, out, "PermissionDeniedError")
}

// TestBoltzClients checks that both of Boltz's npm packages create, list, limit and archive workspaces of a real
// berthd. The tests in test/dialects also check keys, usage and a missing leader.
func TestBoltzClients(t *testing.T) {
	tier.Full(t, "clients")
	t.Parallel()
	u := newSDKUser(t)
	if err := os.CopyFS(u.home, os.DirFS("../dialects/boltz")); err != nil {
		t.Fatal(err)
	}
	runIn(t, u.home, nil, "npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund")

	// The guide must name the version in the lock file.
	release := strings.Fields(u.example("npm install boltz-api"))[2]
	runIn(t, u.home, nil, "npm", "ls", release)

	u.Up()
	u.key = u.createKey("--admin")
	u.profile += "export MEMBER_KEY=" + u.createKey("--user", "ann") + "\n"
	u.sh(u.example("export BOLTZ_COMPUTE_API_API_KEY") + "CLIENT=boltz-compute-api node --test workspaces.test.js")
	u.profile += u.example("export BOLTZ_API_KEY")
	u.sh("CLIENT=boltz-api node --test workspaces.test.js")

	program := u.example(`import Boltz from "boltz-api"`)
	if err := os.WriteFile(filepath.Join(u.home, "workspaces.mjs"), []byte(program), 0o600); err != nil {
		t.Fatal(err)
	}
	u.Run("workspace", "create", "vision")
	wantText(t, u.sh("node workspaces.mjs"), "default", "vision")

	// Remote access and the workspace prefix work together.
	u.profile += u.example("/w/vision/v1")
	_, names, _ := strings.Cut(u.sh("node workspaces.mjs"), " ")
	equal(t, "the list of workspaces", names, "vision\n")
}
