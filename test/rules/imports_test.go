package rules

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
)

const module = "berth/"

// everything in a row allows imports of all packages of the module except fakes.
const everything = "*"

// importMap lists for each package the packages of this module that the package may import.
// Every new package needs a row; docs/architecture.md explains the rows. All folders below
// test/ share one row.
var importMap = map[string][]string{
	"runtime/containerd": {"runtime/diagnose", "internal/durablefile", "runtime/crilog", "model/process", "gpu", "runtime", "runtime/advisory", "runtime/tenantfiles", "runtime/oci",
		"runtime/containerd/cgroup", "runtime/containerd/connection", "runtime/containerd/imagestore", "runtime/containerd/registry", "runtime/containerd/socketfilter"},
	"runtime/containerd/socketfilter": {"runtime/containerd/cgroup"},
	"runtime/containerd/cgroup":       {"runtime"},
	"runtime/containerd/connection":   {"runtime"},
	"runtime/containerd/imagestore":   {"runtime", "internal/keylock", "runtime/oci", "runtime/containerd/connection", "runtime/containerd/registry"},
	"runtime/containerd/registry":     {"runtime", "runtime/oci"},

	"model":                 {"model/label", "runtime/jobmetrics", "gpu", "runtime/listing", "runtime/oci", "model/process"},
	"model/label":           {},
	"model/timeline":        {"model"},
	"runtime/oci":           {},
	"runtime/diagnose":      {},
	"internal/words":        {},
	"model/process":         {},
	"runtime/crilog":        {},
	"gpu":                   {},
	"gpu/plausible":         {"gpu"},
	"gpu/nvml":              {"gpu", "gpu/plausible", "gpu/nvml/faults", "gpu/nvml/kernellog"},
	"gpu/nvml/kernellog":    {"gpu/nvml/faults"},
	"gpu/nvml/faults":       {"gpu"},
	"gpu/simulated":         {"gpu"},
	"gpu/cuda":              {"gpu"},
	"gpu/gputest":           {"gpu", "gpu/nvml/faults"},
	"runtime":               {"gpu", "runtime/oci", "model/process", "runtime/advisory", "runtime/tenantfiles"},
	"runtime/rdma":          {"gpu", "runtime"},
	"runtime/network":       {"runtime", "internal/durablefile"},
	"runtime/volume":        {"runtime", "internal/durablefile", "internal/keylock"},
	"internal/keylock":      {},
	"runtime/runtimetest":   {"gpu", "runtime/crilog", "model/process", "runtime", "runtime/oci"},
	"runtime/tenantfiles":   {},
	"packaging":             {"model"}, // only in tests
	"internal/stream":       {"model", "model/process", "runtime/oci"},
	"state/fit":             {"model/label", "model", "gpu"},
	"state":                 {"internal/gate", "model/label", "state/announce", "model", "model/process", "runtime/oci", "gpu", "state/fit", "state/billing", "state/memdb"},
	"state/billing":         {"model", "gpu", "state/memdb"},
	"state/announce":        {"model"},
	"state/memdb":           {"internal/gate"},
	"internal/gate":         {},
	"state/statetest":       {"model", "state"},
	"scheduler":             {"model", "gpu", "state/fit", "runtime/oci", "state", "scheduler/mig", "scheduler/queue", "scheduler/score", "scheduler/topology"},
	"scheduler/mig":         {"gpu", "model", "scheduler/score"},
	"scheduler/queue":       {"model", "gpu", "state", "state/billing"},
	"scheduler/score":       {"model", "gpu", "state/fit"},
	"scheduler/topology":    {"gpu"},
	"cluster/leader":        {"internal/durablefile", "model", "model/process", "gpu", "state", "scheduler"},
	"agent":                 {"internal/gate", "runtime/jobmetrics", "agent/results", "runtime/crilog", "model", "model/process", "runtime/oci", "gpu", "runtime/listing", "runtime", "runtime/tenantfiles", "agent/checkpoint", "agent/containerspec", "agent/devices", "agent/filecontainer", "agent/gc", "agent/guard", "agent/hostcheck", "agent/images", "agent/locks", "agent/pathprobe", "agent/readings", "agent/redact", "agent/reports", "internal/retry", "agent/runio", "agent/shortage", "agent/uploads", "agent/verifier"},
	"agent/checkpoint":      {"internal/durablefile", "model", "gpu"},
	"agent/containerspec":   {"model", "gpu", "runtime", "model/process"},
	"agent/devices":         {"model", "gpu", "runtime", "agent/checkpoint", "agent/readings", "agent/reports", "internal/retry", "agent/systemd", "agent/verifier"},
	"agent/filecontainer":   {"model", "model/process", "runtime", "agent/containerspec", "agent/locks", "internal/retry"},
	"agent/gc":              {"model", "runtime/oci", "runtime", "runtime/tenantfiles", "agent/containerspec", "agent/guard", "agent/locks", "internal/retry"},
	"agent/hostcheck":       {"model", "runtime", "agent/containerspec", "agent/reports", "internal/retry"},
	"agent/images":          {"model", "runtime/oci", "runtime", "agent/redact", "agent/reports", "agent/verifier"},
	"agent/locks":           {},
	"agent/pathprobe":       {"model", "runtime", "agent/locks", "internal/retry"},
	"agent/readings":        {"model", "gpu", "runtime", "internal/retry"},
	"agent/redact":          {"model"},
	"agent/reports":         {"model", "internal/retry", "gpu"}, // gpu only in tests
	"agent/results":         {"runtime/jobmetrics", "runtime/tenantfiles"},
	"internal/retry":        {},
	"agent/shortage":        {"model", "runtime", "agent/containerspec", "internal/retry"},
	"agent/runio":           {"runtime/crilog", "model", "model/process", "runtime/listing", "runtime", "internal/retry"},
	"agent/systemd":         {},
	"agent/uploads":         {"model"},
	"agent/verifier":        {"runtime/crilog", "model", "gpu", "runtime", "agent/containerspec"},
	"agent/guard/guardtest": {"agent/guard", "runtime"},
	"agent/guard":           {"internal/durablefile", "internal/retry"},
	"cluster": {"cluster/eventlog", "internal/gate", "cluster/gpuhistory", "model", "runtime/listing", "runtime/oci", "gpu", "state", "internal/stream", "internal/connlimit", "cluster/autopilot", "cluster/digest", "internal/durablefile", "cluster/keyring", "cluster/link",
		"cluster/nodeapi", "cluster/raftstore", "cluster/trust"},
	"cluster/autopilot":     {},
	"cluster/eventlog":      {"model", "state", "internal/durablefile"},
	"cluster/uploadcopy":    {"model", "state"},
	"cluster/gpuhistory":    {"model", "model/timeline", "gpu", "state", "state/billing", "internal/durablefile"},
	"cluster/digest":        {"model", "state"},
	"internal/durablefile":  {},
	"cluster/keyring":       {"model", "internal/durablefile", "cluster/trust"},
	"cluster/link":          {"runtime/jobmetrics", "model", "model/process", "runtime/oci", "gpu", "runtime/listing", "internal/stream", "internal/connlimit", "cluster/trust"},
	"cluster/nodeapi":       {"cluster/uploadcopy", "model", "model/process", "runtime/oci", "gpu", "state", "cluster/link"},
	"cluster/notify":        {"model", "state", "cluster/notify/send"},
	"cluster/notify/send":   {"model", "runtime"},
	"cluster/raftstore":     {"internal/durablefile"},
	"cluster/trust":         {"model", "internal/durablefile"},
	"state/backup":          {"internal/gate", "internal/durablefile", "model", "state"},
	"internal/connlimit":    {},
	"api/sshgateway":        {"model", "model/process", "internal/connlimit"},
	"metrics":               {"model", "gpu", "state", "state/billing", "state/fit", "internal/connlimit"},
	"api/access":            {"model", "state", "internal/connlimit", "api", "api/server"}, // api and api/server only in tests
	"api":                   {"cluster/gpuhistory", "cluster/notify/send", "api/access", "api/openapi", "model", "state", "internal/stream"},
	"api/openapi":           {"model"},
	"api/images":            {"api", "model", "runtime/oci", "state", "internal/stream"},
	"api/pathverify":        {"model"},
	"api/health":            {"api", "api/access", "gpu", "model", "state"},
	"api/native":            {"api/health", "api/pathverify", "cluster/uploadcopy", "runtime/jobmetrics", "cluster/gpuhistory", "model/timeline", "cluster/notify/send", "scheduler/queue", "api", "api/access", "api/images", "model", "model/process", "runtime/oci", "gpu", "runtime/archive", "runtime/listing", "state", "state/backup", "internal/stream"},
	"api/server":            {"runtime/jobmetrics", "cluster/gpuhistory", "scheduler", "model/timeline", "api", "api/access", "api/images", "api/native", "api/openapi", "model", "model/process", "runtime/oci", "gpu", "runtime/archive", "runtime/listing", "state", "state/backup", "internal/stream", "internal/connlimit"},
	"api/acme":              {"internal/connlimit"},
	"api/oidc":              {"model", "api/access"},
	"api/apitest":           {"model", "model/process", "gpu", "state"},
	"api/dialects":          {"model", "model/process", "runtime/oci", "gpu", "state", "api", "api/access", "api/server", "api/dialects/boltz", "api/dialects/crud", "api/dialects/exalsius", "api/dialects/policy"},
	"api/dialects/boltz":    {"model", "state", "api", "api/native"},
	"api/dialects/crud":     {"model", "state", "api", "api/native"},
	"api/dialects/exalsius": {"model", "gpu", "state", "api", "api/native"},
	"api/dialects/policy":   {"model", "state", "api", "api/native"},
	"api/client":            {"runtime/jobmetrics", "model/timeline", "model", "model/process", "runtime/oci", "gpu", "runtime/listing", "internal/stream"},
	"runtime/advisory":      {},
	"web":                   {},
	"runtime/archive":       {},
	"runtime/jobmetrics":    {},
	"runtime/listing":       {},
	"internal/doctor":       {"agent/guard", "model", "runtime/advisory"},
	"cmd/berth":             {"runtime/archive", "runtime/listing", "model", "model/process", "runtime/oci", "gpu", "agent/guard", "api/client", "internal/doctor", "runtime", "internal/stream", "state", "state/backup", "cmd/berth/commands", "cmd/berth/cli", "cmd/berth/folder", "cmd/berth/input", "cmd/berth/output", "cmd/berth/quantity", "cmd/berth/tenancy", "cmd/berth/workload"},
	"cmd/berth/admin":       {"model/label", "model/timeline", "internal/durablefile", "model", "runtime/oci", "gpu", "agent/guard", "api/client", "internal/doctor", "runtime", "state/backup", "cmd/berth/cli", "cmd/berth/output", "cmd/berth/quantity"},
	"cmd/berth/commands":    {"model", "api/client", "cmd/berth/admin", "cmd/berth/cli", "cmd/berth/tenancy", "cmd/berth/workload"},
	"cmd/berth/input":       {"model", "model/process", "cmd/berth/output"},
	"cmd/berth/folder":      {"cmd/berth/output", "runtime/archive"},
	"cmd/berth/cli":         {"model", "gpu", "api/client", "cmd/berth/input", "cmd/berth/output", "cmd/berth/quantity"},
	"cmd/berth/output":      {"internal/durablefile", "model"},
	"cmd/berth/quantity":    {"model/label", "model"},
	"cmd/berth/tenancy":     {"model/label", "internal/durablefile", "model", "gpu", "api/client", "cmd/berth/cli", "cmd/berth/output", "cmd/berth/quantity"},
	"cmd/berth/workload":    {"runtime/jobmetrics", "runtime/archive", "runtime/listing", "model", "model/process", "gpu", "api/client", "cmd/berth/cli", "cmd/berth/folder", "cmd/berth/input", "cmd/berth/output", "cmd/berth/quantity"},
	"cmd/berth-helper":      {"internal/durablefile", "runtime/crilog", "runtime/diagnose", "agent/guard", "internal/retry", "runtime/archive", "runtime/listing"},
	"cmd/berthd":            {everything},
	"test":                  {everything},

	"daemon": {"agent", "api", "api/dialects", "api/health", "api/server", "cluster", "cluster/eventlog", "cluster/gpuhistory", "cluster/leader", "cluster/notify",
		"cluster/notify/send", "cluster/trust", "cluster/uploadcopy", "gpu", "metrics", "model", "packaging", "scheduler", "state", "state/backup", "web"},
	"internal/demo": {"api", "api/access", "api/native", "api/server", "cluster/gpuhistory", "cluster/leader", "cluster/notify", "cluster/notify/send", "daemon", "internal/demo/simhost", "gpu", "model", "state",
		"api/client", "model/timeline"}, // the last two only in tests
	"internal/demo/simhost": {"cluster/gpuhistory", "gpu", "gpu/simulated", "model", "runtime", "runtime/jobmetrics", "runtime/listing", "runtime/oci", "model/process", "state"},
}

// adapters lists libraries that only one package and its subpackages may import, so that all
// other packages can be tested without the library. The daemon and the packages below test/ are
// exempt.
var adapters = map[string]string{ // import path prefix → package
	"github.com/containerd/containerd":    "runtime/containerd",
	"github.com/coreos/go-oidc":           "api/oidc",
	"github.com/NVIDIA/":                  "gpu/nvml",
	"github.com/hashicorp/raft":           "cluster",
	"github.com/libp2p/go-yamux":          "cluster/link",
	"github.com/nicholas-fedor/shoutrrr":  "cluster/notify/send",
	"github.com/prometheus/client_golang": "metrics",
	"github.com/vishvananda/netlink":      "runtime/network",
}

func row(dir string) (allowed []string, ok bool) {
	if strings.HasPrefix(dir, "test/") {
		dir = "test"
	}
	allowed, ok = importMap[dir]
	return allowed, ok
}

// checkImports checks every import between packages of this module against importMap.
func checkImports(t *tree) []string {
	var problems []string
	for _, folder := range t.folders {
		allowed, ok := row(folder.dir)
		if !ok {
			problems = append(problems, fmt.Sprintf("%s: no row in the import map: say in test/rules what it may import", folder.dir))
			continue
		}
		for _, f := range folder.files {
			for _, spec := range f.ast.Imports {
				target, ours := strings.CutPrefix(importPath(spec.Path.Value), module)
				if !ours || mayImport(folder.dir, allowed, target, f.isTest()) {
					continue
				}
				problems = append(problems, fmt.Sprintf("%s: %s may not import %s (import map in test/rules)", t.place(spec), folder.dir, target))
			}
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

// mayImport reports whether the package in dir may import target. Only tests may import fakes
// and test tools. A test may import the fakes of every package that the tested package may
// import.
func mayImport(dir string, allowed []string, target string, fromTest bool) bool {
	fromTest = fromTest || strings.HasPrefix(dir, "test/") || strings.HasSuffix(dir, "test")
	if target == dir {
		return fromTest // an external test package may import its own package; the compiler refuses other self-imports
	}
	if target == "internal/words" { // imports no other package
		return true
	}
	if strings.HasPrefix(target, "test/") {
		return fromTest
	}
	if strings.HasSuffix(target, "test") {
		fakeOf := path.Dir(target)
		return fromTest && (fakeOf == dir || slices.Contains(allowed, fakeOf) || slices.Contains(allowed, everything))
	}
	return slices.Contains(allowed, target) || slices.Contains(allowed, everything)
}

// checkImportMap checks that the import map has no cycle between rooms. A room is a top-level folder with its
// subfolders.
func checkImportMap(rows map[string][]string) []string {
	imports := map[string]map[string]string{} // room → imported room → an import that the map allows
	for dir, allowed := range rows {
		for _, target := range allowed {
			from, to := room(dir), room(target)
			if from == to || target == everything {
				continue
			}
			if imports[from] == nil {
				imports[from] = map[string]string{}
			}
			imports[from][to] = dir + " may import " + target
		}
	}
	// Rooms that import no remaining room are removed until only cycles remain.
	for isRemoved := true; isRemoved; {
		isRemoved = false
		for from, targets := range imports {
			maps.DeleteFunc(targets, func(to, _ string) bool { return imports[to] == nil })
			if len(targets) == 0 {
				delete(imports, from)
				isRemoved = true
			}
		}
	}
	var problems []string
	for _, targets := range imports {
		for _, allowed := range targets {
			problems = append(problems, "import map: "+allowed+", which is part of a cycle between rooms")
		}
	}
	return problems
}

func room(dir string) string {
	if strings.HasPrefix(dir, "internal/") || dir == "model/process" {
		return dir
	}
	top, _, _ := strings.Cut(dir, "/")
	return top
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
					if strings.HasPrefix(importPath(spec.Path.Value), prefix) && folder.dir != adapter && !strings.HasPrefix(folder.dir, adapter+"/") {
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
