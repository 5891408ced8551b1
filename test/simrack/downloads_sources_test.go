package simrack

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/runtime"
	"berth/test/support/tier"
)

// threeRuns creates three directories that each have a different m.pt.
const threeRuns = "for r in r1 r2 r3; do mkdir $r; echo weights-$r >$r/m.pt; done; mkdir out other; echo x >other/x"

func TestCopyRefusesSourcesThatShareAName(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		anna := newCheckout(r.Hosts[0].AddMember("anna"), threeRuns)
		anna.want("up dev --upload DIR --image "+Image, "")
		anna.do("up empty --image " + Image)

		for _, paths := range []string{
			"DIR/other DIR/r1/m.pt DIR/r2/m.pt empty:",
			"DIR/r1/. DIR/r2/. empty:",
			"dev:other dev:r1/m.pt dev:r2/m.pt empty:",
			"dev:other dev:r1/m.pt dev:r2/m.pt dev:r3/m.pt DIR/out/",
			"dev:r1/m.pt dev:r2/. DIR/out",
		} {
			anna.want("cp "+paths, `exit code.*r1/.* and .*r2.* would both be copied to "m.pt"`)
		}
		anna.want("cp empty:. DIR/out", "^Copied 0 files")
		anna.wantFiles("out", "")

		// Directories can be merged if they have different names in them, and a pattern may repeat a source.
		anna.want("cp DIR/r1/. DIR/other/x DIR/other/x empty:", "^Copied 2 files")
		anna.want("cp dev:r1/. dev:other/. DIR/out", "")
		anna.wantFiles("out", "m.pt x")
	})
}

func TestCopyKeepsACopyFromAnotherSource(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Programs: writesResults}, func(t *testing.T, r *Rack) {
		anna := newCheckout(r.Hosts[0].AddMember("anna"), threeRuns)
		anna.want("up dev --upload DIR --image "+Image, "")
		anna.do("up store --image " + Image)

		copyFrom := func(dir string) {
			anna.want("cp dev:"+dir+"/m.pt DIR/out", "")
			anna.want("cp dev:"+dir+"/. store:", "")
		}
		for _, dir := range []string{"r1", "r2", "r3"} {
			copyFrom(dir)
		}

		// The same goes for an earlier version from the same source.
		anna.shell("echo newer >r3/m.pt")
		anna.want("cp DIR/r3 dev:", "")
		anna.want("cp dev:r3/m.pt DIR/out", "")
		anna.want("cp dev:r3/m.pt store:", "")

		anna.want("cp store:. DIR/stored", "")
		for _, dir := range []string{"out", "stored"} {
			anna.shell("cd " + dir + `; cat m.pt*; test "$(cat m.pt m.pt.* | xargs)" = "newer weights-r1 weights-r2 weights-r3"`)
		}

		// The same goes for single results, and for all of a job's results on top of those.
		for _, job := range []string{"a", "b", "c"} {
			anna.do("run " + job + " --image " + Image + " -- write best.pt=from-" + job)
		}
		anna.shell("mkdir best")
		anna.want("cp a:"+runtime.ResultsPath+"/best.pt DIR/best", "")
		anna.want("cp b:"+runtime.ResultsPath+"/best.pt DIR/best", `"best.pt.~1~"`)
		anna.want("job results c DIR/best", `"best.pt.~2~"`)
		anna.want("cp a:"+runtime.ResultsPath+"/best.pt DIR/best", `"best.pt.~3~"`)
		anna.shell("cd best; grep -q from-a best.pt.~1~; grep -q from-b best.pt.~2~; grep -q from-c best.pt.~3~")
	})
}

// replacesResults has the program "attempts". Its arguments are the results of the first and the second attempt, as
// NAME=CONTENT with commas between them. The second attempt deletes the results of the first.
var replacesResults = map[string]Program{"attempts": func(_ context.Context, spec runtime.Spec) int {
	dir := HostPath(spec, runtime.ResultsPath)
	earlier, err := os.ReadDir(dir)
	results := spec.Args[1]
	for _, entry := range earlier {
		results = spec.Args[2]
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, entry.Name())))
	}
	for result := range strings.SplitSeq(results, ",") {
		err = errors.Join(err, writeResult(dir, result))
	}
	if err != nil {
		return 1
	}
	return 0
}}

func TestFormerResultsAreSetAside(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Programs: replacesResults}, func(t *testing.T, r *Rack) {
		anna := newCheckout(r.Hosts[0].AddMember("anna"), "touch main.py")
		const attempts = " --image " + Image + " -- attempts final.pt=good,old/1.pt=a,notes=a,log=first log=again-and-longer"

		anna.do("run train" + attempts)
		anna.want("job results train DIR/out", "")
		anna.shell("echo mine >>out/notes; touch out/plot.py")
		anna.do("start train --yes")
		anna.do("wait train")

		anna.want("job results train DIR/out", `Moved .* to \S*out/previous.~1~.*No longer .*: notes\n`)
		anna.want("job results train DIR/out", "")
		anna.wantFiles("out", "log log.~1~ notes plot.py previous.~1~/final.pt previous.~1~/old/1.pt")
		anna.shell("cd out; test ! -e old; grep -q again log; grep -q first log.~1~; grep -q good previous.~1~/final.pt")
		anna.want("run next"+runCheckout, "Uploaded 3 files ")

		// In an array, a whole task can be gone too.
		anna.do("run grid --array 0-1 --image " + Image + " -- attempts final.pt=good log=again")
		anna.want("job results grid DIR/grid", "")
		anna.do("start grid_0 --yes")
		anna.do("wait grid")
		anna.do("rm grid_1 --yes --wait")
		anna.want("job results grid DIR/grid", "Moved ")
		anna.wantFiles("grid", "0/log 0/previous.~1~/final.pt jobs.csv jobs.csv.~1~ previous.~1~/1/final.pt")
	})
}
