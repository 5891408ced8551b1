package web

import (
	"fmt"
	"strings"
	"testing"

	"berth/model"
	"berth/test/support/browser"
	"berth/test/support/daemon"
)

// rowsOf waits until a list has a number of links whose texts begin with a name.
func rowsOf(list, name string, want int) browser.Step {
	return browser.WaitFor(fmt.Sprintf(`[...document.querySelectorAll(%q)].filter((link) => link.innerText.startsWith(%q)).length === %d`, list+" a", name, want))
}

func isFirstRow(name string) browser.Step {
	return browser.WaitFor(fmt.Sprintf(`document.querySelector("tbody a")?.innerText === %q`, name))
}

// TestLists uses the list of instances: the menu that connects to an instance, the filters in the address, and the
// deletion, which says what happens to the files. A job says for which job it waits.
// Another member sees the instance, but can't connect.
func TestLists(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	mary := d.As("mary", model.RoleMember)
	d.CreateTemplate(model.Template{Name: "notebook",
		Spec: model.Spec{VolumePath: "/data", Ports: []model.Port{{Name: "page", Number: "8080", Protocol: "HTTP"}}}})
	d.Create("nb", "notebook")
	d.Create("other", "demo")
	d.WaitFor("nb", "running")

	p := newPage(t, d)
	p.signIn(d.Client, "instances?status=RUNNING&q=nb")
	p.do("only nb", browser.SeeText("1 of 2 instances"))
	p.do("the menu of nb", browser.ClickText("Connect"), browser.SeeText("ssh nb.berth"), browser.See(`a[href="/ui/open?app=nb"]`))

	p.do("the deletion", browser.Click(`button[aria-label="More actions for nb"]`), browser.ClickText("Delete"),
		browser.SeeText("Its files are kept for "+strings.TrimPrefix(model.DefaultStoragePolicy, "retain:")+" days"),
		browser.ClickText("Delete nb"), browser.SeeText("No matching instances"))
	d.WaitFor("nb", "deleted")

	d.Run("run", "-d", "first", "--after", "other:any", "--image", daemon.ImageName, "--", "true")
	d.Run("run", "-d", "second", "--after", "first", "--image", daemon.ImageName, "--", "true")
	p.do("jobs that wait for others", browser.Open(p.address("jobs")), browser.SeeText("waiting for other to finish"),
		browser.ClickText("second"), browser.SeeText("(must succeed, waiting)"))
	d.Run("stop", "first")
	p.do("a job that never starts", browser.SeeText("second depends on first, which was canceled"), browser.SeeText("(must succeed, failed)"))

	d.Run("run", "prep", "--image", daemon.ImageName, "--", "sh", "-c", "echo data >$BERTH_RESULTS/data")
	d.Run("run", "-d", "train", "--after", "prep,other:any", "--image", daemon.ImageName, "--", "true")
	p.do("deleting names the jobs that need the results", browser.Open(p.address("jobs")),
		browser.Click(`button[aria-label="More actions for prep"]`), browser.ClickText("Delete"),
		browser.SeeText("train needs the results of prep"))
	d.Run("rm", "train", "prep", "--yes", "--wait")

	sweep := daemon.NewInstance("sweep", "demo", 8) // waits for the GPU of "other"
	sweep.Kind, sweep.JobArray = model.KindJob, &model.ArraySpec{Indexes: "0-9", Sweep: []model.SweepParameter{{Name: "lr", Values: []string{"0.1", "0.01"}}}}
	if _, err := d.Client.Instances.Create(t.Context(), sweep); err != nil {
		t.Fatal(err)
	}
	p.do("an array is one row", browser.Open(p.address("jobs")), browser.SeeText("0 of 20 succeeded, 20 pending"),
		browser.WaitFor(`document.querySelectorAll('a[title^="sweep"]').length === 1`))
	p.do("the tasks", browser.ClickText("sweep"), browser.SeeText("20 tasks pending"), browser.See(`.cell[title^="task 19: lr 0.01, index 9"]`))
	if err := p.b.Screenshot("../../build/web/array.png"); err != nil {
		t.Error(err)
	}
	p.do("one cancel", browser.ClickText("Stop"), browser.SeeText("Retry 20 unfinished"), browser.WaitFor(`!document.body.innerText.includes("Pending")`))

	p.do("the list before a gang", browser.ClickText("Jobs"), browser.SeeText("sweep of 20 tasks"))
	gang := daemon.NewInstance("ddp", "demo", 4) // waits for the GPU of "other"
	gang.Kind, gang.Ranks = model.KindJob, 2
	if _, err := d.Client.Instances.Create(t.Context(), gang); err != nil {
		t.Fatal(err)
	}
	p.do("a new gang is one row", browser.SeeText("gang of 2 ranks"), rowsOf("table", "ddp", 1), browser.ClickText("Timeline"),
		rowsOf(".beside", "ddp", 1), browser.WaitFor(`/ddp\s+(you, )?8 GPUs/.test(document.querySelector(".beside").innerText)`))
	d.Run("stop", "ddp")

	q := newPage(t, d)
	q.signIn(mary, "instances")
	q.do("the list of another member", browser.SeeText("other"), browser.SeeText("Running"), browser.WaitFor(`document.querySelector(".row-actions") === null`))

	d.Run("workspace", "create", "my_team", "--slug", "my_team")
	team := p.address("")
	team.Path = "/workspace/my_team"
	p.do("the page of a workspace", browser.Open(team), browser.SeeText("No instances in my_team yet"))
	p.do("the form for this workspace", browser.ClickText("New instance"),
		browser.WaitFor(`document.querySelector('select[name="workspace"]')?.value === "my_team"`))
	team.Path = "/workspace/default"
	p.do("the form for the default workspace", browser.Open(team), browser.SeeText("1 instance running in default"), browser.ClickText("New instance"),
		browser.WaitFor(`document.querySelector('select[name="workspace"]')?.value === "default"`))

	if _, err := mary.Instances.Create(t.Context(), daemon.NewInstance("large", "demo", 8)); err != nil { // waits for the GPU of "other"
		t.Fatal(err)
	}
	q.do("whose turn is next", browser.Open(q.address("")), browser.ClickText("Fair share"),
		browser.SeeText("Next up: mary's large (no one else is waiting)."), browser.SeeText("Recent GPU time"))
	if err := q.b.Screenshot("../../build/web/turns.png"); err != nil {
		t.Error(err)
	}
	q.do("the queue", browser.Click(`dialog [aria-label="Close"]`), browser.SeeText("no estimate other (root) has no time limit"), browser.ClickText("large"),
		browser.SeeText("is next in the queue"), browser.SeeText("To start now"), browser.SeeText("berth set large --gpus 7"))
	if err := q.b.Screenshot("../../build/web/queue.png"); err != nil {
		t.Error(err)
	}
	p.do("the owner in the way", browser.Open(p.address("instances")), browser.SeeText("other is blocking large (mary), which has been waiting for 8 GPUs"))
}

// TestRefusedForm checks that the form shows the server's reason and keeps what was entered.
func TestRefusedForm(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	d.Create("nb", "demo")
	p := newPage(t, d)
	p.signIn(d.Client, "create?template=demo")
	p.do("an invalid name", browser.Fill(`input[name="name"]`, "My Notebook"),
		browser.ClickText("Create instance"), browser.SeeText(`"My Notebook" must contain only lowercase letters`))
	p.do("a name in use", browser.Script(`document.querySelector('input[name="name"]').select()`), browser.Type("nb"),
		browser.ClickText("Create instance"), browser.SeeText("instance nb already exists"))
	p.do("the name after a reload", browser.Open(p.address("create")),
		browser.WaitFor(`location.search === "" && document.querySelector('input[name="name"]')?.value === "nb"`))
}

// TestLongList has more ended jobs than the page reads. Counts, filters and both searches still cover all jobs.
func TestLongList(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	holder := daemon.NewInstance("holder", "demo", 1)
	holder.Kind = model.KindJob
	if _, err := d.Client.Instances.Create(t.Context(), holder); err != nil {
		t.Fatal(err)
	}
	d.WaitFor("holder", "running")
	mary := d.As("mary", model.RoleMember)
	for i := range 105 {
		by, job := d.Client, daemon.NewInstance(fmt.Sprint("job-", i), "demo", 8) // waits for the GPU of "holder"
		if job.Kind = model.KindJob; i == 0 {
			by, job.Name = mary, "oldest"
		}
		created, err := by.Instances.Create(t.Context(), job)
		if err == nil {
			_, err = by.StopInstance(t.Context(), created.ID)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	p := newPage(t, d)
	p.signIn(d.Client, "jobs")
	p.do("the newest jobs", browser.SeeText("5 older jobs aren't shown"), browser.SeeText("Canceled 105"), browser.SeeText("job-104"))
	p.do("the oldest job runs, so it comes first", isFirstRow("holder"))
	if err := p.b.Screenshot("../../build/web/long-list.png"); err != nil {
		t.Error(err)
	}
	p.do("more", browser.ClickText("Show more"), browser.WaitFor(`!document.body.innerText.includes("shown. Search by name")`), browser.SeeText("All 106"))
	p.do("a search", browser.Open(p.address("jobs?q=ldest")), isFirstRow("oldest"), browser.SeeText("1 of 106 jobs"))
	p.do("an owner", browser.Open(p.address("jobs?owner=mary")), isFirstRow("oldest"), browser.SeeText("1 of 106 jobs"))
	p.do("find", browser.Open(p.address("nodes")), browser.SeeText("GPUs"), browser.Type("/"), hasFocus(".finder input"), browser.Type("oldest"), browser.SeeText("mary's job"))
}
