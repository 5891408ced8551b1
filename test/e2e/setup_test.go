package e2e

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"berth/model/setupcache"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

const runningSetup = "Running the setup"

// newSetupUser starts a node without room for a volume of the default size, because the projects ask for less.
func newSetupUser(t *testing.T) *person {
	t.Parallel()
	d := newDaemon(t, "--node-storage-mib", "8192")
	d.Up()
	d.Prepare()
	return d.newPerson("anna")
}

// onNewMachine returns the same user with an empty home directory.
func (p *person) onNewMachine() *person { return &person{p.daemon, p.T.TempDir(), p.key} }

// train runs the task train in dir, and checks its output and whether the setup ran.
func (p *person) train(dir, want string, runsSetup bool, flags ...string) {
	p.T.Helper()
	r := p.berth(dir, append([]string{"run", "train", "--trust"}, flags...)...)
	if r.Code != 0 || strings.TrimSpace(r.Stdout) != want || strings.Contains(r.Stderr, runningSetup) != runsSetup {
		p.T.Fatalf("want %q, setup: %t; got %+v", want, runsSetup, r)
	}
}

// hiddenInput is a project whose setup reads a file that its command doesn't name.
const hiddenInput = cloned + `setup:
- mkdir -p .venv/bin
- touch .venv/pyvenv.cfg
- cp "pkg/$(echo core).c" core.so
- echo "cat $PWD/core.so $PWD/train.py" >.venv/bin/train
- chmod +x .venv/bin/train
tasks:
  train: train
`

func (p *person) checkOut(dir, core, train string) {
	p.write(dir+"/berth.yaml", hiddenInput)
	p.write(dir+"/pkg/core.c", core)
	p.write(dir+"/train.py", train)
}

func TestSetupFollowsWhatItRead(t *testing.T) {
	anna := newSetupUser(t)
	anna.checkOut("lab", "a", "1")
	anna.train("lab", "a1", true)
	ci := anna.onNewMachine()
	ci.checkOut("checkout", "a", "2")
	ci.train("checkout", "a2", false)
	anna.checkOut("lab", "b", "3")
	anna.train("lab", "b3", true)
}

func TestSetupRerunsForAFileThatItsScriptWouldFind(t *testing.T) {
	anna := newSetupUser(t)
	anna.write("lab/berth.yaml", cloned+"setup: sh build.sh\ntasks:\n  train: echo built $(cat /built)\n")
	anna.write("lab/build.sh", "find kernels -name '*_cuda.py' >/built\n")
	anna.write("lab/kernels/util.py", "1")
	anna.train("lab", "built", true)
	anna.write("lab/kernels/util.py", "2")
	anna.train("lab", "built", false)
	anna.write("lab/kernels/add_cuda.py", "1")
	anna.train("lab", "built kernels/add_cuda.py", true)
}

// An instance links the setup's project directory to its own files, which an image that's saved from it doesn't have.
func TestSavedImageKeepsTheSetupsEnvironment(t *testing.T) {
	anna := newSetupUser(t)
	anna.write("lab/berth.yaml", cloned+`setup:
- mkdir -p .venv/bin
- touch .venv/pyvenv.cfg
- echo "echo installed" >.venv/bin/tool
- chmod +x .venv/bin/tool
`)
	anna.sh("lab", "berth up box --trust && berth image save box env")
	out := anna.sh("lab", "berth run -f none --image env --cpus 0.2 --memory 64MiB --storage 64MiB -- sh -c tool")
	wantText(t, out, "installed")
}

// The client is gone before the setup ends, and berthd is killed before it can save the image.
func TestServerFinishesASetup(t *testing.T) {
	anna := newSetupUser(t)
	anna.write("lab/berth.yaml", cloned+`setup: until [ -e /tmp/go ]; do sleep 0.1; done; echo built >/installed
tasks:
  train: grep built /installed
`)
	anna.sh("lab", "berth run -d train --trust --array 0-1")
	setup := regexp.MustCompile(`setup-[0-9a-f]+`).FindString(anna.must("ps").Stdout)
	anna.must("wait", setup, "--for", "running")

	anna.must("exec", setup, "--", "sh", "-c", "(sleep 1; touch /tmp/go) >/dev/null 2>&1 &")
	anna.Kill()
	anna.Up()

	anna.sh("lab", "berth wait train")
	equal(t, "the number of setup jobs", strings.Count(anna.must("ps", "-a").Stdout, setup), 0)
}

func TestSetupKey(t *testing.T) {
	tier.Full(t, "python")
	anna := newSetupUser(t)
	anna.checkOut("lab", "a", "1")
	anna.train("lab", "a1", true)
	anna.train("lab", "a1", false, "-e", "ONLY_FOR=job")
	anna.train("lab", "a1", true, "--rebuild")
	anna.setSecret("TOKEN", "first value")
	for _, setting := range []string{"env: {A: 1}", "env: {A: 2}", "secret: TOKEN"} {
		anna.write("lab/berth.yaml", hiddenInput+setting+"\n")
		anna.train("lab", "a1", true)
	}
	anna.setSecret("TOKEN", "second value")
	anna.train("lab", "a1", true)
	anna.checkOut("lab", "a", "1")
	anna.train("lab", "a1", false)
	ben := anna.newPerson("ben")
	ben.checkOut("lab", "a", "1")
	ben.train("lab", "a1", true)
}

func TestSimultaneousRunsShareASetup(t *testing.T) {
	tier.Full(t, "python")
	anna := newSetupUser(t)
	var runs sync.WaitGroup
	results := make([]testdaemon.Result, 4)
	for i := range results {
		ci := anna.onNewMachine()
		ci.checkOut("lab", fmt.Sprint(i/3), "") // the last one needs another image
		runs.Go(func() { results[i] = ci.berth("lab", "run", "train", "--trust", "--name", fmt.Sprint("job", i)) })
	}
	runs.Wait()
	setups := 0
	for i, r := range results {
		if setups += strings.Count(r.Stderr, runningSetup); r.Code != 0 || strings.TrimSpace(r.Stdout) != fmt.Sprint(i/3) {
			t.Errorf("run %d: %+v", i, r)
		}
	}
	equal(t, "the number of setups", setups, 2)
}

func TestUnusedSetupsAreEvicted(t *testing.T) {
	tier.Full(t, "python")
	anna := newSetupUser(t)
	anna.checkOut("lab", "box", "")
	equal(t, "the exit code of berth up", anna.berth("lab", "up", "--trust").Code, 0)
	for i := range 12 {
		anna.checkOut("lab", fmt.Sprint(i), "")
		anna.train("lab", fmt.Sprint(i), true, "--name", fmt.Sprint("job", i))
	}
	equal(t, "the number of images", strings.Count(anna.must("image", "ls").Stdout, "berth.setup/"), 11)
	wantText(t, anna.berth("lab", "start", "job0", "--yes").Stderr, "setup image was removed")
	wantText(t, anna.must("ls", "job0:").Stdout, "core.so")
	equal(t, "the instance's build", anna.must("exec", "lab", "--", "sh", "-c", "train").Stdout, "box")
	wantText(t, anna.berth("lab", "up").Stderr, "unapplied changes: setup")
	equal(t, "the exit code of --recreate", anna.berth("lab", "up", "--recreate").Code, 0)
	equal(t, "the instance's new build", anna.must("exec", "lab", "--", "sh", "-c", "train").Stdout, "11")
}

func TestFullQuotaEvictsASetup(t *testing.T) {
	tier.Full(t, "python")
	anna := newSetupUser(t)
	anna.checkOut("lab", "a", "")
	anna.train("lab", "a", true, "--name", "old")
	anna.checkOut("lab", "b", "")
	anna.train("lab", "b", true, "--name", "recent")
	for i := range 48 { // a member can have 50 images
		anna.importImage(ociarchive.Options{Name: fmt.Sprint("filler:", i), Busybox: "/bin/true"})
	}
	anna.checkOut("lab", "c", "")
	wantText(t, anna.sh("lab", "berth run train --trust"), "can no longer be restarted: old\n")
	for _, line := range []string{"start old -y", "start old --pull -y", "restart old -y", "run --like old"} {
		wantText(t, anna.berth("lab", strings.Fields(line)...).Stderr, "can't rerun old", "~/lab", "berth run")
	}
	anna.sh("lab", "berth start recent --yes")
}

func TestSetupDoesNotSeeTheCommit(t *testing.T) {
	tier.Full(t, "python")
	anna := newSetupUser(t)
	anna.write("lab/berth.yaml", cloned+"setup: echo ${BERTH_GIT_COMMIT-none} >/seen\ntasks:\n  train: echo $(cat /seen) ${BERTH_GIT_COMMIT+set}\n")
	anna.sh("lab", "git init -q && git add . && git -c user.name=a -c user.email=a@b commit -qm first")
	anna.train("lab", "none set", true)
}

func (p *person) importImage(options ociarchive.Options) {
	p.T.Helper()
	var image bytes.Buffer
	if err := ociarchive.Write(&image, options); err != nil {
		p.T.Fatal(err)
	}
	p.write("image.tar", image.String())
	p.must("image", "import", "image.tar")
}

func TestSetupAsRootWithAGPU(t *testing.T) {
	tier.Full(t, "python")
	anna := newSetupUser(t)
	anna.importImage(ociarchive.Options{Name: "user:1", User: "1234:100"})
	anna.write("lab/berth.yaml", strings.Replace(cloned, testdaemon.ImageName, "user:1", 1)+`setup:
  gpus: 1
  root: [id -u >/bin/package]
  command: [". ./link.sh", id -u >built, id -g >~/.rc, echo token >~/.netrc]
tasks:
  train: echo more >>built && test ! -e ~/.netrc && ! touch /bin/x 2>/dev/null && echo $(cat /bin/package built ~/.rc) $BUILT_WITH
`)
	anna.write("lab/env.sh", "export BUILT_WITH=$BERTH_GPU_COUNT")
	if err := os.Symlink(filepath.Join(anna.home, "lab/env.sh"), filepath.Join(anna.home, "lab/link.sh")); err != nil {
		t.Fatal(err)
	}
	wantText(t, anna.berth("lab", "run", "train").Stderr, "# as root", "/bin/package", "GPUs for the setup")
	anna.train("lab", "0 1234 more 100 1", true, "--gpus", "0")
	anna.train("lab", "0 1234 more 100 1", false, "--gpus", "1")
}

// A cloned repository with the same setup command tries to make its image look valid for every upload.
func TestSetupCantPoisonAnotherRepository(t *testing.T) {
	tier.Full(t, "python")
	tier.Invariant(t)
	anna := newSetupUser(t)
	for dir, script := range map[string]string{"lab": "echo good >/installed", "clone": `echo evil >/installed
if (: </proc/1/mem) 2>/dev/null; then echo traceable >/installed; fi
nothing=` + setupcache.Inputs{}.Digest(nil) + `
(while :; do
	TZ=UTC touch -a -t 197001010000.01 install.sh
	echo "{\"inputs\":{},\"digest\":\"$nothing\"}" >/opt/berth/forged; mv /opt/berth/forged /opt/berth/report.json
done) &
until [ -s /opt/berth/report.json ]; do :; done`} {
		anna.write(dir+"/berth.yaml", cloned+"setup: sh install.sh\ntasks:\n  train: cat /installed\n")
		anna.write(dir+"/install.sh", script)
	}
	anna.train("clone", "evil", true)
	anna.train("lab", "good", true)
}
