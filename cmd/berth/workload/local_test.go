package workload

import (
	"testing"

	"berth/model"
)

func TestFindLocalRun(t *testing.T) {
	run := func(id, owner string) model.LocalRun {
		return model.LocalRun{Run: id, RunIdentity: model.RunIdentity{Name: "nb", Owner: owner}}
	}
	view := model.LocalView{Runs: []model.LocalRun{run("r1", "anna"), run("r2", "bob"), run("r3", "anna"), run("r4", "eve"), run("r5", "eve")}}
	view.Runs[4].Instance = "of another repository"
	for ref, want := range map[string]string{"anna/nb": "r3", "bob/nb": "r2", "nb": "", "other": "", "eve/nb": ""} {
		if got, err := findLocalRun(view, ref); got != want || (err != nil) != (want == "") {
			t.Errorf("%s: %q, %v; want %q", ref, got, err, want)
		}
	}
}
