package e2e

import (
	_ "embed"
	"regexp"
	"strings"
	"testing"

	"berth/test/support/tier"
)

const (
	insideGuide = "docs/users/inside.md"
	// trainScript reports its learning rate as its loss.
	trainScript = `import glob, json, os, sys
sys.stdout.write("trained on %d GPU\n" % len(glob.glob("/dev/nvidia[0-9]")))  # one write, so trials don't interleave
with open(os.environ["BERTH_RESULTS"] + "/metrics.json", "w") as file:
    json.dump({"loss": float(sys.argv[2]) if sys.argv[1:] else 0.5}, file)
`
)

//go:embed testdata/run_terminal.py
var runTerminalScript string

func TestJobCallsModel(t *testing.T) {
	tier.Full(t, "services")
	t.Parallel()
	l := newServiceLab(t)
	l.importModelServer()
	l.write("qwen/berth.yaml", codeOf(t, servicesGuide, "yaml"))
	wantText(t, l.runWithShare("qwen", "berth up --trust", yielding), "qwen is running")
	l.putToSleep("qwen")
	l.write("eval/eval.py", string(l.read("testdata/services/chat.py")))
	l.runWithShare("eval", documentedLine(t, insideGuide, "eval.py")+" "+qwen+" 1", "--image python")
	if out := l.sh("eval", "berth logs eval"); !regexp.MustCompile(streamedReply).MatchString(out) {
		t.Errorf("the job got no reply:\n%s", out)
	}
}

func TestOptunaRecipe(t *testing.T) {
	tier.Full(t, "services")
	t.Parallel()
	const recipe = "docs/recipes/optuna.md"
	l := newServiceLab(t)
	l.write("tune/study.py", codeOf(t, recipe, "python"))
	l.write("tune/train.py", trainScript)
	out := l.runWithShare("tune", codeOf(t, recipe, "sh"), "--image python")
	t.Log(out)
	equal(t, "the number of trials", strings.Count(out, "trained on 1 GPU"), 6)
	if best := regexp.MustCompile(`best: \{'lr': (\S+)\} (\S+)`).FindStringSubmatch(out); best == nil || best[1] != best[2] {
		t.Errorf("the best trial didn't get its own job's loss: %q", best)
	}
}

func TestJobsFromJupyter(t *testing.T) {
	tier.Full(t, "services")
	t.Parallel()
	d := newDaemon(t, "--node-cpu-milli", "16000", "--node-memory-mib", "65536", "--node-storage-mib", "409600")
	d.Up()
	d.jupyter()
	anna := d.newPerson("anna")
	anna.sh("train", documentedLine(t, insideGuide, "berth up dev")+" --image jupyter:latest")
	anna.must("exec", "dev", "--", "sh", "-ec", `for dir in terminal cell; do mkdir $dir; printf %s "$0" >$dir/train.py; done`, trainScript)
	var steps []string
	for _, text := range []string{"berth run train", "berth job results", "--sweep"} {
		steps = append(steps, strings.Replace(documentedLine(t, insideGuide, text), "python", "python3", 1)) // Debian's name
	}
	steps = append(steps, "berth wait tune", "berth job metrics tune", "find . -name metrics.json | xargs cat")
	terminal := anna.must("exec", "dev", "--", "python3", "-c", runTerminalScript, "cd terminal; "+strings.Join(steps, "; ")).Stdout
	cell := anna.runCell("dev", "/usr", "%cd cell\n!"+strings.Join(steps, "\n!"))
	for _, out := range []string{terminal, cell} {
		wantText(t, out, "berth image save dev", "trained on 1 GPU", `{"loss": 0.5}`, "0.0003")
	}

	// A cell's commands have a terminal, but it can't erase a line, and nobody can type in it.
	equal(t, "whether the terminal erases lines", strings.Contains(terminal, "\x1b[K"), true)
	equal(t, "whether the cell erases lines", strings.Contains(cell, "\x1b[K"), false)
	const needsApproval = "%cd cell\n!echo 'api: services' >berth.yaml; timeout --foreground 60 berth run -- true"
	wantText(t, anna.runCell("dev", "/usr", needsApproval), "needs your approval", "add --trust")
}
