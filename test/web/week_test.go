package web

import (
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/chromedp/chromedp"

	"berth/model"
	"berth/test/support/browser"
	"berth/test/support/daemon"
	"berth/test/support/membucket"
)

// trainScript logs a loss curve, and prints what the job was given.
const trainScript = `import json, os, sys
with open(os.environ["BERTH_RESULTS"] + "/metrics.json", "w") as out:
    for step in range(200):
        print(json.dumps({"step": step, "loss": 0.2 + 2 / (1 + step * float(sys.argv[1]))}), file=out)
print("files:", *sorted(os.listdir()), "| token length:", len(os.environ.get("HF_TOKEN", "")))
`

// A student works for a week without a terminal. build/web has a picture of each screen.
// test/faults.TestUIContinuesOnAnotherNode covers the day her node dies.
func TestStudentsWeek(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "a")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	bucket := httptest.NewServer(&membucket.Server{})
	t.Cleanup(bucket.Close)
	d := daemon.New(t)
	d.Up()
	d.Run("admin", "cluster", "set", "--bucket", bucket.URL+"/berth")
	jupyter, err := filepath.Abs("../../build/jupyter.tar")
	if err != nil {
		t.Fatal(err)
	}
	d.Run("image", "import", jupyter, "--name", "quay.io/jupyter/pytorch-notebook:cuda12-latest") // it has Python, but no PyTorch
	p := newPage(t, d)
	p.do("sign in", browser.Open(p.address("")), browser.Fill(`input[name="key"]`, d.Key("anna", model.RoleMember)), browser.ClickText("Sign in"))
	p.workInNotebook()
	p.runNotebookCode()
	p.runLocalFolder()
	p.compareJobs()
	p.restoreThesis()
	p.do("delete the secret", browser.Open(p.address("people?tab=secrets")), browser.ClickText("Delete"), browser.ClickText("Delete HF_TOKEN"),
		browser.SeeText("No secrets in"))
	p.do("help", browser.ClickText("Help"), browser.ClickText("Use the web UI"), browser.SeeText("Run your code as a job"))
	p.checkWindows("help")
	p.do("a link to a section", browser.ClickText("idle timeout"), browser.WaitFor(`location.hash === "#idle-timeout" && !!document.querySelector("#idle-timeout")`))
}

var smallSizes = chromedp.Steps(setValue(`input[name="memory"]`, "0.5"), setValue(`input[name="storage"]`, "0.125"))

// writeFiles returns the path of a new directory with the given files.
func (p *page) writeFiles(name string, files map[string]string) string {
	p.t.Helper()
	dir, all := filepath.Join(p.t.TempDir(), name), fstest.MapFS{}
	for name, text := range files {
		all[name] = &fstest.MapFile{Data: []byte(text)}
	}
	if err := os.CopyFS(dir, all); err != nil {
		p.t.Fatal(err)
	}
	return dir
}

// upload adds a file in the Files tab.
func (p *page) upload(name, text string) {
	p.t.Helper()
	file := filepath.Join(p.writeFiles("laptop", map[string]string{name: text}), name)
	p.do("upload "+name, browser.ClickText("Files"), browser.SeeText("Upload files"), chromedp.SetUploadFiles(`input[aria-label="Upload files"]`, []string{file}),
		browser.See(fmt.Sprintf(`.files a[download=%q]`, name)))
}

// hasContent downloads a file that the current tab lists.
func hasContent(name, want string) browser.Step {
	link := fmt.Sprintf(`.tab:not([hidden]) .files a[download=%q]`, name)
	return chromedp.Steps(browser.See(link),
		browser.Script(fmt.Sprintf(`window.text = undefined; fetch(document.querySelector(%q).href).then((r) => r.text()).then((t) => { window.text = t })`, link)),
		browser.WaitFor(fmt.Sprintf(`window.text === %q`, want)))
}

// inJupyter runs Python in a new notebook, and returns to the instance's screen.
func (p *page) inJupyter(code string) {
	p.t.Helper()
	p.do("open Jupyter", browser.SeeText("Open notebook"), browser.Script(`location = document.querySelector(".head a.primary").href`),
		browser.Click("#new-dropdown-button"), browser.See("#kernel-python3 a"), browser.Script(`window.open = () => window`), browser.Click("#kernel-python3 a"),
		browser.WaitFor(`location.pathname.endsWith(".ipynb")`), browser.See(".kernel_idle_icon"), browser.See(".cell .CodeMirror"))
	p.do("run a cell", browser.Script(fmt.Sprintf(`Jupyter.notebook.get_cell(0).set_text(%q); Jupyter.notebook.execute_all_cells()`, code+"\nprint(6 * 7)")),
		browser.WaitFor(`document.querySelector(".output_stdout pre")?.innerText.trim() === "42"`),
		browser.Script(`window.onbeforeunload = null`), browser.Open(p.address("instances/nb")))
}

func (p *page) workInNotebook() {
	p.t.Helper()
	p.do("a notebook with the defaults", browser.ClickText("New run"), browser.SeeText("Jupyter and PyTorch"), browser.Fill(`input[name="name"]`, "nb"),
		smallSizes, browser.SeeText("Starts now"), browser.ClickText("Create instance"))
	p.inJupyter(`import os
os.makedirs("lib/données"); open("lib/run.sh", "w").write("#!/bin/sh\nexec python3 train.py 0.1\n"); os.chmod("lib/run.sh", 0o755)
os.symlink("lib/run.sh", "go"); open("thesis.txt", "w").write("chapter 1")`)
	p.upload("train.py", trainScript)
	p.do("back up", browser.ClickText("Backups"), browser.SeeText("No backups yet"), browser.ClickText("Back up now"), browser.SeeText("Browse"))
	p.checkWindows("backups")
}

func (p *page) runNotebookCode() {
	p.t.Helper()
	p.do("the job form", browser.ClickText("Files"), browser.ClickText("Run as job"), browser.Fill(`input[name="name"]`, "first"), smallSizes,
		setValue(`textarea[name="command"]`, "./go"), browser.Click(`input[name="include thesis.txt"]`), browser.Click(`input[name="include Untitled.ipynb"]`),
		browser.SeeText("--image quay.io/jupyter/pytorch-notebook"))
	p.do("a secret", browser.ClickText("Environment, secrets, and storage"), browser.ClickText("Add secret"),
		browser.Fill(`[name="secret-name"]`, "HF_TOKEN"), setValue(`[name="secret-value"]`, "hf_0123456789\n"), browser.ClickText("Save secret"),
		browser.SeeText("--secret HF_TOKEN"), browser.WaitFor(`!JSON.stringify(sessionStorage).includes("hf_0123")`))
	p.checkWindows("job-form")
	p.do("the job", browser.ClickText("Submit job"), browser.SeeText("finished successfully"),
		browser.SeeText("files: go lib train.py | token length: 13"), browser.See(".metric-chart path"))
	p.checkWindows("job")
	p.do("the secret in her notebook", browser.Open(p.address("instances/nb")), choose("Edit"), browser.SeeText("HF_TOKEN"),
		setValue(`select[name="secret"]`, "HF_TOKEN"), browser.ClickText("Save"), browser.SeeText("Pending changes: secret HF_TOKEN"))
	p.do("her secrets", browser.Open(p.address("people?tab=secrets")), browser.SeeText("HF_TOKEN"))
	p.checkWindows("secrets")
}

func (p *page) runLocalFolder() {
	p.t.Helper()
	dir := p.writeFiles("my thesis", map[string]string{"train.py": trainScript, "bin/go": "#!/bin/sh\nexec python3 train.py 0.02\n",
		".gitignore": "*.pt\n", "model.pt": "weights", ".env": "TOKEN=1", ".git/config": "token", "venv/pyvenv.cfg": ""})
	p.do("no folder yet", browser.Open(p.address("create?kind=job")), browser.Fill(`input[name="name"]`, "second"), smallSizes,
		setValue(`textarea[name="command"]`, "bin/go"), setValue(`select[name="code"]`, "computer"), browser.SeeText("Choose folder"),
		browser.ClickText("Submit job"), browser.SeeText("No code selected"))
	p.do("a folder", chromedp.SetUploadFiles(`input[aria-label="Choose folder"]`, []string{dir}), browser.SeeText("Found 4 files"),
		browser.ClickText("Submit job"), browser.SeeText("finished successfully"), browser.SeeText("files: .gitignore bin train.py | token length: 0"))
}

func (p *page) compareJobs() {
	p.t.Helper()
	p.do("compare", browser.ClickText("Compare"), browser.Click(`button[aria-label="Add first"]`), browser.SeeText("loss by step"),
		browser.WaitFor(`document.querySelectorAll(".metric-chart path").length === 2`), browser.SeeText("0.2957"), browser.SeeText("0.6016"))
	p.checkWindows("compare")
}

func (p *page) restoreThesis() {
	p.t.Helper()
	p.do("her notebook", browser.Open(p.address("instances/nb")))
	p.inJupyter(`import os; os.remove("thesis.txt"); open("notes.txt", "w").write("written after the backup")`)
	p.do("yesterday's file", browser.ClickText("Backups"), browser.ClickText("Browse"), hasContent("thesis.txt", "chapter 1"))
	p.checkWindows("backup-files")
	p.do("a directory in the backup", browser.ClickText("lib/"), browser.SeeText("données/"), browser.SeeText("Backup from"))
	p.do("the question", browser.ClickText("Restore…"), browser.SeeText("This stops all processes in nb first"))
	p.checkWindows("restore")
	p.do("restore", browser.ClickText("Restore and start"), browser.SeeText("Restoring nb"), browser.SeeText("across 2 runs"), browser.SeeText("Open notebook"),
		browser.ClickText("Files"), hasContent("thesis.txt", "chapter 1"))
	p.do("newer files aren't lost", browser.ClickText("Backups"), browser.ClickText("Browse old files"), hasContent("notes.txt", "written after the backup"))
}

// checkWindows checks the current screen wide and narrow, light and dark, and saves a picture of each.
func (p *page) checkWindows(screen string) {
	p.t.Helper()
	rules, err := os.ReadFile("../../web/node_modules/axe-core/axe.min.js")
	if err != nil {
		p.t.Fatal(err)
	}
	for _, width := range []int64{390, 1440} {
		for _, theme := range []string{"dark", "light"} {
			name := strings.Join([]string{"week", screen, fmt.Sprint(width), theme}, "-")
			p.do(name, chromedp.EmulateViewport(width, 1100), browser.PreferTheme(theme), browser.WaitFor(`!document.querySelector("main .bone")`))
			p.checkLook(name)
			p.checkAccessibility(name, string(rules))
			if err := p.b.Screenshot("../../build/web/" + name + ".png"); err != nil {
				p.t.Error(err)
			}
		}
	}
}
