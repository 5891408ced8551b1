package simrack

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/runtime"
	"berth/test/support/tier"
)

// trainers has the program "train", which writes a model beside its code and metrics to $BERTH_RESULTS. With the
// argument "big", it also writes a checkpoint that's too large for a backup, and with "hidden", one that isn't collected.
// With "forever", it doesn't exit.
var trainers = map[string]Program{
	"collect": pipeline["collect"],
	"train": func(ctx context.Context, spec runtime.Spec) int {
		dir := HostPath(spec, "/workspace")
		if spec.Dir != "" {
			dir = HostPath(spec, spec.Dir)
		}
		err := errors.Join(
			writeResult(dir, "out/model.pt=weights"),
			writeResult(HostPath(spec, runtime.ResultsPath), `metrics.json={"loss":1}`),
		)

		switch spec.Args[1] {
		case "big":
			err = errors.Join(err, writeResult(dir, "huge.ckpt="))
			err = errors.Join(err, os.Truncate(filepath.Join(dir, "huge.ckpt"), 41<<30))
		case "hidden":
			err = errors.Join(err, writeResult(dir, ".saved/last.ckpt=w"))
		case "forever":
			<-ctx.Done()
		}
		if err != nil {
			return 1
		}
		return 0
	},
}

const runTrainer = " --image " + Image + " --upload DIR -- train "

// wantDownload downloads a job's results, and checks their files.
func (c checkout) wantDownload(job, files string) {
	c.rack.t.Helper()
	c.wantDownloadSaying(job, files, "^Downloading ")
}

// wantDownloadSaying is like wantDownload, and also matches the output or the error.
func (c checkout) wantDownloadSaying(job, files, pattern string) {
	c.rack.t.Helper()
	c.shell("rm -rf got")
	c.want("job results "+job+" DIR/got", pattern)
	c.wantFiles("got", files)
	c.shell("rm -rf got")
}

// seesModel reports whether the user's list of a job's result files has the model's directory.
func (c checkout) seesModel(job string) bool {
	c.rack.t.Helper()
	inst, err := c.Client().Instances.Get(c.rack.t.Context(), job)
	c.rack.Must(err)

	// Only the web UI asks for the list, so the client has no method for it.
	request, err := http.NewRequestWithContext(c.rack.t.Context(), http.MethodGet,
		"http://localhost/berth/v1/instances/"+inst.ID+"/metrics?curve=*", nil)
	c.rack.Must(err)
	request.Header.Set("Authorization", "Bearer "+c.options.Token)
	transport := &http.Transport{
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return c.options.DialSocket(ctx) },
		DisableKeepAlives: true,
	}
	response, err := transport.RoundTrip(request)
	c.rack.Must(err)
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		c.rack.t.Fatalf("metrics of %s: %s, %v", job, body, err)
	}
	return strings.Contains(string(body), `"name":"out"`)
}

const (
	withModel    = "metrics.json out/model.pt"
	withoutModel = "metrics.json"
)

func TestOutputsOutliveTheirNode(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Workers: 1, Programs: trainers}, func(t *testing.T, r *Rack) {
		worker := r.Hosts[1]
		anna := newCheckout(r.Hosts[0].AddMember("anna"), "touch train.py")
		anna.want("run job --on "+worker.Name+runTrainer+"big", "")
		anna.Await(`results backed up .*, but not huge.ckpt \(41 GiB\)`, "get", "job")
		anna.want("ls job:"+runtime.ResultsPath, "huge.ckpt")

		loseForGood(r, worker)
		const incomplete = `exit code.*the backup lacks huge.ckpt \(41 GiB\)`
		anna.wantDownloadSaying("job", withModel, incomplete)
		anna.want("cp job:"+runtime.ResultsPath+" DIR/copy", incomplete)
		anna.want("cp job:"+runtime.ResultsPath+"/huge.ckpt DIR", incomplete)
		wantDownload(t, anna.User, "job", "weights", "problems.txt", "the backup lacks huge.ckpt")
		anna.want("cp job:"+runtime.ResultsPath+"/out/model.pt -", "weights")
	})
}

func TestOutputsOfRunningJobs(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Programs: trainers}, func(t *testing.T, r *Rack) {
		anna := newCheckout(r.Hosts[0].AddMember("anna"), "touch train.py")
		anna.want("run -d plain"+runTrainer+"forever", "")
		anna.want("run -d named --results out"+runTrainer+"forever", "")
		anna.AwaitRunning("plain", 1)
		anna.AwaitRunning("named", 1)
		time.Sleep(time.Second)

		anna.wantDownload("plain", withModel)
		anna.wantDownload("named", "metrics.json model.pt")
		if !anna.seesModel("plain") {
			t.Error("the running job's files aren't listed")
		}
	})
}

// The node loses power while the job runs, so nothing happens at the job's end.
func TestOutputsOfALostRun(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Workers: 1, Programs: trainers}, func(t *testing.T, r *Rack) {
		worker := r.Hosts[1]
		anna := newCheckout(r.Hosts[0].AddMember("anna"), "touch train.py")
		anna.want("run -d job --restart never --on "+worker.Name+runTrainer+"forever", "")
		anna.AwaitRunning("job", 1)
		time.Sleep(time.Second)

		r.PowerOff(worker)
		worker.Start()
		anna.Await("results backed up", "get", "job")
		loseForGood(r, worker)
		anna.wantDownload("job", withModel)
	})
}

func TestStoragePolicyKeepsLeftOutFiles(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Programs: trainers}, func(t *testing.T, r *Rack) {
		anna := newCheckout(r.Hosts[0].AddMember("anna"), "touch train.py")
		anna.want("run -d sweep --sweep size=small,hidden --storage-policy delete"+runTrainer+"{size}", "")
		anna.Berth("wait", "sweep")
		time.Sleep(time.Minute)

		anna.want("ls sweep_1:.saved", "last.ckpt")
		anna.want("get sweep_1", "Not in results: +.saved/")
		run, err := anna.LatestRun(t.Context(), "sweep_1")
		r.Must(err)
		anna.want("volume get "+run.Volume, "Storage policy: +with-job")
		anna.want("job results sweep DIR/got", "exit code.*sweep_1: results are incomplete: missing .saved/")
		anna.want("job results sweep_1 -", "exit code.*missing .saved/")
		anna.wantFiles("got", "0/metrics.json 0/out/model.pt 1/metrics.json 1/out/model.pt jobs.csv")
		if out, _ := anna.TryBerth(t.Context(), "ls", "sweep_0:"); strings.Contains(out, "train.py") {
			t.Errorf("the complete task wasn't trimmed: %s", out)
		}

		anna.Berth("rm", "sweep", "--yes", "--wait")
		anna.want("job results sweep_1 DIR/gone", "exit code")
	})
}

func TestCollectedFilesArePrivate(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Workers: 1, Programs: trainers}, func(t *testing.T, r *Rack) {
		root, worker := r.Hosts[0], r.Hosts[1]
		root.Berth("workspace", "set", "default", "--access", "results=members")
		anna := newCheckout(root.AddMember("anna"), "touch train.py")
		bob := newCheckout(root.AddMember("bob"), "true")
		wantPrivate := func(job string) {
			t.Helper()
			bob.wantDownloadSaying("anna/"+job, withoutModel, "exit code.*are private")
			bob.want("cp anna/"+job+":"+runtime.ResultsPath+"/out/model.pt -", "exit code")
			if bob.seesModel("anna/"+job) || !anna.seesModel(job) {
				t.Errorf("the wrong user sees the names of the files of %s", job)
			}
		}

		anna.want("run -d running --on "+root.Name+runTrainer+"forever", "")
		anna.want("run job --on "+worker.Name+runTrainer+"hidden", "")
		anna.Await("results backed up", "get", "job")
		wantPrivate("running")
		wantPrivate("job")
		bob.want("get anna/job", "Not in results: +some of the job's files")

		// Neither a backup nor an admin changes that.
		loseForGood(r, worker)
		root.Berth("set", "anna/job", "--access", "results=members")
		wantPrivate("job")

		anna.Berth("set", "job", "--access", "results=members")
		bob.wantDownloadSaying("anna/job", withModel, "exit code.*missing .saved/")

		// What the owner has shared or named is open from the start.
		anna.want("run -d shared --array 0 --access results=members"+runTrainer+"small", "")
		anna.want("run named --results out"+runTrainer+"small", "")
		anna.Berth("wait", "shared")
		bob.wantDownload("anna/shared_0", withModel)
		bob.wantDownload("anna/named", "metrics.json model.pt")
	})
}

func TestCollectedFilesAreInputs(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Workers: 1, Programs: trainers}, func(t *testing.T, r *Rack) {
		root, worker := r.Hosts[0], r.Hosts[1]
		root.Berth("workspace", "set", "default", "--access", "results=members")
		anna := newCheckout(root.AddMember("anna"), "touch train.py")
		anna.want("run plain --on "+worker.Name+runTrainer+"small", "")
		anna.want("run named --results out"+runTrainer+"small", "")
		anna.want("run -d grid --array 0-1"+runTrainer+"hidden", "")

		submit(anna.User, "report", "--after", "plain,named,grid", "--", "collect")
		wantInputs(anna.User, "report", "named/model.pt=weights", "plain/out/model.pt=weights", "plain/metrics.json",
			"grid/1/out/model.pt=weights", `skipped.txt="grid/0": .saved/`)

		// Nobody gets the files that the owner hasn't shared, not even an admin, and no job starts without them.
		bob := newCheckout(root.AddMember("bob"), "true")
		const after = " --after anna/plain --image " + Image + " -- collect"
		bob.want("run peek"+after, "exit code.*are private.*berth set plain --access results=members")
		checkout{root.User, bob.dir}.want("run audit"+after, "exit code.*are private")

		// Once they're shared, they also come from the backup.
		anna.Await("results backed up", "get", "plain")
		loseForGood(r, worker)
		anna.Berth("set", "plain", "--access", "results=members")
		bob.do("run shared" + after)
		wantInputs(bob.User, "shared", "plain/out/model.pt=weights")
	})
}

// A node can need minutes to release the volume of a job that wrote many files.
func TestDownloadWaitsForTheVolume(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Programs: trainers}, func(t *testing.T, r *Rack) {
		anna := newCheckout(r.Hosts[0].AddMember("anna"), "touch train.py")
		release := r.Hosts[0].Volumes.Block("Unmount")
		defer release()
		anna.want("run job"+runTrainer+"small", "")
		time.Sleep(time.Second)

		// Results with many files aren't packed.
		r.Must(os.RemoveAll(filepath.Join(r.Hosts[0].Dir, "volumes/results")))
		time.AfterFunc(3*time.Minute, release)
		anna.wantDownloadSaying("job", withModel, "^Downloading 17 B\n")
	})
}
