package rules

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// pins lists module versions that must not change without care. raft v1.8.0 requires a
// go-metrics version without the package that raft-boltdb imports. The module proxy serves
// go-nvml only for an exact version. The state machine escapes sweep values with the parser of mvdan.cc/sh, so all
// servers must parse a script alike.
var pins = map[string]string{
	"github.com/hashicorp/raft":           "v1.7.3",
	"github.com/hashicorp/raft-boltdb/v2": "v2.3.1",
	"github.com/hashicorp/go-metrics":     "v0.6.0",
	"go.etcd.io/bbolt":                    "v1.5.1",
	"github.com/NVIDIA/go-nvml":           "v0.13.5-1",
	"mvdan.cc/sh/v3":                      "v3.15.0",
}

// modFile is the part of the output of "go mod edit -json" that the pin rule needs.
type modFile struct {
	Require []struct{ Path, Version string }
	Replace []struct{ Old struct{ Path string } }
}

func TestModulePins(t *testing.T) {
	for _, problem := range checkPins(t, filepath.Join(root, "go.mod")) {
		t.Error(problem)
	}
}

// checkPins compares the versions in a go.mod file with pins. go-nvml is optional, because only
// modules that read a real GPU driver require go-nvml.
func checkPins(t *testing.T, name string) []string {
	t.Helper()
	command := exec.Command("go", "mod", "edit", "-json", name)
	command.Stderr = os.Stderr
	output, err := command.Output()
	if err != nil {
		t.Fatalf("go mod edit -json %s: %v", name, err)
	}
	var mod modFile
	if err := json.Unmarshal(output, &mod); err != nil {
		t.Fatal(err)
	}
	found := map[string]string{"github.com/NVIDIA/go-nvml": pins["github.com/NVIDIA/go-nvml"]}
	for _, require := range mod.Require {
		found[require.Path] = require.Version
	}
	var problems []string
	for module, version := range pins {
		if found[module] != version {
			problems = append(problems, fmt.Sprintf("go.mod: %s is %q, pinned to %s (test/rules says why)", module, found[module], version))
		}
	}
	for _, replace := range mod.Replace {
		if _, pinned := pins[replace.Old.Path]; pinned {
			problems = append(problems, fmt.Sprintf("go.mod: %s is replaced, which undoes its pin", replace.Old.Path))
		}
	}
	return problems
}
