package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"berth/model"
	"berth/test/support/browser"
	"berth/test/support/tier"
)

// These tests use the templates in docs/examples as their opening comments say. They replace only the image and the
// size of the volume.

// createExampleTemplate creates a template, with the lab's programs as its image. It returns the commands that follow
// "berth template create" in the template's comment.
func (l *serviceLab) createExampleTemplate(file string) []string {
	l.T.Helper()
	text := string(l.read("../../docs/examples/" + file))
	l.write("apps/"+file, text)

	image := regexp.MustCompile(`(?m)^image: (\S+)`).FindStringSubmatch(text)[1]
	l.importImage(image, map[string][]byte{})

	var commands []string
	for _, match := range regexp.MustCompile(`(?m)^#   (berth .*)$`).FindAllStringSubmatch(text, -1) {
		commands = append(commands, match[1])
	}

	// Only a cluster admin can create a template.
	admin := &person{l.daemon, l.home, l.Key("root", model.RoleClusterAdmin)}
	admin.sh("apps", commands[0])
	return commands[1:]
}

// useAsTrainScript renames a script in the directory "apps" to train.py.
func (l *serviceLab) useAsTrainScript(name string) {
	l.T.Helper()
	dir := filepath.Join(l.home, "apps")
	if err := os.Rename(filepath.Join(dir, name), filepath.Join(dir, "train.py")); err != nil {
		l.T.Fatal(err)
	}
}

func TestMarimoTemplate(t *testing.T) {
	tier.Full(t, "services")
	t.Parallel()
	l := newWebAppLab(t, webAppVenv(t))
	commands := l.createExampleTemplate("marimo.yaml")
	l.runWithShare("apps", commands[0], smallVolume)
	l.sh("apps", "berth cp marimo_notebook.py nb:/workspace/")

	// marimo ignores a click until it has connected to its kernel.
	const keepRunning = `void setInterval(() => document.querySelector('[data-testid="run-button"]')?.click(), 3000)`

	// The list of files comes from a POST, and the cell's output comes through a WebSocket.
	browse(t, l.openWebApp("nb"), "run a cell",
		browser.SeeText("marimo_notebook.py"),
		browser.Script(`location.search = '?file=marimo_notebook.py'`),
		browser.SeeText("6 * 7"),
		browser.Script(keepRunning),
		browser.SeeText("the answer is 42"),
	)
}

func TestTensorBoardTemplate(t *testing.T) {
	tier.Full(t, "services")
	t.Parallel()
	l := newWebAppLab(t, webAppVenv(t))
	l.useAsTrainScript("write_events.py")
	commands := l.createExampleTemplate("tensorboard.yaml")
	l.runWithShare("apps", commands[0], smallVolume)
	l.must("wait", "train", "--for", "running")

	// The page doesn't refresh by itself, so wait until TensorBoard has read the log.
	const tags = "http://127.0.0.1:6006/data/plugin/scalars/tags"
	l.awaitBerthOutput("validation_loss", "exec", "anna/train", "--", "wget", "-qO-", tags)
	browse(t, l.openWebApp("train"), "see the curve", browser.SeeText("first-try"), browser.SeeText("validation_loss"))
}

func TestVSCodeTemplate(t *testing.T) {
	tier.Full(t, "services")
	t.Parallel()
	l := newServiceLab(t)
	commands := l.createExampleTemplate("vscode.yaml")
	l.runWithShare("apps", commands[0], smallVolume)
	l.sh("apps", commands[1])

	wantText(t, l.sh("apps", sshToDev+`'python -c "print(6 * 7)"'`), "42")
}

func TestMultiGPUTemplate(t *testing.T) {
	tier.Full(t, "services")
	t.Parallel()
	l := newWebAppLab(t, condaPrefix(t, "python=3.13", "pytorch-cpu=2.14"))
	l.useAsTrainScript("all_reduce.py")
	commands := l.createExampleTemplate("multi-gpu.yaml")
	l.runWithShare("apps", commands[0], smallVolume)

	wantText(t, l.sh("apps", "berth logs -f train"), "4 processes with --epochs 10")
}
