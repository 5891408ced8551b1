package simrack

import (
	"context"
	"testing"
	"time"

	"berth/runtime"
	"berth/test/support/tier"
)

// editors has the program "edit", which writes NAME=CONTENT to its working directory and then keeps running.
var editors = map[string]Program{"edit": func(ctx context.Context, spec runtime.Spec) int {
	if err := writeResult(HostPath(spec, spec.Dir), spec.Args[1]); err != nil {
		return 1
	}
	<-ctx.Done()
	return 0
}}

func TestCopyKeepsLocalEdits(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		anna := newCheckout(r.Hosts[0].AddMember("anna"), "echo first >model.py; echo same >data.py")
		anna.want("up box --upload DIR --image "+Image, "")

		anna.want("cp box:. DIR", "^Copied 2 files")
		anna.shell(`test "$(ls -A | xargs)" = "data.py model.py"`)

		anna.shell("echo uncommitted >model.py")
		anna.want("cp box:. DIR", `^Replaced "model.py"; your version is now "model.py.~1~"`)
		anna.shell("grep -qx uncommitted model.py.~1~; grep -qx first model.py")

		// The same goes for one file, and for a stopped instance. The copies are still uploaded, and the backups aren't.
		anna.do("stop box")
		anna.shell("echo again >model.py")
		anna.want("cp box:model.py DIR/model.py", `"model.py.~2~"`)
		anna.want("run next"+runCheckout, "model.py.~1~, model.py.~2~\nUploaded 2 files ")

		// An untouched download is kept too, because the instance may no longer have that version.
		anna.shell("echo newer >../model.py")
		anna.want("cp DIR/../model.py box:", "Copied")
		anna.want("cp box:model.py DIR/model.py", `"model.py.~3~"`)
		anna.shell("grep -qx newer model.py; grep -qx first model.py.~3~")
	})
}

func TestCopyKeepsEditsInTheInstance(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Workers: 1, Programs: editors}, func(t *testing.T, r *Rack) {
		anna := newCheckout(r.Hosts[0].AddMember("anna"), "echo first >model.py; echo first >data.py")
		anna.want("up box --on "+r.Hosts[1].Name+" --upload DIR --image "+Image+" -- edit model.py=remote", "")
		time.Sleep(time.Second)

		anna.shell("echo second >model.py; echo second >data.py")
		anna.want("cp DIR/. box:", `earlier versions are now "data.py.~1~", "model.py.~1~"\n`)
		anna.want("cp box:model.py.~1~ -", "remote")

		// An edit is kept even if it was made elsewhere and copied in.
		anna.shell("echo third >../model.py")
		anna.want("cp DIR/../model.py box:", `"model.py.~2~"`)
		anna.want("cp box:model.py.~2~ -", "second")

		// The same content needs no backup.
		anna.want("cp DIR/../model.py box:", "^Copied")
		anna.want("cp box:. DIR/got", "")
		anna.wantFiles("got", "data.py data.py.~1~ model.py model.py.~1~ model.py.~2~")
	})
}

func TestSavedFilesKeepLocalEdits(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		root := newCheckout(r.Hosts[0].User, "echo mine | tee costs.csv >state")
		root.want("admin ledger export -o csv --file DIR/costs.csv", "")
		root.want("admin cluster snapshot save DIR/state", "")
		root.wantFiles(".", "costs.csv costs.csv.~1~ state state.~1~")
		root.shell("grep -qx mine costs.csv.~1~; grep -qx mine state.~1~")
	})
}

func TestOnlyJobsHaveResults(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Programs: writesResults}, func(t *testing.T, r *Rack) {
		anna := newCheckout(r.Hosts[0].AddMember("anna"), "true")
		anna.do("up box --image " + Image)
		anna.do("run job --image " + Image + " -- write a=b")
		run, err := anna.LatestRun(t.Context(), "box")
		r.Must(err)

		const refusal = "exit code.*box isn't a job.*berth cp box:PATH"
		anna.want("job results box DIR/got", refusal)
		anna.want("job metrics box", refusal)
		anna.want("job results job DIR/got --run "+run.ID, "exit code.*isn't a run of job")
		wantDownload(t, anna.User, "box", "isn't a job")

		anna.do("rm box --yes --wait")
		anna.want("job results box DIR/got", "exit code.*isn't a job.*berth cp "+run.Volume)
		anna.shell("test ! -e got")
	})
}

func TestIncompleteDownloadsFail(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Workers: 1, Programs: writesResults}, func(t *testing.T, r *Rack) {
		root, worker := r.Hosts[0], r.Hosts[1]
		anna := newCheckout(root.AddMember("anna"), "true")
		const write = " --image " + Image + " -- write "

		anna.do("run linked" + write + "log=text best.pt@/workspace/9.pt")
		anna.wantDownloadSaying("linked", "log", `exit code.*skipped "results/best.pt"`)
		anna.do("run wandb" + write + "log=text debug.log@/root/.cache/wandb/debug.log")
		anna.wantDownloadSaying("wandb", "log", "^Downloading 4 B\n")

		// Tasks that wrote nothing aren't missing.
		anna.do("run empty --array 0-1" + write)
		time.Sleep(time.Minute)
		anna.want("job results empty DIR/empty", "0 of 2 tasks")

		root.Berth("admin", "cluster", "set", "--backup-interval", "off")
		anna.do("run sweep --array 0-1 --on " + worker.Name + write + "a=four")
		anna.do("run pair --gang 2 --on " + worker.Name + write + "a=four")
		anna.wantDownloadSaying("sweep", "0/a 1/a jobs.csv", "^Downloading 8 B\n")

		loseForGood(r, worker)
		time.Sleep(time.Minute)
		anna.want("job results sweep DIR/sweep", "exit code.*missing or incomplete for 2 tasks")
		anna.want("job results pair DIR/pair", "exit code.*missing or incomplete for 2 ranks")
		wantDownload(t, anna.User, "sweep", "problems.txt", "sweep_1: ")
	})
}
