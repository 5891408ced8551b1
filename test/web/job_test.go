package web

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"berth/api/client"
	"berth/model"
	"berth/test/support/browser"
	"berth/test/support/daemon"
)

// setValue replaces the value of an input or a select, as a user does.
func setValue(selector, value string) browser.Step {
	return browser.WaitFor(fmt.Sprintf(`(() => {
		const input = document.querySelector(%q);
		if (!input) return false;
		input.value = %q;
		if (input.value !== %[2]q) return false;
		for (const type of ["input", "change"]) input.dispatchEvent(new Event(type, { bubbles: true }));
		return true;
	})()`, selector, value))
}

// seeRuns waits until the table of a sweep has the runs with these numbers, in this order.
func seeRuns(numbers string) browser.Step {
	return browser.WaitFor(fmt.Sprintf(`[...document.querySelectorAll(".sweep-runs td a")].map((link) => link.innerText.trim()).join(" ") === %q`, numbers))
}

// TestSweep follows a sweep from its first metrics to a second sweep and a single job with the same code. The last run
// of the sweep goes on until it is stopped.
func TestSweep(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	mary := d.As("mary", model.RoleMember)
	dir := filepath.Join(t.TempDir(), "project")
	const script = `printf '{"step": 1, "val_loss": 9}\n{"step": 2, "val_loss": %s.%s, "accuracy": %s}\n' $1 $2 $2$1 > $BERTH_RESULTS/metrics.json
echo weights-$1-$2 > $BERTH_RESULTS/model.txt
[ $1$2 != 27 ] || exec sleep 100000
`
	if err := os.CopyFS(dir, fstest.MapFS{"t.sh": {Data: []byte(script)}}); err != nil {
		t.Fatal(err)
	}
	d.Run("run", "-d", "grid", "--sweep", "lr=1,2", "--sweep", "wd=5,7", "--upload", dir, "--image", daemon.ImageName,
		"--cpus", "0.25", "--memory", "128MiB", "--storage", "64MiB", "--stop-grace", "1s", "--", "sh", "t.sh", "{lr}", "{wd}")
	rules, err := os.ReadFile("../../web/node_modules/axe-core/axe.min.js")
	if err != nil {
		t.Fatal(err)
	}
	p := newPage(t, d)
	p.signIn(d.Client, "jobs/grid")
	p.do("the best so far", browser.SeeText("Best so far: val loss 1.500 with lr 1 and wd 5"), browser.SeeText("Succeeded 3"), browser.SeeText("sh t.sh {lr} {wd}"),
		browser.WaitFor(`document.querySelector(".cell.running > span")?.innerText === "2.700" && document.querySelectorAll(".sweep-curves path").length === 4`))
	d.Execute("grid_3", `printf '{"step": 3, "val_loss": 0.5}\n{"step": 4, "val_l' >> /.berth/results/metrics.json`)
	p.do("a new value of a running job", browser.SeeText("Best so far: val loss 0.5000 with lr 2 and wd 7"), seeRuns("3 0 1 2"))
	p.checkAccessibility("the sweep", string(rules))
	p.do("one run in all three parts", browser.Script(`document.querySelector('.cell[title^="task 2:"]').dispatchEvent(new PointerEvent("pointerenter"))`),
		browser.WaitFor(`document.querySelector("tr.on a")?.innerText.trim() `+
			`=== "2" && document.querySelector(".sweep-curves").textContent.includes("task 2: lr 2, wd 5")`))
	p.do("another metric", setValue(`select[name="metric"]`, "accuracy"), browser.SeeText("Best so far: accuracy 72 with"), seeRuns("3 1 2 0"),
		setValue(`select[name="better"]`, "lower"), browser.SeeText("Best so far: accuracy 51 with"))
	p.do("order and filter", browser.Click(`th button[title="lr"]`), seeRuns("0 1 2 3"), browser.ClickText("Running 1"), seeRuns("3"))
	p.do("the same view after a reload", browser.Script(`window.isOld = true; location.reload()`),
		browser.WaitFor(`!window.isOld`), browser.SeeText("Best so far: accuracy 51 with"), seeRuns("3"))
	p.do("a column", browser.ClickText("Columns"), browser.Click(`input[name="m.step"]`), browser.See(`th button[title="step"]`))

	p.do("the stop", browser.Open(p.address("jobs/grid")), browser.ClickText("Stop"),
		browser.SeeText("Best: val loss 0.5000"), browser.SeeText("Task 3: skipped an incomplete JSON object"))
	p.do("the download", browser.WaitFor(`(() => {
		const link = document.querySelector('a[download="grid-results.tar"]');
		const isComplete = ["grid-results/0/model.txt", "weights-1-5", "weights-2-7", "1,SUCCEEDED,0,1,1,7,2,1.7,71"].every((text) => window.content?.includes(text));
		if (link && !isComplete && !window.isAsking) window.isAsking = fetch(link.href).then((answer) => answer.text()).then((text) => (window.content = text)).finally(() => (window.isAsking = false));
		return isComplete;
	})()`))
	p.do("the default retention", browser.SeeText("results are kept until you delete it"))
	d.Run("workspace", "set", "default", "--retention", "90d")
	p.do("the retention", browser.ClickText("Keep forever"), browser.SeeText("kept until you delete it"),
		browser.ClickText("Use the default retention"), browser.SeeText("Keep forever"))
	p.checkAgain(mary, string(rules))
}

// checkAgain submits the ended sweep "grid" again, and then a run of the new sweep. A colleague can't.
func (p *page) checkAgain(mary *client.Client, rules string) {
	q := newPage(p.t, p.d)
	q.signIn(mary, "jobs/"+daemon.RunJSON[model.Instance](p.d, "get", "grid").ID)
	q.do("the sweep of a colleague", browser.SeeText("3 of 4 tasks succeeded, 1 canceled"), browser.SeeText(daemon.ImageName),
		browser.WaitFor(`!document.body.innerText.match(/t\.sh|val loss|Rerun|Download/)`))

	p.do("again with other values", browser.ClickText("Rerun…"), setValue(`input[name="sweep.lr"]`, "3"), setValue(`input[name="sweep.wd"]`, "1"),
		browser.SeeText("berth run -d --like grid --sweep lr=3 --sweep wd=1"), browser.ClickText("Start 1 task"), browser.SeeText("Best: val loss 3.100"))
	p.do("a task is a job", browser.ClickText("task 0"), browser.SeeText("sh t.sh 3 1"), browser.SeeText("model.txt"), browser.See(".metric-curves path"))
	p.checkAccessibility("the job", rules)
	for _, lr := range []string{"4", "5"} { // the second job gets its code from a single job, which has unpacked the code already
		p.do("again with another command", browser.ClickText("Rerun…"),
			setValue(`textarea[name="command"]`, "sh t.sh "+lr+" 1"), browser.SeeText("-- sh t.sh "+lr+" 1"),
			browser.ClickText("Start"), browser.WaitFor(`document.querySelector(".metric-curves strong")?.innerText === "`+lr+`.100"`),
			browser.SeeText("finished successfully"))
	}
	p.do("no Start, which would overwrite the results", browser.WaitFor(`![...document.querySelectorAll("button")].some((e) => e.innerText === "Start")`))
}

// The receiver of a job downloads its results before the job has run again.
func TestResultsAfterHandOver(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	mary := d.As("mary", model.RoleMember)
	d.Run("run", "train", "--image", daemon.ImageName, "--", "sh", "-c", "echo weights > $BERTH_RESULTS/best.pt")
	d.Run("transfer", "train", "--to", "mary")

	p := newPage(t, d)
	p.signIn(mary, "jobs")
	p.do("the download", browser.ClickText("train"), browser.SeeText("Download results"),
		browser.Script(`fetch(document.querySelector(".job-results a[download]").href).then((a) => a.text()).then((t) => { window.tar = t })`),
		browser.WaitFor(`!!window.tar?.includes("weights")`))
}

func TestJobLinksToTheInstanceThatSubmittedIt(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	d.Run("up", "nb", "--api", "jobs", "--image", daemon.ImageName, "--cpus", "0.5", "--memory", "256MiB", "--storage", "16MiB")
	d.Execute("nb", "berth run -d child --cpus 0.1 --memory 128MiB --storage 16MiB -- true")
	p := newPage(t, d)
	p.signIn(d.Client, "jobs/child")
	p.do("the link", browser.SeeText("Submitted from"), browser.ClickText("nb"), browser.SeeText("Your instance has been running"))
}

// A loss spike of 30 steps in 20,000 is visible, and a closer look needs no other tool.
func TestZoomIntoASpike(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	dir := filepath.Join(t.TempDir(), "project")
	var metrics []byte
	for step := range 20_000 {
		loss := 0.2 + 2000/float64(1000+step)
		if step >= 12_345 && step < 12_375 {
			loss = 8
		}
		metrics = fmt.Appendf(metrics, `{"step": %d, "loss": %g}`+"\n", step, loss)
	}
	if err := os.CopyFS(dir, fstest.MapFS{"metrics.json": {Data: metrics}}); err != nil {
		t.Fatal(err)
	}
	d.Run("run", "train", "--upload", dir, "--image", daemon.ImageName, "--", "sh", "-c", "cat metrics.json > $BERTH_RESULTS/metrics.json; echo done")
	const chart = ".metric-chart svg"
	hasLabel := func(text string, want bool) browser.Step {
		return browser.WaitFor(fmt.Sprintf(`[...document.querySelectorAll(%q)].some((label) => label.textContent === %q) === %v`, chart+" text", text, want))
	}
	p := newPage(t, d)
	p.signIn(d.Client, "jobs/train")
	p.do("results come first", hasLabel("5000", true), hasLabel("8", true),
		browser.WaitFor(`document.querySelector(".job-results").offsetTop < document.querySelector(".life").offsetTop`))
	p.do("log scale", browser.Click(".chart-tools input"), hasLabel("0.3", true), hasLabel("3", true))
	p.do("zoom", browser.Drag(chart, 0.58, 0.66), hasLabel("12.4k", true), hasLabel("5000", false))
	p.do("reset", browser.ClickText("Reset zoom"), hasLabel("5000", true))
}
