package training

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// torchPackages come from conda-forge, which has this PyTorch only for Python 3.13. PyPI's build needs 3 GiB of CUDA
// libraries. The image has Debian's Open MPI 4 and PyTorch 1.13.
var torchPackages = []string{"python=3.13", "openmpi=5", "mpi4py", "pytorch-cpu=2.14", "accelerate=1.13", "lightning=2.6"}

// rayPackage comes from PyPI, because conda-forge lacks this version. It has no wheel for Python 3.15.
const rayPackage = "ray[default]==2.61.0"

// testMPI checks that mpirun in member 0 starts a process for each GPU of both members, also with fewer cores than GPUs,
// and that member 1 ends with it. Each rank must be able to use all cores of its member.
func testMPI(l *lab, name string, flags ...string) {
	for job, cores := range map[string][]string{name: nil, name + "-one-core": {"--cpus", "1"}} {
		l.submit(job, examples, l.guideCode("ranks.py"), append(cores, flags...)...)
		l.wantText(l.waitForSuccess(job+"-0"), fmt.Sprintf("the ranks run on %[1]s-0 %[1]s-0 %[1]s-1 %[1]s-1", job))
		if out := l.waitForSuccess(job + "-1"); strings.Contains(out, "the ranks run on") {
			l.Errorf("member 1 has run the command too:\n%s", out)
		}
	}
	l.submit(name+"-nproc", examples, "berth run -d nproc --gang 2 --gpus 1 --cpus 2 --launcher --upload . -- mpirun nproc", flags...)
	if out := l.waitForSuccess(name + "-nproc-0"); len(regexp.MustCompile(`(?m)^\x00?2$`).FindAllString(out, -1)) != 2 { // between warnings of PMIx
		l.Errorf("want 2 cores for each of both ranks:\n%s", out)
	}
}

// testRay gives the members the least cores and memory that a job gets by default.
func testRay(l *lab) {
	dir := l.newUpload("testdata/ray")
	l.must(os.WriteFile(filepath.Join(dir, "ray.sh"), []byte(l.guideCode("ray start --head")), 0o644))
	l.submit("ray", dir, l.tableCommand("--launcher -- sh ray.sh"), append(l.rayFlags, "--cpus", "1", "--memory", "2GiB")...)
	l.wantText(l.waitForSuccess("ray-0"), "the tasks run on ray-0 ray-1")
}

func testPlainPyTorch(l *lab) {
	l.submit("plain", examples, l.tableCommand("-- python train.py"), append(l.torchFlags, "--gpus", "1")...)
	l.wantRanks("plain", 1)
}

func testLightning(l *lab) {
	l.submit("lightning", "testdata/lightning", l.tableCommand("-- torchrun"), l.torchFlags...)
	l.wantRanks("lightning", 2)
}

func testAccelerate(l *lab) {
	dir := l.newUpload(examples, "testdata/accelerate")
	l.submit("accelerate", dir, l.tableCommand("-- accelerate"), append(l.torchFlags, "--env", "PYTHONPATH=.")...)
	l.wantRanks("accelerate", 2)
	l.submit("tune", dir, l.guideCode("--config_file"), l.torchFlags...)
	l.wantRanks("tune", 2)
}

// wantRanks checks that both ranks of a gang succeed, and that their processes have formed one group.
func (l *lab) wantRanks(gang string, perRank int) {
	l.Helper()
	for rank := range 2 * perRank {
		job := fmt.Sprintf("%s-%d", gang, rank/perRank)
		l.wantText(l.waitForSuccess(job), fmt.Sprintf("rank %d of %d on %s", rank, 2*perRank, job))
	}
}
