package web

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"

	"berth/model"
	"berth/test/support/browser"
	"berth/test/support/daemon"
)

// reload waits for the new page, so that later steps can't act on the old one.
var reload = chromedp.Steps(browser.Script(`window.isOld = true; location.reload()`), browser.WaitFor(`!window.isOld && !!document.querySelector("main h1")`))

// The ignore files of a repository also apply when the job's code is one of its subdirectories.
func TestJobFromASubdirectory(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	d.Run("up", "nb", "--image", daemon.ImageName, "--memory", "128MiB", "--storage", "16MiB", "--stop-grace", "1s")
	d.Execute("nb", `cd /workspace && echo '*.py' >.gitignore && mkdir -p repo/.git repo/src/conf repo/scratch && cd repo &&
		printf 'secrets.yaml\n/src/conf/prod.json\nscratch/\n' >.gitignore &&
		mkdir .git/info && echo .token >.git/info/exclude &&
		touch src/.token src/train.py src/secrets.yaml src/conf/prod.json src/conf/base.json scratch/try.py`)
	p := newPage(t, d)
	p.signIn(d.Client, "instances/nb?tab=files&path=/workspace/repo/scratch")
	p.do("a directory that git ignores", browser.ClickText("Run as job"), browser.See(`input[name="include try.py"]`))
	d.StopInstance("nb")
	p.do("a job from the stopped instance", setValue(`input[name="code-path"]`, "/workspace/repo/src"), browser.See(`input[name="include train.py"]`),
		browser.Fill(`input[name="name"]`, "train"), smallSizes, setValue(`textarea[name="command"]`, `echo got $(find . -type f | sort) end`),
		browser.ClickText("Submit job"), browser.SeeText("got ./conf/base.json ./train.py end"))
}

// A job gets exactly the files that the form shows, and an upload never overwrites a file without asking.
func TestJobGetsWhatTheFormShows(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	d.Run("up", "nb", "--image", daemon.ImageName, "--memory", "128MiB", "--storage", "16MiB")
	d.Execute("nb", `cd /workspace && mkdir -p v1 v2/lib/.git && touch v1/old.sh && cd v2 && ln -s ../v1 previous &&
		echo creds.json >.gitignore && touch .python-version new.sh token.txt lib/.env lib/.git/config lib/creds.json lib/model.py`)
	p := newPage(t, d)
	p.signIn(d.Client, "instances/nb?tab=files&path=/workspace/v1")
	p.do("another directory", browser.ClickText("Run as job"), browser.SeeText("old.sh"), browser.Fill(`input[name="name"]`, "train"), smallSizes,
		browser.See(`textarea[name="command"]:invalid`), setValue(`textarea[name="command"]`, `echo got $(find . -type f | sort) end`),
		setValue(`input[name="code-path"]`, "/workspace/v2"), browser.Click(`input[name="include token.txt"]`),
		browser.WaitFor(`sessionStorage["berth-create-job"].includes("token.txt")`), reload, browser.SeeText("new.sh"))
	p.do("a mistyped parameter", setValue(`textarea[name="sweep"]`, "lr = 1, 2"), browser.SeeText("doesn't use {lr}"), setValue(`textarea[name="sweep"]`, ""))
	p.do("a link that would break", browser.ClickText("Submit job"), browser.SeeText("Symlink previous points to ../v1"))
	p.do("the job", browser.Click(`input[name="include previous"]`), browser.ClickText("Submit job"), browser.SeeText("got ./.gitignore ./.python-version ./lib/model.py ./new.sh end"))
	p.do("share its results", browser.ClickText("Share"), browser.ClickText("Share results with workspace"), browser.SeeText("Make results private"))
	if job := daemon.RunJSON[model.Instance](d, "get", "train"); job.ResultsAccess != "members" {
		t.Errorf("results access is %q", job.ResultsAccess)
	}

	dir := p.writeFiles("laptop", map[string]string{"notes.txt": "old"})
	p.do("the listing", browser.Open(p.address("instances/nb?tab=files&path=/workspace/v1")), browser.SeeText("old.sh"))
	d.Execute("nb", "echo new >/workspace/v1/notes.txt")
	p.do("a file that's newer than the listing", chromedp.SetUploadFiles(`input[aria-label="Upload files"]`, []string{filepath.Join(dir, "notes.txt")}),
		browser.SeeText("already contains notes.txt"))

	p.do("a folder", browser.Open(p.address("create?kind=job")), browser.Fill(`input[name="name"]`, "stale"), setValue(`textarea[name="command"]`, "true"),
		setValue(`select[name="code"]`, "computer"), browser.SeeText("Choose folder"),
		chromedp.SetUploadFiles(`input[aria-label="Choose folder"]`, []string{dir}), browser.SeeText("Found 1 file"))
	if err := os.Remove(filepath.Join(dir, "notes.txt")); err != nil {
		t.Fatal(err)
	}
	p.do("a folder that changed", browser.ClickText("Submit job"), browser.SeeText("Choose the folder again."))
}

// The form says that it ignores berth.yaml, and leads to a terminal where the CLI reads it.
func TestFormOffersTheCLIForBerthYAML(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	d.Run("up", "nb", "--image", daemon.ImageName, "--cpus", "0.5", "--memory", "256MiB", "--storage", "16MiB", "--stop-grace", "1s")
	d.Execute("nb", `mkdir "/workspace/my code" && cd "/workspace/my code" && touch train.py .python-version .envrc &&
		printf 'cpus: 0.1\nmemory: 128MiB\nstorage: 16MiB\nenv: [SOURCE=yaml]\n' >berth.yaml`)
	p := newPage(t, d)

	p.signIn(d.Client, "create?kind=job")
	dir := p.writeFiles("laptop", map[string]string{"berth.yaml": "gpus: 1", "train.py": ""})
	p.do("a local folder", setValue(`select[name="code"]`, "computer"), browser.SeeText("Choose folder"),
		chromedp.SetUploadFiles(`input[aria-label="Choose folder"]`, []string{dir}), browser.SeeText("This form ignores berth.yaml"))
	p.checkWindows("yaml-in-folder")
	p.do("a notebook that can submit jobs", browser.ClickText("Start a notebook"), browser.SeeText("--api jobs"),
		browser.SeeText("Process limit"), browser.Script(`document.querySelector("fieldset.others").scrollIntoView()`))
	p.checkWindows("advanced-options")

	p.do("a directory in a notebook", browser.Open(p.address("instances/nb?tab=files&path=/workspace/my+code")),
		browser.ClickText("Run as job"), browser.ClickText("Allow jobs"), browser.SeeText("Restart nb"))
	p.checkWindows("yaml-in-notebook")
	d.Run("restart", "nb", "--wait")

	p.do("the terminal", browser.ClickText("Open terminal"), browser.SeeText("cd '/workspace/my code' && berth run"),
		browser.Script(`document.querySelector('.xterm-helper-textarea').focus()`),
		browser.Type("first --trust -- env | grep SOURCE=\r"), browser.SeeText("SOURCE=yaml"))
}
