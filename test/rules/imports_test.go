package rules

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// module is the module path, with a trailing slash.
var module = strings.TrimSuffix(reflect.TypeFor[tree]().PkgPath(), "test/rules")

// layers is the order of the folders, from the bottom to the top. A package may import its own folder and the folders of
// the lines before its own. A package belongs to the folder with the longest name that contains it.
var layers = [][]string{
	{"internal", "web", "docs"},
	{"model/process", "model/oci", "model/listing", "model/jobmetrics", "gpu"},
	{"model/setupcache"},
	{"model", "runtime"},
	{"backupstore", "packaging"},
	{"agent", "state", "api/client"},
	{"scheduler", "metrics", "guest"},
	{"cluster"},
	{"api"},
	{"daemon"},
	{"cmd/berth", "cmd/berth-helper", "cmd/berthd"},
	{"test"},
}

// independent has the folders that a folder may not import although they are below it, not even through other packages.
// Tests are exempt.
var independent = map[string][]string{
	"state":            {"runtime"},
	"scheduler":        {"runtime", "agent"},
	"metrics":          {"runtime", "agent"},
	"cluster":          {"agent"},
	"api":              {"agent"},
	"cmd/berth":        {"state", "backupstore"},
	"cmd/berth-helper": {"model", "gpu"}, // the helper runs in each container and must stay small
}

// drivers are the packages that work with the real host. Only berthd and its configuration import them.
var drivers = []string{"gpu/cuda", "gpu/nvml", "runtime/containerd", "runtime/network", "runtime/rdma", "runtime/volume"}

// adapters lists libraries that only one package and its subpackages may import, so that all
// other packages can be tested without the library. The daemon and the packages below test/ are
// exempt.
var adapters = map[string]string{ // import path prefix → package
	"github.com/containerd/containerd":    "runtime/containerd",
	"github.com/coreos/go-oidc":           "api/oidc",
	"github.com/NVIDIA/":                  "gpu/nvml",
	"github.com/hashicorp/raft":           "cluster",
	"github.com/libp2p/go-yamux":          "cluster/link",
	"github.com/minio/minio-go":           "backupstore",
	"github.com/nicholas-fedor/shoutrrr":  "cluster/notify/send",
	"github.com/prometheus/client_golang": "metrics",
	"github.com/vishvananda/netlink":      "runtime/network",
}

// isWithin reports whether dir is the folder or is below it.
func isWithin(dir, folder string) bool { return strings.HasPrefix(dir+"/", folder+"/") }

// findLayer returns the folder in layers that a package belongs to, or "", and the index of the folder's line.
func findLayer(dir string) (folder string, layer int) {
	for i, line := range layers {
		for _, candidate := range line {
			if isWithin(dir, candidate) && len(candidate) > len(folder) {
				folder, layer = candidate, i
			}
		}
	}
	return folder, layer
}

// checkImports checks every import between packages of this module.
func checkImports(t *tree) []string {
	var problems []string
	for _, folder := range t.folders {
		if name, _ := findLayer(folder.dir); name == "" {
			problems = append(problems, folder.dir+": the folder is missing in the layers of test/rules")
			continue
		}
		for _, f := range folder.files {
			for _, spec := range f.ast.Imports {
				target, isOurs := strings.CutPrefix(importPath(spec.Path.Value), module)
				if why := whyForbidden(folder.dir, target, f.isTest()); isOurs && why != "" {
					problems = append(problems, fmt.Sprintf("%s: %s may not import %s: %s", t.place(spec), folder.dir, target, why))
				}
			}
		}
	}
	return problems
}

// isForTests reports whether a package has fakes or tools for tests.
func isForTests(dir string) bool { return isWithin(dir, "test") || strings.HasSuffix(dir, "test") }

// whyForbidden returns the rule that forbids the package in dir to import target, or "".
func whyForbidden(dir, target string, isTestFile bool) string {
	from, fromLayer := findLayer(dir)
	to, toLayer := findLayer(target)
	switch {
	case isForTests(target) && !isTestFile && !isForTests(dir):
		return "only tests import fakes and tools for tests"
	case from == "test" || to == "test":
		return ""
	case from != to && fromLayer <= toLayer:
		return "see the layers in test/rules"
	case slices.Contains(drivers, target) && !isWithin(dir, target) && dir != "cmd/berthd" && dir != "daemon/config":
		return "only berthd imports drivers"
	}
	return ""
}

// imports returns the packages of this module that the package in dir imports outside its tests.
func (t *tree) imports(dir string) (targets []string) {
	i := slices.IndexFunc(t.folders, func(f folder) bool { return f.dir == dir })
	if i < 0 {
		return nil
	}
	for _, f := range t.folders[i].files {
		for _, spec := range f.ast.Imports {
			if target, isOurs := strings.CutPrefix(importPath(spec.Path.Value), module); isOurs && !f.isTest() {
				targets = append(targets, target)
			}
		}
	}
	return targets
}

// checkIndependence follows the imports of the folders in independent.
func checkIndependence(t *tree) []string {
	var problems []string
	for _, folder := range t.folders {
		from, _ := findLayer(folder.dir)
		isVisited := map[string]bool{}
		var visit func(dir, chain string)
		visit = func(dir, chain string) {
			if isVisited[dir] {
				return
			}
			isVisited[dir] = true
			if to, _ := findLayer(dir); slices.Contains(independent[from], to) {
				problems = append(problems, fmt.Sprintf("%s must be independent of %s: %s", from, to, chain))
				return
			}
			for _, target := range t.imports(dir) {
				visit(target, chain+" → "+target)
			}
		}
		if independent[from] != nil {
			visit(folder.dir, folder.dir)
		}
	}
	return problems
}

func importPath(literal string) string {
	unquoted, err := strconv.Unquote(literal)
	if err != nil {
		panic(err) // the parser accepts only valid string literals
	}
	return unquoted
}

// checkAdapters checks that only the packages in adapters import the listed libraries.
func checkAdapters(t *tree) []string {
	var problems []string
	for _, folder := range t.folders {
		if folder.dir == "cmd/berthd" || strings.HasPrefix(folder.dir, "test/") {
			continue
		}
		for _, f := range folder.files {
			for _, spec := range f.ast.Imports {
				for prefix, adapter := range adapters {
					if strings.HasPrefix(importPath(spec.Path.Value), prefix) && !isWithin(folder.dir, adapter) {
						problems = append(problems, fmt.Sprintf("%s: only %s imports %s", t.place(spec), adapter, prefix))
					}
				}
			}
		}
	}
	return problems
}

// checkImportNames checks that imports distinguish berth's package runtime from Go's package
// runtime.
func checkImportNames(t *tree) []string {
	var problems []string
	for _, folder := range t.folders {
		for _, f := range folder.files {
			for _, spec := range f.ast.Imports {
				name := ""
				if spec.Name != nil {
					name = spec.Name.Name
				}
				switch importPath(spec.Path.Value) {
				case "runtime":
					if name != "goruntime" {
						problems = append(problems, fmt.Sprintf("%s: import the standard library's runtime as goruntime", t.place(spec)))
					}
				case module + "runtime":
					if name != "" {
						problems = append(problems, fmt.Sprintf("%s: import berth/runtime under its own name, not %s", t.place(spec), name))
					}
				}
			}
		}
	}
	return problems
}
