package web

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"berth/api/client"
	"berth/cluster"
	"berth/gpu"
	"berth/model"
	"berth/test/support/browser"
	"berth/test/support/daemon"
	"berth/test/support/ports"
)

// field replaces the text of the input with this label.
func field(label, text string) browser.Step {
	input := fmt.Sprintf(`[...document.querySelectorAll('label')].find((e) => e.innerText.startsWith(%q))?.control`, label)
	return chromedp.Steps(browser.WaitFor(`!!`+input), browser.Script(input+`.focus(); `+input+`.select()`), browser.Type(text))
}

// A cluster admin adds a person, who logs in with the line that the page shows.
func TestAddPerson(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	p := newPage(t, d)
	p.signIn(d.As("olga", model.RoleClusterAdmin), "people")
	p.do("the form", browser.ClickText("Add member"), field("Username", "paul"), browser.ClickText("Add paul"), browser.SeeText("BERTH_TOKEN="))
	line, err := p.b.Text(`document.querySelector('dialog code').innerText`)
	if err != nil {
		t.Fatal(err)
	}
	secret, command, _ := strings.Cut(strings.TrimPrefix(line, "BERTH_TOKEN="), " ")
	if command != "berth login" {
		t.Errorf("the page shows the command %q", command)
	}
	paul, err := client.New(client.Options{Addr: "http://" + d.HTTP, Token: secret})
	if err != nil {
		t.Fatal(err)
	}
	defer paul.Close()
	if status, err := paul.Status(t.Context()); err != nil || status.User != "paul" {
		t.Errorf("the key belongs to %+v: %v", status, err)
	}
	p.do("the members", browser.ClickText("✕"), browser.SeeText("paul"))
	q := newPage(t, d)
	q.signIn(paul, "people")
	q.do("the members", browser.SeeText("(you)"),
		browser.WaitFor(`!document.body.innerText.match(/Add member|Audit log/) && !document.querySelector("main td button")`))
}

// A shell runs the lines that the page shows for a new host, and the page says from where the host has joined.
// Later, the host reports a new GPU, which an administrator accepts on the page.
func TestAddHost(t *testing.T) {
	t.Parallel()
	d := daemon.New(t, "--tls-listen", ports.Reserve(t))
	d.Up()
	p := newPage(t, d)
	p.signIn(d.Client, "nodes")
	p.do("the lines", browser.ClickText("Add node"), browser.ClickText("Generate join command"), browser.SeeText("berthd join"))
	lines, err := p.b.Text(`[...document.querySelectorAll('dialog code')].at(-1).innerText`)
	if err != nil {
		t.Fatal(err)
	}
	dir, shell := t.TempDir(), exec.CommandContext(t.Context(), "sh")
	shell.Stdin = strings.NewReader(lines + "\n")
	shell.Env = append(os.Environ(), "PATH="+filepath.Dir(daemon.Binary("berthd"))+":"+os.Getenv("PATH"), "BERTH_DATA_DIR="+dir, "BERTH_NAME=host-2")
	if out, err := shell.CombinedOutput(); err != nil || !strings.Contains(lines, "<<END\nberth-worker-") {
		t.Errorf("%s\n%s: %v", lines, out, err)
	}
	p.do("the new node", browser.SeeText("host-2 joined from 127.0.0.1"))

	p.signIn(d.Client, "nodes/"+reportNewGPU(t, d, dir))
	p.do("the new GPU", browser.SeeText("NVIDIA H100 with 79.6 GiB (GPU-new)"), browser.SeeText("not accepted"))
	p.do("the acceptance", browser.ClickText("Accept…"), browser.ClickText("Accept hardware on host-2"),
		browser.WaitFor(`!document.body.innerText.match(/not accepted|pending approval/)`))
}

// reportNewGPU reports as the worker with this data directory: first no GPU, then one. It returns the id of the node.
func reportNewGPU(t *testing.T, d *daemon.Daemon, dir string) string {
	t.Helper()
	node, err := cluster.LoadNodeID(dir)
	if err != nil {
		t.Fatal(err)
	}
	w, err := cluster.OpenWorker(dir, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	w.SetAgent(nil)
	ended := make(chan error, 1)
	go func() { ended <- w.Run(t.Context()) }()
	t.Cleanup(func() { <-ended })
	for _, devices := range [][]gpu.Info{nil, {{UUID: "GPU-new", Vendor: "NVIDIA", Type: "H100", MemoryMiB: 81559}}} {
		d.Eventually("the server has the report", func(ctx context.Context) error {
			return w.Report(ctx, model.Report{Node: node, Stamp: model.BootTimestamp{BootID: "boot"},
				Ready: &model.Readiness{Ready: true}, Devices: &gpu.Inventory{Devices: devices}})
		})
	}
	return node
}

// The page says what a drain does to each run. After the drain is cancelled, runs can start again.
func TestDrain(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	d.Create("nb", "demo")
	d.WaitFor("nb", "running")
	p := newPage(t, d)
	p.signIn(d.Client, "nodes")
	node := func() *model.Node {
		nodes, err := d.Client.Nodes.List(t.Context(), listAll)
		if err != nil || len(nodes.Items) != 1 {
			t.Fatalf("%+v: %v", nodes, err)
		}
		return &nodes.Items[0]
	}
	name := node().Name
	p.do("the drain of a GPU", browser.ClickText(name), browser.ClickText("GPU 0"), browser.ClickText("Drain GPU…"), field("Reason", "fan rattles"),
		browser.ClickText("Drain "+name+"/0"), browser.SeeText(": fan rattles"))
	if gpu0, err := d.Client.Devices.Get(t.Context(), name+"/0"); err != nil || !gpu0.IsDrained() {
		t.Errorf("the GPU isn't drained: %+v, %v", gpu0, err)
	}
	p.do("the end of the GPU's drain", browser.ClickText("Enable…"),
		browser.Click("dialog footer button.danger"), browser.WaitFor(`!document.body.innerText.includes("fan rattles")`))
	p.do("the preview", browser.ClickText("Drain…"), browser.SeeText("Stops at the deadline and restarts on another node. Files will be lost."))
	p.do("the drain", browser.ClickText("Drain "+name), browser.SeeText("Draining"))
	if !node().Draining {
		t.Error("the host isn't drained")
	}
	p.do("the end of the drain", browser.ClickText("Cancel drain"), browser.SeeText("Ready"))
	if node().Draining {
		t.Error("the host is still drained")
	}
}

// The kill switch stops the runs that the page has named, after the name of the workspace was typed.
func TestKillSwitch(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	d.Create("nb", "demo")
	d.WaitFor("nb", "running")
	p := newPage(t, d)
	p.signIn(d.As("olga", model.RoleOwner), "costs")
	p.do("a budget", browser.ClickText("Edit"), field("Daily budget (USD)", "12.5"), browser.ClickText("Save"), browser.SeeText("$0.00 of $12.50"))
	p.do("the runs that are stopped", browser.ClickText("Kill switch…"), browser.See(`table[aria-label="Runs that will be stopped"]`),
		browser.WaitFor(`document.querySelector('dialog button.danger').disabled`))
	p.do("the switch", field("Type default to confirm", "default"),
		browser.ClickText("Stop everything"), browser.SeeText("The workspace kill switch is on"))
	d.WaitStatus("nb", model.StatusStopped, model.ReasonKillSwitch)
	p.do("the switch is off", browser.ClickText("Turn off kill switch"), browser.SeeText("Kill switch…"))
}
