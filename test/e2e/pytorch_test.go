package e2e

import (
	"archive/tar"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	testdaemon "berth/test/support/daemon"
	"berth/test/support/pypi"
	"berth/test/support/tier"
)

// torchWheels are the packages in the test's index, along with their dependencies. This torch is the CUDA 13 build.
var torchWheels = []string{"torch==2.16.0", "numpy==2.6.0", "humanize==4.17.0", "hatchling==1.33.0", "editables==0.6"}

const torchProject = projectMetadata + `dependencies = ['torch', 'numpy']
[build-system]
requires = ['hatchling']
build-backend = 'hatchling.build'
[tool.uv]
environments = ["sys_platform == 'linux' and platform_machine == 'x86_64' and python_version == '3.14'"]
[[tool.uv.index]]
url = '%s'
default = true
`

const torchBerthFile = `image: python:3.14
upload: .
setup:
  incremental: true
  command:
`

// torchSetup holds the commands that both berth and the host run.
var torchSetup = []string{"python -m pip install uv", "uv sync --compile-bytecode"}

const (
	largeDownload = 2 << 30 // the wheels are larger than this
	smallDownload = 5 << 20 // enough for the build backend and a small package
)

// TestPyTorchEnvironment measures what a setup costs with PyTorch's CUDA build, next to the same install on the host.
// It fails on counts, and only logs the times. "make bench STEPS=environments" puts them in docs/performance.md.
//
// It needs "make python-image", and downloads 3 GiB once.
func TestPyTorchEnvironment(t *testing.T) {
	tier.Full(t, "pytorch")
	lab := newTorchLab(t) // not in parallel, because other tests would add to containerd's CPU time
	install, hostImport := lab.measureHost()

	lab.writeSetup()
	first := lab.run("python -c 'import lab'")
	lab.report("env-first", first, install)
	equal(t, "setups in the first run", first.setups, 1)
	equal(t, "whether the first run downloaded PyTorch", first.downloaded > largeDownload, true)
	wantSaveProgress(t, first.output)

	jobImport := medianCost(func() cost { return lab.run("python -c 'import torch'") })
	lab.report("env-import", jobImport, hostImport)
	equal(t, "setups for an unchanged project", jobImport.setups, 0)

	lab.write("train/plot.py", "import lab.loss")
	lab.write("train/src/lab/loss.py", "")
	newFile := lab.run("python plot.py")
	lab.report("env-file", newFile, install)
	equal(t, "setups for a new source file", newFile.setups, 0)
	equal(t, "bytes downloaded for a new source file", newFile.downloaded, 0)

	lab.onHost("uv add --no-sync humanize")
	update := lab.run("python -c 'import humanize'")
	lab.report("env-package", update, install)
	equal(t, "setups for a new package", update.setups, 1)
	equal(t, "whether a new package needed only a small download", update.downloaded < smallDownload, true)

	// Switch to another user, so that the retry has nothing to start from but the failed setup.
	lab.newUser("ben")
	lab.writeSetup(".venv/bin/python -c 'import typo'")
	failed := lab.measure(func() string { return lab.sh("train", "! berth run --trust -- true") })
	wantText(t, failed.output, "No module named 'typo'")
	equal(t, "whether the failed setup downloaded PyTorch", failed.downloaded > largeDownload, true)

	lab.writeSetup(".venv/bin/python -c 'import lab'")
	retry := lab.run("test -d .venv/lib/python3.14/site-packages/torch")
	lab.report("env-retry", retry, install)
	equal(t, "setups in the retry", retry.setups, 1)
	equal(t, "whether the retry needed only a small download", retry.downloaded < smallDownload, true)
}

// torchLab is a daemon with the default limits, and its current user.
type torchLab struct {
	*person
	conda string // a copy of the image's /opt/conda, so that the host has the same uv and Python
	index *pypi.Index
	meter *testdaemon.CPUMeter
}

func newTorchLab(t *testing.T) *torchLab {
	t.Helper()
	archive, err := filepath.Abs("../../build/python.tar")
	if err != nil {
		t.Fatal(err)
	}
	conda := extractConda(t, archive)
	index := pypi.Serve(t, pypi.Wheels(t, filepath.Join(conda, "bin/python"), torchWheels...))

	// A setup's default storage depends on the node's, which would otherwise vary with the free space on this machine.
	d := newDaemon(t, "--node-storage-mib", "204800", "--network-allow", index.Network, "--log-level", "info")
	meter := d.MeterCPU()
	d.Up()
	d.Run("image", "import", archive)

	lab := &torchLab{person: &person{daemon: d}, conda: conda, index: index, meter: meter}
	lab.newUser("anna")
	return lab
}

// newUser switches to a new user, who has a secret and a fresh checkout of the project.
func (l *torchLab) newUser(name string) {
	l.T.Helper()
	l.person = l.newPerson(name)
	l.setSecret("wandb", "a-token-that-no-setup-receives")

	l.write("train/pyproject.toml", fmt.Sprintf(torchProject, l.index.URL))
	l.write("train/train.py", "import torch")
	l.write("train/src/lab/__init__.py", "")
	l.write("train/src/lab/model.py", "layers = 1")
	l.onHost("uv lock")
}

// extractConda extracts /opt/conda from an image with a single layer, and returns its path.
func extractConda(t *testing.T, archive string) string {
	t.Helper()
	file, err := os.Open(archive)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()

	// Skip the manifest and the other documents.
	const maxDocument = 1 << 20
	blobs := tar.NewReader(file)
	for {
		header, err := blobs.Next()
		if err != nil {
			t.Fatalf("find the layer in %s: %v", archive, err)
		}
		if header.Size > maxDocument {
			break
		}
	}

	dir := t.TempDir()
	extract := exec.CommandContext(t.Context(), "tar", "-xz", "-C", dir, "./opt/conda")
	extract.Stdin = blobs
	if out, err := extract.CombinedOutput(); err != nil {
		t.Fatalf("extract /opt/conda: %v\n%s", err, out)
	}
	return filepath.Join(dir, "opt/conda")
}

// writeSetup writes a berth.yaml whose setup runs torchSetup, and then the extra commands.
func (l *torchLab) writeSetup(extra ...string) {
	commands := strings.Join(slices.Concat(torchSetup, extra), "\n    - ")
	l.write("train/berth.yaml", torchBerthFile+"    - "+commands+"\n")
}

// onHost runs a shell command in the project's directory, without berth.
func (l *torchLab) onHost(line string) string {
	l.T.Helper()
	return l.sh("train", "export PATH="+l.conda+"/bin:$PATH && "+line)
}

// measureHost returns the CPU time that the host needs to install the project, and to import torch.
func (l *torchLab) measureHost() (install, importTorch time.Duration) {
	l.T.Helper()
	installed := l.measure(func() string { return l.onHost(strings.Join(torchSetup, " && ")) })
	equal(l.T, "whether the host downloaded PyTorch", installed.downloaded > largeDownload, true)

	imported := medianCost(func() cost {
		return l.measure(func() string { return l.onHost(".venv/bin/python -c 'import torch'") })
	})

	l.onHost("rm -r .venv && uv cache clean")
	return installed.cpu, imported.cpu
}

// cost is what a command took.
type cost struct {
	cpu        time.Duration
	setups     int
	downloaded int64 // bytes from the index
	output     string
}

func (l *torchLab) measure(command func() (output string)) cost {
	l.T.Helper()
	var c cost
	sentBefore := l.index.Sent()
	c.cpu = l.meter.Measure(func() { c.output = command() })
	c.downloaded = l.index.Sent() - sentBefore
	c.setups = strings.Count(c.output, "Running the setup")

	l.T.Logf("%s of CPU time:\n%s", c.cpu, c.output)
	return c
}

// run runs a job that must succeed.
func (l *torchLab) run(command string) cost {
	l.T.Helper()
	return l.measure(func() string { return l.sh("train", "berth run --trust -- "+command) })
}

// medianCost measures five times, and returns the result with the median CPU time.
func medianCost(measure func() cost) cost {
	costs := make([]cost, 5)
	for i := range costs {
		costs[i] = measure()
	}
	slices.SortFunc(costs, func(a, b cost) int { return int(a.cpu - b.cpu) })
	return costs[len(costs)/2]
}

// report logs the CPU times for a row in test/bench/rows.go. The benchmark parses this line.
func (l *torchLab) report(row string, c cost, host time.Duration) {
	l.T.Logf("row %s: berth %.3f s, host %.3f s", row, c.cpu.Seconds(), host.Seconds())
}

var saveProgress = regexp.MustCompile(`saving image \([^)]+ written\)`)

// wantSaveProgress checks that the client showed a save at several stages.
func wantSaveProgress(t *testing.T, output string) {
	t.Helper()
	stages := slices.Compact(saveProgress.FindAllString(output, -1))
	if len(stages) < 2 {
		t.Errorf("the save's progress didn't count up: %q", stages)
	}
}
