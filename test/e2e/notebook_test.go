package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"berth/model"
	"berth/test/support/browser"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/tier"
)

// jupyter imports the Jupyter image with the given import options. The first call builds the
// image.
func (d *daemon) jupyter(options ...string) {
	d.T.Helper()
	archive, err := filepath.Abs("../../build/jupyter.tar")
	if err != nil {
		d.T.Fatal(err)
	}
	if _, err := os.Stat(archive); err != nil {
		build := exec.Command("go", "run", "./test/tools/jupyter-image", "-o", archive)
		build.Dir = "../.."
		if out, err := build.CombinedOutput(); err != nil {
			d.T.Fatalf("build the image: %v\n%s", err, out)
		}
	}
	d.Run(append([]string{"image", "import", archive}, options...)...)
}

// newBrowser starts a browser that ends with the test.
func newBrowser(t *testing.T) *browser.Browser {
	t.Helper()
	b, err := browser.New(browser.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return b
}

// browse runs steps in the browser. After a failure, a screenshot of the page is saved.
func browse(t *testing.T, b *browser.Browser, what string, steps ...browser.Step) {
	t.Helper()
	if err := b.Do(steps...); err != nil {
		picture := "build/" + t.Name() + "-failed.png"
		t.Fatalf("%s: %v (%s shows the page: %v)", what, err, picture, b.Screenshot("../../"+picture))
	}
}

// exampleInstance is the example request of the exalsius page in the documentation, with
// another image and a smaller volume, because the test host may not have 100 GiB of free disk
// space.
var exampleInstance = []string{
	"--description", "My machine learning workspace", "-t", "jupyter-notebook", "--var", "notebook_port=8888", "--var", "image=jupyter:latest",
	"--gpus", "1", "--gpu-type", "A100", "--cpus", "4", "--memory", "16GiB", "--storage", "1GiB",
}

const nb = "my-jupyter-workspace"

// installPackage is a script that builds and installs a Debian package with a program.
const installPackage = `set -e
mkdir -p /tmp/hello/DEBIAN /tmp/hello/usr/bin
printf 'Package: hello-berth\nVersion: 1\nArchitecture: all\nMaintainer: berth\nDescription: a program\n' >/tmp/hello/DEBIAN/control
printf '#!/bin/sh\necho hello\n' >/tmp/hello/usr/bin/hello-berth
chmod 755 /tmp/hello/usr/bin/hello-berth
dpkg-deb --build /tmp/hello /tmp/hello.deb
sudo apt-get install -y /tmp/hello.deb 2>&1`

// TestNotebook opens two notebooks of one daemon, because the import of Jupyter takes long.
func TestNotebook(t *testing.T) {
	tier.Full(t, "ui")
	t.Parallel()
	d := newDaemon(t, "--node-cpu-milli", "8000", "--node-memory-mib", "65536", "--node-storage-mib", "204800")
	d.Up()
	d.jupyter()
	d.openAtPort(t)
	d.openByName(t)
}

// openAtPort does what a researcher does in the first hour: create a notebook with a GPU, open the
// notebook at its published port in a browser with its token, run a cell, install a package, and find the saved file and
// the installed program after a stop and a start.
func (d *daemon) openAtPort(t *testing.T) {
	t.Helper()
	r := d.RunWithInput("", append([]string{"up", nb, "--access", "port:notebook=public"}, exampleInstance...)...)
	if r.Code != 0 {
		t.Fatalf("create: exit code %d\n%s%s", r.Code, r.Stdout, r.Stderr)
	}
	// The status "running" means that the page answers, so the first request must succeed.
	first := d.endpoint()
	wantText(t, r.Stdout+r.Stderr, first.String())
	wantAnswer(t, first)
	d.notebookLimits()
	d.Run("exec", nb, "--", "sh", "-c", installPackage)
	d.Run("exec", nb, "--", "sh", "-c", "rsync --version && git --version && curl --version && python3 -c 'import ensurepip'")

	bare := *first // without the token, Jupyter shows the login page
	bare.RawQuery = ""
	b := newBrowser(t)
	browse(t, b, "without its token, the login of Jupyter", browser.Open(&bare), browser.See("#password_input"))
	browse(t, b, "with its token, the files", browser.Open(first), browser.See("#new-dropdown-button"))
	newNotebook(t, b)
	saved := d.notebookFile()
	if !strings.Contains(saved, "print(6*7)") || !strings.Contains(saved, `"42\n"`) {
		t.Errorf("the file in the container: %s", saved)
	}
	if err := b.Screenshot("../../build/notebook.png"); err != nil {
		t.Error(err)
	}

	d.Run("stop", nb, "--wait")
	d.wantRefused(first.Host)
	d.Run("start", nb, "--wait")
	again := d.endpoint()
	equal(t, "the page after stop and start", again.String(), first.String())
	wantAnswer(t, again)
	equal(t, "the notebook after stop and start", d.notebookFile(), saved)
	equal(t, "the installed program after stop and start", d.Run("exec", nb, "--", "hello-berth"), "hello\n")
	// A new tab is needed, because the first tab asks for a confirmation before its page is
	// left.
	if err := b.NewTab(); err != nil {
		t.Fatal(err)
	}
	browse(t, b, "the notebook, with its output", browser.Open(again.JoinPath("notebooks/Untitled.ipynb")),
		browser.WaitFor(`document.querySelector('.output_area .output_stdout pre')?.innerText.trim() === '42'`))
}

// endpoint returns the URL of the notebook as berth shows the URL.
func (d *daemon) endpoint() *url.URL {
	d.T.Helper()
	access := testdaemon.RunJSON[struct {
		Endpoints []model.Endpoint
		Secrets   map[string]string `json:"secret_values"`
	}](d.Daemon, "get", nb, "--show-secrets")
	if len(access.Endpoints) != 1 || access.Secrets["token"] == "" {
		d.T.Fatalf("access: %+v", access)
	}
	u, err := url.Parse(access.Endpoints[0].URL)
	if err != nil || u.Query().Get("token") != access.Secrets["token"] {
		d.T.Fatalf("the page %s has another token than %s (%v)", access.Endpoints[0].URL, access.Secrets["token"], err)
	}
	return u
}

// wantRefused waits until no server listens on a published port.
func (d *daemon) wantRefused(address string) {
	d.T.Helper()
	d.Eventually("the port is closed", func(context.Context) error {
		conn, err := net.DialTimeout("tcp", address, time.Second)
		switch {
		case err == nil:
			_ = conn.Close()
			return errors.New("it answers")
		case !errors.Is(err, syscall.ECONNREFUSED):
			return err
		}
		return nil
	})
}

// wantAnswer checks that the server answers with a page.
func wantAnswer(t *testing.T, page *url.URL) {
	t.Helper()
	r, err := (&http.Client{Timeout: testdaemon.Patience}).Get(page.String())
	if err != nil {
		t.Fatal(err)
	}
	_, err = io.Copy(io.Discard, r.Body)
	if err = errors.Join(err, r.Body.Close()); err != nil || r.StatusCode != http.StatusOK {
		t.Errorf("%s: %s (%v)", page, r.Status, err)
	}
}

// notebookLimits checks the user, the working directory and the resource limits of a process in
// the container.
func (d *daemon) notebookLimits() {
	d.T.Helper()
	said := d.Run("exec", nb, "--", "sh", "-c",
		`id -un; id -u; echo $HOME; stat -c %U "$HOME"; grep " $HOME " /proc/self/mountinfo | grep -c ext4; ls /dev | grep -c '^nvidia[0-9]'`)
	equal(d.T, "user, home and GPUs", strings.Join(strings.Fields(said), " "), "jovyan 1000 /home/jovyan jovyan 1 1")
	run := testdaemon.RunJSON[model.Instance](d.Daemon, "get", nb).Run
	var quota, period int
	cgroup := testdaemon.CgroupOf(d.T, "cpu", run)
	if raw, err := os.ReadFile(cgroup + "/cpu.max"); err == nil {
		if _, err = fmt.Sscan(string(raw), &quota, &period); err != nil {
			d.T.Fatal(err)
		}
	} else {
		quota, period = number(d.T, cgroup+"/cpu.cfs_quota_us"), number(d.T, cgroup+"/cpu.cfs_period_us")
	}
	if quota != 4*period {
		d.T.Errorf("the quota is %d µs in %d, not 4 cores", quota, period)
	}
}

func number(t *testing.T, path string) (n int) {
	t.Helper()
	raw, err := os.ReadFile(path)
	if err == nil {
		_, err = fmt.Sscan(string(raw), &n)
	}
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// newNotebook creates a notebook in the browser, runs a cell, and saves the notebook.
func newNotebook(t *testing.T, b *browser.Browser) {
	t.Helper()
	browse(t, b, "the menu of new files", browser.Click("#new-dropdown-button"), browser.See("#kernel-python3 a"),
		// The script makes Jupyter open the notebook in the same tab, because the test can't
		// follow a new tab.
		browser.Script(`window.open = () => window`), browser.Click("#kernel-python3 a"))
	browse(t, b, "an idle kernel", browser.WaitFor(`location.pathname.endsWith('/Untitled.ipynb')`),
		browser.See(".kernel_idle_icon"), browser.See(".cell .CodeMirror"))
	browse(t, b, "a cell is run", browser.Click(".cell .CodeMirror"), browser.Type("print(6*7)"),
		chromedp.KeyEvent("\r", chromedp.KeyModifiers(chromedp.ModifierShift)),
		browser.WaitFor(`document.querySelector('.output_area .output_stdout pre')?.innerText.trim() === '42'`))
	browse(t, b, "saved", browser.Type(kb.Escape), browser.Type("s"),
		browser.WaitFor(`Jupyter.notebook.dirty === false`))
}

// notebookFile returns the saved notebook file on the volume.
func (d *daemon) notebookFile() string {
	d.T.Helper()
	raw := d.Run("exec", nb, "--", "cat", "/home/jovyan/Untitled.ipynb")
	if !json.Valid([]byte(raw)) {
		d.T.Fatalf("the saved notebook is incomplete: %q", raw)
	}
	return raw
}
