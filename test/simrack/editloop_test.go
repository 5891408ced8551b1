package simrack

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"berth/runtime"
	"berth/test/support/tier"
)

// checkout is a user's local directory.
type checkout struct {
	*User
	dir string
}

func newCheckout(u *User, script string) checkout {
	c := checkout{u, filepath.Join(u.rack.t.TempDir(), "train")}
	u.rack.Must(os.Mkdir(c.dir, 0o700))
	c.shell(script)
	return c
}

func (c checkout) shell(script string) {
	c.rack.t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = c.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		c.rack.t.Fatalf("%s: %v: %s", script, err, out)
	}
}

// want matches the output or the error of a command, in which DIR stands for the directory.
func (c checkout) want(line, pattern string) {
	c.rack.t.Helper()
	out, err := c.TryBerth(c.rack.t.Context(), strings.Fields(strings.ReplaceAll(line, "DIR", c.dir))...)
	if err != nil {
		out = err.Error()
	}
	if !regexp.MustCompile("(?s)"+pattern).MatchString(out) || (err != nil) != strings.HasPrefix(pattern, "exit code") {
		c.rack.t.Errorf("berth %s: want %q, got %s", line, pattern, out)
	}
}

const runCheckout = " -d --image " + Image + " --upload DIR -- sleep 1"

func TestJobsUploadOnlyChanges(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		anna, data := newCheckout(r.Hosts[0].AddMember("anna"), "echo first >main.py; touch old"), make([]byte, 2<<20)
		_, err := rand.NewChaCha8([32]byte{}).Read(data)
		r.Must(errors.Join(err, os.WriteFile(anna.dir+"/data", data, 0o600)))
		anna.want("run a"+runCheckout, "MiB sent")
		anna.shell("touch -r main.py old; echo again >main.py; touch -r old main.py; mv old new")
		r.env.Vars = []string{"HOME=" + t.TempDir()}
		anna.want("run b"+runCheckout, "KiB sent")
		anna.shell("touch -t 202001010000 *")
		anna.want("run c"+runCheckout, "KiB sent")
		upload := func(job string) string {
			anna.Berth("wait", job)
			inst, err := anna.Client().Instances.Get(t.Context(), job)
			r.Must(err)
			return r.Hosts[0].process.current.Load().Server.View().Instance(inst.ID).Code.ID
		}
		if upload("a") == upload("b") || upload("b") != upload("c") {
			t.Error("the upload ID must depend on the content, and nothing else")
		}
		anna.want("cp b: DIR/../copy", "3 files")
		anna.shell("diff -r -x .berth-results . ../copy")
		checkout{r.Hosts[0].AddMember("ben"), anna.dir}.want("run a"+runCheckout, "MiB sent")
	})
}

func TestSyncKeepsTheInstanceAndItsEdits(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		anna := newCheckout(r.Hosts[0].AddMember("anna"), "echo '{image: \""+Image+"\", upload: .}' >berth.yaml; touch a b c; echo .env >.gitignore")
		const up = "up -f DIR/berth.yaml"
		anna.want(up+" --trust", "Uploaded 5 files")
		anna.want("sync train", "^No local changes")
		anna.shell("echo local >a; echo local >b; rm c; echo remote >../b")
		anna.want("cp DIR/../b train:", "")
		anna.want(up+" --dry-run", "^train already exists")
		anna.want(up, "Synced 1 file to train: a\nDeleted 1 file from train: c\nwarning: .* train: b\n.*sync train --force")
		anna.want("sync train", "exit code 5: .* train: b\n")
		anna.want("cp train:b -", "remote")
		anna.AwaitRunning("train", 1)

		anna.Berth("stop", "train", "--wait")
		r.env.Dir = anna.dir
		anna.want("sync --force", "^Synced 1 file to train: b$")
		anna.shell("echo newer >a")
		anna.want(up+" --recreate", "Synced 1 file to train: a\n")

		// A pulled berth.yaml can't add files that the user hasn't approved.
		anna.shell("echo hunter2 >.env; ln -s .env data; sed -i 's/}/, follow-links: .}/' berth.yaml")
		anna.want(up, "symlink data points to .*Synced 2 files")
		anna.want("cp train:data -", "exit code .*no such file")

		r.env.Vars = []string{"HOME=" + t.TempDir()}
		anna.shell("rm a")
		anna.want("sync train", "exit code 2: .*berth sync train DIRECTORY")
		anna.want("sync train DIR/..", "exit code 2: .*directory named train")
		anna.want("sync train DIR", "Deleted 1 file from train: a$")

		anna.shell("echo b >.berthignore; echo uv.lock >>.gitignore; touch uv.lock; mkdir d")
		anna.want("sync train", "skipping uv.lock, which git ignores.*Synced 2 files to train: .berthignore, .gitignore$")
		anna.shell("rm b")
		anna.want("sync train", "^No local changes")
		anna.want("cp train:b -", "local")

		anna.shell("cp -a . ../clone; touch ../clone/new")
		anna.want("sync train DIR/../clone", "exit code 2: .*clone --any-name")
		anna.want("sync train DIR/../clone --any-name", "Synced 1 file to train: new$")
		anna.want("cp DIR/../b train:d/w", "")
		anna.shell("cd ../clone; rmdir d; touch d")
		anna.want("sync train --force", "exit code 5: .*can't sync d: blocked.*berth shell train")

		anna.shell("touch d/t.py; sed -i 's/}/, tasks: {show: cat $SKYPILOT_NODE_RANK | cat}}/' berth.yaml")
		r.env.Dir = anna.dir + "/d"
		anna.want("run -d show -- --in=t.py", "exit code 2: .*Use d/t.py instead")
		anna.want("run -d show --trust -- d/t.py", "SKYPILOT_NODE_RANK.*BERTH_RANK")
		anna.want("get show", "pipefail")
		anna.want("run -d typed --trust --results out -- cat t.py", "starts in subdirectory d")
		anna.want("get typed", `Command: +cd d && cat t.py`)
		anna.want("get typed -o json", `"results_dir": "d/out"`)
	})
}

func TestResultsKeepLinksAndAreNotUploaded(t *testing.T) {
	tier.Gate(t)
	programs := map[string]Program{"collect": pipeline["collect"], "fit": func(_ context.Context, spec runtime.Spec) int {
		dir := HostPath(spec, runtime.ResultsPath)
		if errors.Join(os.WriteFile(dir+"/9.pt", []byte("weights"), 0o600), os.WriteFile(dir+"/config", nil, 0o600),
			os.Symlink(runtime.ResultsPath+"/9.pt", dir+"/best.pt")) != nil {
			return 1
		}
		return 0
	}}
	Run(t, Config{Servers: 1, Workers: 1, Programs: programs}, func(t *testing.T, r *Rack) {
		anna := newCheckout(r.Hosts[0].AddMember("anna"), "touch config")
		submit(anna.User, "fit", "--on", r.Hosts[1].Name, "--", "fit")
		submit(anna.User, "grid", "--array", "0-1", "--", "fit")
		time.Sleep(time.Minute)
		anna.want("job results fit DIR/live", "")
		loseForGood(r, r.Hosts[1])
		submit(anna.User, "next", "--after", "fit", "--", "collect")
		wantInputs(anna.User, "next", "fit/best.pt=weights")
		wantDownload(t, anna.User, "fit", "results/.berth-results-")
		anna.want("job results fit DIR", "")
		anna.want("job results grid DIR/grid", "")
		anna.want("cp fit:"+runtime.ResultsPath+"/best.pt DIR/one.pt", "")
		_, tar, _ := strings.Cut(anna.Berth("job", "results", "fit", "-"), "\n") // the size comes first, on stderr
		r.Must(os.WriteFile(anna.dir+"/../tar", []byte(tar), 0o600))
		anna.shell("tar xf ../tar; cat best.pt one.pt live/best.pt grid/1/best.pt results/best.pt; mv live moved")
		anna.want("run a"+runCheckout, "Skipping downloaded results .*: 9.pt, best.pt, grid, moved, one.pt, results\nUploaded 1 file ")
		anna.shell("echo edited >9.pt; touch moved/plot.py; printf '!one.pt\n!grid/\n' >.berthignore")
		anna.want("run b"+runCheckout, ": best.pt, moved/9.pt, moved/best.pt, moved/config, results\nUploaded 10 files ")

		anna.shell("echo notes >>grid/jobs.csv")
		anna.want("job results fit DIR", `^Downloading .*?\nReplaced "9.pt"; your version is now "9.pt.~1~"\n`)
		anna.want("job results grid DIR/grid", `Replaced "jobs.csv"`)
		anna.shell("grep -qx weights 9.pt && grep -qx edited 9.pt.~1~ && grep -qx notes grid/jobs.csv.~1~ && ! grep notes grid/jobs.csv")
		anna.want("run c"+runCheckout, `Skipping downloaded results .*: 9.pt.~1~, best.pt, `)
	})
}
