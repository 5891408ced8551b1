package rules

import (
	"bytes"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// vendorWords are names of tools, errors and files of NVIDIA.
var vendorWords = []string{"nvidia-smi", "Xid", "/dev/nvidia", "NVML"}

// vendorFiles lists the files and folders that may contain vendorWords, with the reasons. gpu/DESIGN.md says where the
// words of a vendor belong.
var vendorFiles = map[string]string{
	"gpu/nvml/":                       "the driver of NVIDIA",
	"gpu/cuda/":                       "the test of NVIDIA's GPUs",
	"gpu/simulated/simulated.go":      "programs look for the device nodes of NVIDIA",
	"daemon/demo/simhost/commands.go": "the first command that visitors of the demo type",
	"metrics/driver.go":               "published metrics",
	"metrics/dcgm.go":                 "published metrics",
	"agent/doctor/nvidia.go":          "checks of nodes, also without berthd",
	"cmd/berth/workload/":             "examples with programs of users",
	"cmd/berth/cli/unknowncommand.go": "commands of other programs that people type",
	"cmd/berth/admin/device.go":       "help for people who search for the word",
}

// checkVendorWords reports files with words of NVIDIA, and exceptions that are no longer necessary.
func checkVendorWords(fsys fs.FS, t *tree, exceptions map[string]string) (problems []string) {
	unused := map[string]bool{}
	for name := range exceptions {
		unused[name] = true
	}
	for _, folder := range t.folders {
		if strings.HasPrefix(folder.dir, "test/") || strings.HasSuffix(folder.dir, "test") {
			continue
		}
		for _, f := range folder.files {
			text, err := fs.ReadFile(fsys, f.path)
			if err != nil {
				problems = append(problems, err.Error())
			}
			word := slices.IndexFunc(vendorWords, func(word string) bool { return bytes.Contains(text, []byte(word)) })
			if f.isTest() || word < 0 {
				continue
			}
			allowed := false
			for name := range exceptions {
				if strings.HasPrefix(f.path, name) {
					allowed = true
					delete(unused, name)
				}
			}
			if !allowed {
				problems = append(problems, f.path+": "+vendorWords[word]+" belongs in gpu/nvml: see gpu/DESIGN.md")
			}
		}
	}
	for name := range unused {
		problems = append(problems, "vendorFiles: "+name+" has no such words: remove the exception")
	}
	return problems
}

func TestVendorWords(t *testing.T) {
	source, err := loadModule()
	if err != nil {
		t.Fatal(err)
	}
	for _, problem := range checkVendorWords(os.DirFS(root), source, vendorFiles) {
		t.Error(problem)
	}
	fsys := fstest.MapFS{
		"agent/a.go":      {Data: []byte("package agent // an Xid")},
		"agent/b_test.go": {Data: []byte("package agent // nvidia-smi")},
		"metrics/a.go":    {Data: []byte("package metrics")},
	}
	bad, err := load(fsys)
	if err != nil {
		t.Fatal(err)
	}
	want := "agent/a.go: Xid belongs in gpu/nvml: see gpu/DESIGN.md, vendorFiles: metrics/ has no such words: remove the exception"
	if got := strings.Join(checkVendorWords(fsys, bad, map[string]string{"metrics/": "a reason"}), ", "); got != want {
		t.Errorf("%s; want %s", got, want)
	}
}
