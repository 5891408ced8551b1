package web

import (
	"strings"
	"testing"

	"berth/model"
	"berth/test/support/browser"
	"berth/test/support/daemon"
)

// TestBorrowedGPUs lets a team take its guaranteed GPUs back from a notebook. berthd is killed during the warning.
func TestBorrowedGPUs(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	d.Run("workspace", "create", "vision", "--guaranteed-gpus", "8")
	d.CreateTemplate(model.Template{Name: "notebook", Spec: model.Spec{VolumePath: "/data"}})
	d.Create("nb", "notebook")
	d.WaitFor("nb", "running")
	d.Execute("nb", "echo result > /data/notes")

	p := newPage(t, d)
	p.signIn(d.Client, "instances")
	p.do("the list", browser.SeeText("borrowed GPUs, "))
	p.do("the instance", browser.ClickText("nb"), browser.SeeText("borrowed GPUs. It can be preempted"))

	d.Run("up", "-d", "paper", "-w", "vision", "-t", "demo", "--gpus", "8", "--cpus", "0.2", "--memory", "64MiB", "--storage", "64MiB")
	p.do("the warning", browser.SeeText("another workspace's guarantee; files are kept"))
	d.Kill()
	d.Up()
	stopped := d.WaitStatus("nb", model.StatusStopped, model.ReasonGPUsReclaimed)
	if !strings.Contains(stopped.Message, "berth start nb") {
		t.Errorf("the message of the notebook: %s", stopped.Message)
	}
	d.Run("wait", "paper", "--for", "running", "-w", "vision")

	d.Run("stop", "paper", "-w", "vision", "--wait")
	d.StartInstance("nb")
	if notes := d.Execute("nb", "cat /data/notes"); strings.TrimSpace(notes) != "result" {
		t.Errorf("the file of the notebook has %q", notes)
	}
}
