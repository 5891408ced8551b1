package web

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"berth/model"
	"berth/test/support/browser"
	"berth/test/support/daemon"
)

// The output of a program is text with colours and never HTML. The output of the next run follows below,
// so that a reader doesn't lose the place.
func TestOutput(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	d.CreateTemplate(model.Template{
		Name: "talk", Spec: model.Spec{Image: daemon.ImageName, StopGrace: new(int64(1)),
			Command: daemon.Shell(`printf '\033[31mloss\033[0m 0.5 <b>bold</b>\nWARNING: slow disk\nValueError: bad batch\n'; sleep 1000`)},
		Kind: model.KindInteractive,
	})
	inst := d.Create("nb", "talk")
	d.WaitFor("nb", "running")
	p := newPage(t, d)
	p.signIn(d.Client, "instances/"+inst.ID)
	p.do("the output", browser.SeeText("loss 0.5 <b>bold</b>"), browser.See(".log .c1"))
	p.do("a search", browser.Fill(`.log-tools input[type="search"]`, "LOSS"), browser.SeeText("1 match"), browser.See(".log mark"))
	p.do("number, time and level", browser.WaitFor(`/^2\d\d:\d\d:\d\dwarningWARNING: slow disk$/.test(document.querySelector(".log .is-warning").textContent)`),
		browser.WaitFor(`[...document.querySelectorAll(".log .from-berth")].some((line) => line.textContent.includes("Placed on"))`))
	p.do("the filter", browser.ClickText("Errors 1"), browser.WaitFor(
		`[...document.querySelectorAll(".log-line > span")].map((line) => line.textContent).join() === "ValueError: bad batch"`),
		browser.ClickText("All"))
	p.do("the download", browser.Script(
		`fetch(document.querySelector(".log-tools a[download]").href).then((answer) => answer.text()).then((text) => { window.log = text })`),
		browser.WaitFor(`window.log.endsWith("slow disk\nValueError: bad batch\n")`))
	p.do("a restart", choose("Restart"), browser.ClickText("Restart nb"), browser.SeeText("nb restarted"),
		browser.WaitFor(`document.querySelector('.log').innerText.match(/loss/g).length === 2`))
}

// Files go up and come down, also while the instance is stopped.
func TestFiles(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	d.CreateTemplate(model.Template{
		Name: "disk", Spec: model.Spec{Image: daemon.ImageName, StopGrace: new(int64(1)), VolumePath: "/data"}, Kind: model.KindInteractive,
	})
	inst := d.Create("nb", "disk")
	d.WaitFor("nb", "running")
	name := "größe & <i>.txt"
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, []byte("42 berths"), 0o600); err != nil {
		t.Fatal(err)
	}
	link := `.files a[download="` + name + `"]`
	p := newPage(t, d)
	p.signIn(d.Client, "instances/"+inst.ID+"?tab=files&path=/data")
	p.do("the upload", browser.ClickText("Upload files"), chromedp.SetUploadFiles(`input[aria-label="Upload files"]`, []string{file}), browser.See(link))
	if content := d.Execute("nb", "cat '/data/"+name+"'"); content != "42 berths" {
		t.Errorf("uploaded %q", content)
	}
	p.do("the same name again", chromedp.SetUploadFiles(`input[aria-label="Upload files"]`, []string{file}),
		browser.SeeText("Replace existing files?"), browser.ClickText("Cancel"))

	d.StopInstance("nb")
	p.do("the download", browser.SeeText("Stopped"), browser.ClickText("Refresh"), browser.WaitFor(`(() => {
		const link = document.querySelector('`+link+`');
		if (link && !window.content) fetch(link.href).then((answer) => answer.text()).then((text) => (window.content = text));
		return window.content === "42 berths";
	})()`))
}

// An upload asks before the page is closed, and reports its failure on whichever screen the user has gone to.
func TestFailedUploadIsReported(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	d.Run("up", "nb", "--image", daemon.ImageName, "--memory", "128MiB", "--storage", "16MiB")
	p := newPage(t, d)
	dir := p.writeFiles("laptop", map[string]string{"big.bin": strings.Repeat("x", 17<<20)})
	const mayLeave = `dispatchEvent(new Event("beforeunload", { cancelable: true }))`
	p.signIn(d.Client, "instances/nb?tab=files&path=/workspace")
	p.do("an upload that waits", browser.Script(`{
		const send = XMLHttpRequest.prototype.send;
		XMLHttpRequest.prototype.send = function (body) { window.resume = () => send.call(this, body) };
	}`), browser.See(`input[aria-label="Upload files"] + *`), chromedp.SetUploadFiles(`input[aria-label="Upload files"]`, []string{filepath.Join(dir, "big.bin")}),
		browser.SeeText("Uploading big.bin"), browser.WaitFor("!"+mayLeave))
	p.do("its failure", browser.ClickText("Jobs"), browser.WaitFor(`!document.querySelector("progress")`), browser.Script(`resume()`),
		browser.SeeText("Couldn't upload big.bin"), browser.SeeText("no space left on device"), browser.WaitFor(mayLeave))
}

// An instance shows its secrets, and one whose secret was deleted can start again without it.
func TestRemoveASecret(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	for _, name := range []string{"HF_TOKEN", "WANDB_API_KEY"} {
		d.RunWithInput("value-of-"+name, "secret", "set", name)
	}
	d.Run("up", "nb", "--image", daemon.ImageName, "--memory", "128MiB", "--storage", "16MiB", "--stop-grace", "1s",
		"--secret", "HF_TOKEN", "--secret", "WANDB_API_KEY")
	d.StopInstance("nb")
	d.Run("secret", "rm", "WANDB_API_KEY")
	p := newPage(t, d)
	p.signIn(d.Client, "instances/nb")
	p.do("the removal", browser.SeeText("HF_TOKEN, WANDB_API_KEY"), choose("Edit"), setValue(`select[name="removed-secret"]`, "WANDB_API_KEY"),
		browser.ClickText("Save"), browser.WaitFor(`!document.querySelector("dialog[open]")`), browser.ClickText("Start"), browser.SeeText("Running"))
	d.WaitFor("nb", "running")
	if got := strings.TrimSpace(d.Execute("nb", `echo "$HF_TOKEN,$WANDB_API_KEY"`)); got != "value-of-HF_TOKEN," {
		t.Errorf("the secrets are %q", got)
	}
}

// Other members of the workspace see how the instance is doing, and nothing that the server would refuse.
func TestInstanceOfAnotherUser(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	inst := d.Create("nb", "demo")
	d.WaitFor("nb", "running")
	p := newPage(t, d)
	p.signIn(d.As("mary", model.RoleMember), "instances/"+inst.ID)
	p.do("the screen", browser.SeeText("Running"), browser.ClickText("History"), browser.SeeText("Run 1"),
		browser.WaitFor(`!document.body.innerText.match(/Stop|Share|•••|Connect|Terminal|Log|View logs/) && document.querySelectorAll(".tabs a").length === 2`))

	d.CreateInstance("shared", "demo", func(r *model.CreateInstanceRequest) {
		r.WebAccess, r.Ports = model.WebMembers, []model.Port{{Name: "web", Number: "8080", Protocol: "HTTP"}}
	})
	p.do("a page for members", browser.Open(p.address("instances/"+d.WaitFor("shared", "running").ID)), browser.SeeText("Open web app"),
		browser.See(`a[href="/ui/open?app=shared"]`))

	// A read-only key of an owner of the workspace sees as little as another member. The page creates the key
	// within the limits of the signed-in key.
	d.Key("olga", model.RoleOwner)
	q := newPage(t, d)
	q.signIn(d.WithKey(daemon.RunJSON[model.IssuedKey](d, "key", "create", "--all", "--user", "olga", "--ttl", "24h").Secret), "people")
	q.do("a revocation can keep what the key has issued", browser.ClickText("API keys"), browser.ClickText("Revoke"), browser.SeeText("Keep issued credentials"),
		browser.Script(`document.querySelector('dialog input[type=checkbox]').click()`), browser.SeeText("--keep-issued"),
		browser.WaitFor(`[...document.querySelectorAll("dialog p")].every((p) => p.scrollWidth <= p.clientWidth)`)) // the warning is not cut off
	q.do("no revocation", browser.Script(`document.querySelector('dialog').close()`), browser.WaitFor(`!document.querySelector('dialog')`))
	q.do("the form", browser.ClickText("Create key"), browser.Script(`document.querySelector('dialog input[type=checkbox]').click()`),
		browser.SeeText("Also allow reading logs"))
	q.do("the key", browser.Script(`document.querySelector('dialog footer button').click()`), browser.SeeText("This key expires"))
	q.do("the read-only session", browser.Script(
		`fetch('/ui/session', {method: 'POST', body: JSON.stringify({key: document.querySelector('dialog').innerText.match(/berth_\w+/)[0]})})
		.then(() => { window.isSignedIn = true })`), browser.WaitFor(`window.isSignedIn`),
		browser.Open(q.address("instances/"+inst.ID)), browser.SeeText("Running"), browser.ClickText("History"), browser.SeeText("Run 1"),
		browser.WaitFor(`!document.body.innerText.match(/Stop|Share|•••|Connect|Terminal|Log|View logs/) && document.querySelectorAll(".tabs a").length === 2`))
}

// A job without enough memory gets more with one click, and finds its files again. A change of the running job says what
// waits for the next start.
func TestMoreMemory(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	d.Run("admin", "price", "set", "cpu", "10")
	d.Run("workspace", "set", "default", "--spending-limit", "15")
	d.Run("run", "-d", "train", "--image", daemon.ImageName, "--cpus", "1", "--memory", "128MiB", "--storage", "16MiB", "--",
		"echo started >>/workspace/log; dd if=/dev/zero of=/dev/null bs=170M count=1 || exit 3; echo done after $(wc -l </workspace/log) starts; sleep 1000")
	inst := d.WaitStatus("train", model.StatusFailed, model.ReasonChildOOM)
	p := newPage(t, d)
	p.signIn(d.Client, "instances/"+inst.ID)
	p.do("the advice", browser.SeeText("berth start train --memory 256MiB"))
	p.do("the button", browser.ClickText("Start with 256 MiB of memory"), browser.SeeText("done after 2 starts"))
	p.do("the end by the budget",
		browser.WaitFor(`/the spending limit for workspace default (runs|is projected to run) out/.test(document.body.innerText)`),
		browser.SeeText("workspace set default --spending-limit"))

	replace := func(name, text string) {
		input := `input[name="` + name + `"]`
		p.do("the new "+name, browser.See(input), browser.Script(`document.querySelector('`+input+`').select()`), browser.Fill(input, text))
	}
	p.do("the dialog", browser.SeeText("Running"), choose("Edit"))
	replace("memory", "0.5")
	replace("max-duration", "8")
	p.do("the change", browser.ClickText("Save"), browser.SeeText("Pending changes: memory 256 MiB → 512 MiB."))

	// The receiver of the job finds its files too.
	bob := d.As("bob", model.RoleMember)
	d.Run("stop", "train", "--wait")
	d.Run("transfer", "train", "--to", "bob")
	given, err := bob.StartInstance(t.Context(), "train")
	if err != nil {
		t.Fatal(err)
	}
	p.do("the run of the receiver", browser.Open(p.address("instances/"+given.ID)), browser.SeeText("done after 3 starts"))
}
