package web

import (
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"berth/test/support/browser"
	"berth/test/support/daemon"
	"berth/test/support/lab"
	"berth/test/support/tier"
)

// nobody is a user without rights.
const nobody = 65534

// TestDemo starts "berthd run --demo" without root on a host with an installation, and does what a visitor does.
func TestDemo(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	home := newHomeOfNobody(t)
	berthd := exec.Command("/proc/self/fd/3", "run", "--demo") // the directory of the program is only for root
	program, err := os.Open(daemon.Binary("berthd"))
	if err != nil {
		t.Fatal(err)
	}
	defer program.Close()
	berthd.ExtraFiles, berthd.Dir = []*os.File{program}, home
	berthd.Env = []string{"HOME=" + home, "TMPDIR=" + home, "BERTH_DATA_DIR=" + home + "/data",
		"BERTH_SOCKET=" + home + "/berth.sock", "BERTH_HTTP_LISTEN=0.0.0.0:7180"}
	berthd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}, Pdeathsig: syscall.SIGKILL}
	demo, err := lab.Start(berthd)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := demo.Stop(); err != nil {
			t.Error(err)
		}
		if left, err := os.ReadDir(home); err != nil || len(left) > 0 {
			t.Errorf("the demo has left %v (%v)", left, err)
		}
	}()
	checkDemoAccess(t, demo, berthd.Process.Pid)
	useDemoClient(t, demo)
	p := newPage(t, nil)
	p.do("the printed address signs in", browser.Open(demo.SignIn), browser.See(`button[aria-label="Account menu for tern"]`), browser.SeeText("sample data"))
	checkDemoScreens(p, demo)
	pressDemoButtons(p, demo)
	visitGang(p, demo)
	member := *demo.SignIn
	member.RawQuery = "as=grebe"
	p.do("the lab as a member", browser.Open(&member), browser.See(`button[aria-label="Account menu for grebe"]`), browser.SeeText("figures has been idle since"))
	p.do("whom to ask for a repair", browser.ClickText("Details"), browser.SeeText("Ask a cluster admin to repair it."),
		browser.WaitFor(`!document.body.innerText.includes("Repair…")`))
	repairGPU(p, demo)
}

// repairGPU looks at the offer on each screen that shows the broken GPU, and repairs the GPU.
func repairGPU(p *page, demo *lab.Lab) {
	const offer = `button[aria-label="Repair h100-b/7…"]`
	p.do("the offers", browser.Open(demo.SignIn), browser.ClickText("Details"), browser.See("dialog "+offer),
		browser.Click(`dialog [aria-label="Close"]`), browser.ClickText("Nodes"), browser.See(".node-row "+offer), browser.ClickText("h100-b"))
	p.do("what the repair stops", browser.Click("td "+offer), browser.SeeText("No runs are affected"),
		browser.Click(`dialog input[type="checkbox"]`), setValue("dialog select", "0"), browser.SeeText("Stops now"),
		browser.SeeText("berth admin device repair h100-b/7 --reboot --now"),
		browser.Click(`dialog input[type="checkbox"]`), browser.SeeText("No runs are affected"))
	p.do("the repair", browser.ClickText("Repair h100-b/7"), browser.SeeText("Started repairing"),
		browser.WaitFor(`!document.body.innerText.match(/unhealthy|(?<!Started )repairing/)`))
	if d, err := demo.Client.Devices.Get(p.t.Context(), "h100-b/7"); err != nil || d.RepairOrder == nil || d.RepairOrder.MayReboot || !d.RepairOrder.Deadline.IsZero() {
		p.t.Errorf("want a repair without a reboot and a deadline, got %+v: %v", d, err)
	}
}

func newHomeOfNobody(t *testing.T) string {
	t.Helper()
	home, err := os.MkdirTemp("/tmp", "berth-visitor-")
	if err == nil {
		t.Cleanup(func() { _ = os.RemoveAll(home) })
		err = os.Chown(home, nobody, nobody)
	}
	if err != nil {
		t.Fatal(err)
	}
	return home
}

// checkDemoAccess checks that the demo listens only on the addresses of localhost, and refuses people who haven't seen its output.
func checkDemoAccess(t *testing.T, demo *lab.Lab, pid int) {
	sockets, err := exec.Command("ss", "--listening", "--numeric", "--processes", "--tcp", "--udp", "--unix").CombinedOutput()
	if err != nil {
		t.Fatalf("ss: %v: %s", err, sockets)
	}
	own := slices.DeleteFunc(strings.Split(string(sockets), "\n"), func(line string) bool { return !strings.Contains(line, fmt.Sprintf(",pid=%d,", pid)) })
	ipv6 := "[::1]:" + demo.SignIn.Port()
	own = slices.DeleteFunc(own, func(line string) bool { return strings.Contains(line, " "+ipv6+" ") })
	if len(own) != 1 || !strings.Contains(own[0], " 127.0.0.1:"+demo.SignIn.Port()+" ") {
		t.Errorf("the demo listens on %q", own)
	}
	if thief, err := net.Listen("tcp", ipv6); err == nil {
		thief.Close()
		t.Errorf("another user can listen on %s, and get the secret address from the browser", ipv6)
	}
	for _, path := range []string{"/berth/v1/instances", "/demo/", "/demo/guessed"} {
		answer, err := http.Get(demo.Client.Address() + path)
		if err != nil {
			t.Fatal(err)
		}
		answer.Body.Close()
		if answer.StatusCode < 400 || len(answer.Cookies()) > 0 {
			t.Errorf("%s without a key: %s", path, answer.Status)
		}
	}
}

func useDemoClient(t *testing.T, demo *lab.Lab) {
	dir := t.TempDir()
	for _, c := range []struct{ args, want string }{
		{"ps", "lr-sweep"},
		{"queue", "pretrain-13b"},
		{"status", "GPU 7 on h100-b"},
		{"admin reservation ls", "gpu-course"},
		{"logs curlew/pretrain-7b --tail 20", "loss"},
		{"exec scratch nvidia-smi", "H100"},
		{"job results curlew/pretrain-7b " + dir, ""},
		{"job metrics plover/lr-sweep", "2.1"},
		{"run --image python:3.12 -- touch " + dir + "/touched", "output is simulated"},
	} {
		berth := exec.Command(daemon.Binary("berth"), strings.Fields(c.args)...)
		berth.Env = append([]string{"HOME=" + t.TempDir()}, demo.Env...)
		if out, err := berth.CombinedOutput(); err != nil || !strings.Contains(string(out), c.want) {
			t.Errorf("berth %s: %v, want %q in:\n%s", c.args, err, c.want, out)
		}
	}
	if files, _ := filepath.Glob(dir + "/*"); !slices.Equal(files, []string{dir + "/.berth-results", dir + "/metrics.json"}) {
		t.Errorf("want only the results of the job, got %q", files)
	}
}

// checkDemoScreens runs axe-core on all screens, which have more data here than in other tests.
func checkDemoScreens(p *page, demo *lab.Lab) {
	screens, err := demo.Screens(p.t.Context())
	if err != nil {
		p.t.Fatal(err)
	}
	rules, err := os.ReadFile("../../web/node_modules/axe-core/axe.min.js")
	if err != nil {
		p.t.Fatalf("%v: make build installs the packages of the page", err)
	}
	for _, screen := range screens {
		p.do(screen.Name, chromedp.EmulateViewport(1440, 900), screen.Open)
		p.checkAccessibility(screen.Name, string(rules))
	}
}

func pressDemoButtons(p *page, demo *lab.Lab) {
	open := func(screen string) browser.Step {
		u, _ := url.Parse("/ui/" + screen) // constant
		return browser.Open(demo.SignIn.ResolveReference(u))
	}
	wait := func(name, phase string) {
		if inst, err := demo.Client.Wait(p.t.Context(), name, phase, 5*time.Minute, nil); err != nil {
			p.t.Fatalf("%s isn't %s: %v: %+v", name, phase, err, inst)
		}
	}
	p.do("give the idle notebook back", open(""), browser.SeeText("scratch has been idle since"), browser.SeeText("GPU 7 on h100-b"),
		browser.ClickText("Stop"))
	wait("scratch", "stopped")
	p.do("reserve a GPU", open(""), browser.ClickText("Reserve…"), browser.ClickText("Reserve"),
		browser.WaitFor(`document.querySelectorAll('section.reserved li').length === 2`))
	p.do("a new sweep", open("create?kind=job"), browser.Fill(`input[name="name"]`, "tries"), setValue(`textarea[name="command"]`, "echo {lr} {seed}"),
		setValue(`textarea[name="sweep"]`, "lr = 0.1, 0.01\nseed = 1, 2, 3"), browser.SeeText("The first of 6 jobs"), browser.SeeText("--gpus 1"),
		setValue(`select[name="gpus"]`, ""), browser.ClickText("Submit sweep"), browser.See(`.cell[title^="task 5: lr 0.01, seed 3"]`))
	p.do("a new run", open("create?template=jupyter-notebook"), browser.Fill(`input[name="name"]`, "visit"), browser.ClickText("Create instance"),
		browser.WaitFor(`location.pathname.startsWith("/ui/instances/")`))
	wait("visit", "running")
	p.do("one GPU without a choice", browser.SeeText("with 1 GPU"))
	p.do("a terminal", browser.ClickText("Terminal"), browser.See(`.terminal-frame[data-state="open"]`), browser.SeeText("visit:/home/jovyan$"),
		browser.Fill(".xterm-helper-textarea", "ls\r"), browser.SeeText("train.py"))
}

// visitGang finds a gang in the lists, goes to its members, and stops the whole gang.
func visitGang(p *page, demo *lab.Lab) {
	berth := exec.Command(daemon.Binary("berth"), strings.Fields("run -d ddp --gang 3 --gpus 0 --image python:3.12 -- torchrun train.py")...)
	berth.Env = append([]string{"HOME=" + p.t.TempDir()}, demo.Env...)
	if out, err := berth.CombinedOutput(); err != nil {
		p.t.Fatalf("submit a gang: %v: %s", err, out)
	}
	isAt := func(name string) browser.Step {
		return browser.WaitFor(fmt.Sprintf(`document.querySelector(".instance-aside [aria-current]")?.innerText === %q`, name))
	}
	p.do("one row of costs", browser.ClickText("Costs"), rowsOf(".costs-running", "ddp", 1))
	p.do("one result of Find", browser.Type("/"), hasFocus(".finder input"), browser.Type("ddp-2"), browser.SeeText("Your gang"),
		browser.WaitFor(`document.querySelectorAll("#found li").length === 1`), browser.Type(kb.Escape))
	p.do("one row, and the first", browser.ClickText("Jobs"), browser.SeeText("gang of 3 ranks"), rowsOf("table", "ddp", 1), isFirstRow("ddp"))
	p.do("the whole gang", browser.ClickText("ddp"), browser.SeeText("The tabs below show ddp-0 only."), browser.See(".log-line"))
	p.do("a member of a gang", browser.ClickText("ddp-1"), browser.SeeText("Gang ddp"), isAt("ddp-1"))
	p.do("another member", browser.ClickText("ddp-2"), isAt("ddp-2"))
	p.do("one stop", browser.ClickText("Jobs"), browser.Click(`button[aria-label="More actions for ddp"]`), browser.ClickText("Stop"), browser.SeeText("Stopped ddp."),
		setValue(`input[type="search"]`, "ddp"), browser.WaitFor(`document.querySelector("tbody")?.innerText.includes("Canceled")`), rowsOf("table", "ddp", 1))
	p.do("one deletion", browser.Click(`button[aria-label="More actions for ddp"]`), browser.ClickText("Delete"), browser.SeeText("Files from all ranks"),
		browser.ClickText("Delete ddp"), rowsOf("table", "ddp", 0))
}
