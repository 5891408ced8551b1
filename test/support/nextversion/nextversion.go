// Package nextversion builds a fictional next version of berth for upgrade tests. It patches the current source with a
// go build overlay, so the source tree isn't modified. The fictional version raises the cluster version by one, and
// adds:
//
//   - a cluster setting (berth admin cluster set --motto)
//   - a command with its own state table and API route (berth admin cluster greet)
//   - a fact that nodes report about themselves (color)
package nextversion

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"berth/internal/gate"
	"berth/test/support/programs"
)

// ClusterVersion is the newest cluster version that the fictional programs support. The cluster version determines
// which fields and commands a cluster can use.
const ClusterVersion = gate.Version + 1

// addedFiles maps source directories to the file in testdata that is added to each.
var addedFiles = map[string]string{
	"api/client":         "client.go",
	"api/server":         "server.go",
	"cmd/berth/commands": "command.go",
	"state":              "state.go",
}

// insertion adds text to a file, right after an anchor that must occur in it exactly once.
type insertion struct{ file, anchor, text string }

var insertions = []insertion{
	// Raise the cluster version.
	{"internal/gate/version.go", "const Version = ", "1 + "},

	// Add the motto setting.
	{"model/cluster.go", "type Cluster struct {", gatedField("Motto")},
	{"model/cluster.go", "type UpdateClusterRequest struct {", gatedField("Motto")},
	{"state/cluster.go", "type UpdateCluster struct {", gatedField("Motto")},
	{"state/cluster.go", "cluster.HoldsVersion = *c.HoldsVersion", `}; if c.Motto != "" { cluster.Motto = c.Motto`},
	{"api/native/cluster.go", "req.HoldsVersion,", "Motto: req.Motto,"},
	{"cmd/berth/tenancy/cluster.go", `so you can roll back")`, `; f.StringVar(&change.Motto, "motto", "", "motto of the cluster")`},

	// Register the greet command and its route, which are defined in addedFiles.
	{"api/server/server.go", "native.Register(r)", "; registerGreet(r)"},
	{"cmd/berth/commands/root.go", "admin.ClusterStatusCommand(a),", "greetCommand(a),"},

	// Add the color fact.
	{"model/node_facts.go", "type NodeFacts struct {", gatedField("Color")},
	{"cmd/berthd/host.go", "gate.Version,", `Color: "green",`},
}

// gatedField returns the declaration of a string field whose "since" tag marks it as new in ClusterVersion.
func gatedField(name string) string {
	jsonName := strings.ToLower(name)
	tag := fmt.Sprintf(`json:"%s,omitempty" cbor:"489,keyasint,omitempty" since:"%d"`, jsonName, ClusterVersion)
	return name + " string `" + tag + "`"
}

// Build builds the fictional version's programs into the directory bin, which must exist. It writes the overlay's files
// there too.
func Build(bin string) error {
	module, err := programs.ModuleDir()
	if err != nil {
		return err
	}
	overlay, err := writeOverlay(module, bin, insertions)
	if err != nil {
		return err
	}

	cache := filepath.Join(module, "build", "tests", "nextversion")
	return programs.BuildFrom(module, cache, bin, programs.All, "-overlay="+overlay)
}

// writeOverlay writes the changed files to dir, and returns the path to pass to the -overlay flag.
func writeOverlay(module, dir string, changes []insertion) (string, error) {
	testdata := filepath.Join(module, "test", "support", "nextversion", "testdata")
	replace := map[string]string{}
	for pkg, name := range addedFiles {
		if _, err := os.Stat(filepath.Join(module, pkg)); err != nil {
			return "", fmt.Errorf("%w: change addedFiles in test/support/nextversion", err)
		}
		replace[filepath.Join(module, pkg, "nextversion.go")] = filepath.Join(testdata, name)
	}

	for _, c := range changes {
		// If an earlier insertion has changed this file, build on that copy.
		file := filepath.Join(module, c.file)
		text, err := os.ReadFile(cmp.Or(replace[file], file))
		if err != nil {
			return "", fmt.Errorf("%w: change insertions in test/support/nextversion", err)
		}
		if n := strings.Count(string(text), c.anchor); n != 1 {
			return "", fmt.Errorf(
				"%s has the text %q %d times instead of once: change insertions in test/support/nextversion",
				c.file, c.anchor, n)
		}

		changed := strings.Replace(string(text), c.anchor, c.anchor+c.text, 1)
		replace[file] = filepath.Join(dir, strings.ReplaceAll(c.file, "/", "-"))
		if err := os.WriteFile(replace[file], []byte(changed), 0o600); err != nil {
			return "", err
		}
	}

	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}

	overlay := filepath.Join(dir, "overlay.json")
	return overlay, os.WriteFile(overlay, text, 0o600)
}
