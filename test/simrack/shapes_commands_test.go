package simrack

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/commands"
	"berth/cmd/berth/output"
	"berth/model"
	"berth/runtime/runtimetest"
	"berth/test/support/tier"
)

// jobCommands has the steps for each command, keyed by "COMMAND" or "COMMAND, VARIANT". Each row starts with a running job
// named train. In a step, {part} stands for each task or rank in turn, and {first} and {last} for one of them.
var jobCommands = map[string][]step{
	"run": {refuses("{create} train -- train", "train"), exits(0), prints("{create} train -- train", "train"), runs,
		prints("ps -a -o name", "^(train train-v1|train-v1 train)$"), prints("job results train-v1 {dir}", ""), downloaded("model")},
	"run, --like":    {stops, prints("run -d again --like train", "again"), runs, prints("ps -o name", "^again$")},
	"run, --dry-run": {stops, prints("{create} other --dry-run -- train", `\$`), prints("ps -a -o name", "^train$")},
	"run, --after it": {prints("{run} next --after train -- collect", ""), prints("get next", "waiting for train to succeed"), exits(0),
		prints("wait next", ""), prints("job results next -", "model of {part}")},
	"run, --after another": {stops, prints("rm train --yes", ""), prints("{run} prep -- sleep 20", ""),
		prints("{create} train --after prep -- train", ""), prints("get train", "waiting for prep to succeed"), isIdle, runs},
	"run, --budget": {stops, prints("{create} capped --budget 500 --max-duration 1h -- train", ""), runs, prints("get capped", `\$500`)},
	"up":            {refuses("up -d train -t shell --image "+Image, "exit code 5")},

	"ps":          {prints("ps -o name", "^train$"), prints("ps", "train .*RUNNING"), exits(0), prints("ps -o name", "^$"), prints("ps -a", "train .*SUCCEEDED")},
	"ps, --runs":  {prints("ps --runs", "{part} ")},
	"ps, --array": {prints("ps --array train -o name", `^(train\S* ?)+$`)},
	"get":         {prints("get train", "RUNNING"), prints("get train -o json", `^{ "id": "[0-9a-f-]{36}"`), exits(3), prints("get train", "FAILED")},
	"get, part":   {prints("get {part}", "RUNNING"), exits(0), prints("get {part}", "SUCCEEDED")},
	"queue":       {stops, prints("sudo admin node cordon {node}", ""), prints("start train", ""), shows("queue", "train")},
	"top":         {shows("top", "{part}( |$)")},
	"usage":       {stops, prints("usage --by user", `{team} .*\$0\.\d`)},
	"events":      {exits(3), prints("events --instance train", "run.failed")},

	"wait":          {refuses("wait train --timeout 1s", "exit code 6"), exits(0), prints("wait train", "")},
	"wait, failure": {exits(3), refuses("wait train", "exit code 3:")},
	"wait, stop":    {stops, refuses("wait train", "exit code 5:")},
	"wait, part":    {exits(0), prints("wait {part}", "")},
	"logs":          {prints("logs train", "log of {part}"), exits(0), prints("logs -f train", "log of {part}")},
	"logs, part":    {prints("logs {part}", "^log of {part}$"), exits(0), prints("logs -f {part}", "^log of {part}")},

	"stop":          {stops, isIdle, prints("ps -a", "train .*CANCEL"), stops},
	"stop, part":    {prints("stop {part} --wait", ""), isIdle, prints("ps -a", "train .*CANCEL"), prints("start train", ""), resumes},
	"start":         {prints("start train", ""), exits(3), prints("start train --wait", ""), resumes},
	"start, part":   {stops, prints("start {part}", ""), resumes},
	"start, flags":  {stops, prints("start train --memory 3GiB", ""), resumes, prints("get {part}", "3 GiB")},
	"start, fresh":  {stops, prints("start train --fresh-volume", ""), runs, startedOver},
	"restart":       {prints("restart train --wait", ""), resumes, stops, prints("restart train", ""), resumes},
	"restart, part": {prints("restart {part} --wait", ""), resumes},

	"set":           {prints("set train --max-duration 2h --priority -5", ""), prints("get {part} -o json", `"priority": -5`), prints("get {part}", "2h")},
	"set, --name":   {stops, prints("set train --name other", ""), prints("ps -a -o name", "^other$"), prints("start other", ""), resumes},
	"set, --budget": {prints("set train --budget 500", ""), prints("get train", `\$500`)},
	"set, --after": {stops, prints("{run} prep -- sleep infinity", ""), prints("set train --after prep", ""), prints("start train", ""),
		prints("get train", "waiting for prep to succeed"), isIdle, prints("set train --after none", ""), resumes},
	"set, part":  {prints("set {last} --memory 3GiB", "")},
	"keep":       {exits(0), prints("keep train", "^train will be kept until you delete"), prints("job prune --older-than 1s --yes", ""), prints("ps -a -o name", "^train$")},
	"keep, part": {exits(0), prints("keep {last}", "")},
	"rm":         {prints("rm train --yes --wait", "train deleted"), isIdle, prints("ps -a -o name", "^$"), refuses("get {part}", "exit code 3")},
	"rm, part":   {stops, prints("rm {last} --yes", "")},
	"transfer": {prints("sudo member add bob", ""), refuses("sudo transfer train --to bob --yes", "berth -w team. stop train( |$)"), stops,
		prints("sudo transfer train --to bob --yes", "bob"), prints("ps -a --mine -o name", "^$"), refuses("cp bob/{part}:checkpoint -", "exit code 4"),
		prints("sudo cp bob/{part}:checkpoint -", "checkpoint of {part}")},
	"transfer, part": {prints("sudo member add bob", ""), stops, prints("sudo transfer {last} --to bob --yes", "")},

	"job results":       {exits(0), prints("job results train {dir}", ""), downloaded("model"), summarized},
	"job results, part": {exits(0), prints("job results {part} -", "model of {part}")},
	"job metrics":       {exits(0), shows("job metrics train", "(?i)loss.*0.25")},
	"job metrics, part": {exits(0), shows("job metrics {part}", "(?i)loss.*0.25")},
	"job prune":         {exits(0), prints("job prune --older-than 1s --yes", "1 job"), shows("ps -a -o name", "^$")},

	// These commands need a single container or volume. They work on each part, so only the last step can differ.
	"exec":         {prints("exec {part} -- hello", "hello from {part}"), prints("exec train -- hello", "hello from {first}")},
	"ssh-proxy":    {refuses("ssh-proxy {part}.berth", reachedHelper), refuses("ssh-proxy train.berth", reachedHelper)},
	"port-forward": {refuses("port-forward {part} nonesuch", `port "nonesuch"`), refuses("port-forward train nonesuch", `port "nonesuch"`)},
	"ui":           {refuses("ui {part}", "has no web app"), refuses("ui train", "has no web app")},
	"ls":           {prints("ls {part}:", "checkpoint"), stops, prints("ls {part}:", "checkpoint"), prints("ls train:", "")},
	"cp": {prints("cp {part}:checkpoint -", "checkpoint of {part}"), stops, prints("cp {part}:checkpoint {dir}/{part}", ""), downloaded("checkpoint"),
		prints("cp train:checkpoint -", "checkpoint of {first}")},
	"image save":           {prints("image save {last} env", ""), prints("image save train env", "")},
	"volume get":           {prints("volume get {part}", "{node}"), stops, prints("volume get {part}", "{node}"), prints("volume get train", "")},
	"volume backup":        {prints("volume backup {last}", "Backed up"), prints("volume backup train", "")},
	"volume backups":       {prints("volume backup {last}", ""), prints("volume backups {last}", "complete"), prints("volume backups train", "complete")},
	"volume restore, part": {prints("volume backup {last}", ""), stops, prints("volume restore {last} --yes", ""), prints("start train", ""), resumes},
	"volume restore":       {prints("volume backup {last}", ""), stops, prints("volume restore train --yes", "")},
	"volume move": {stops, shows("volume move {part} host-1", "is on node host-1"), prints("start train", ""), resumes,
		stops, prints("volume move train {node}", "")},
	"cp, from a backup": {prints("volume backup {last}", ""), stops, prints("cp {last}@0s: {dir}", ""), prints("cp {last}@0s:checkpoint -", "checkpoint of {last}")},
	"volume rm":         {refuses("volume rm {last} --yes", "exit code 5"), refuses("volume rm train --yes", "is attached")},
}

// reachedHelper is the output of an SSH session that made it into a simulated container.
const reachedHelper = "doesn't simulate berth-helper"

var commandExceptions = []exception{
	{
		why:  "a single job has no tasks or ranks to list",
		rows: []string{"ps, --array"}, shapes: []model.Shape{model.ShapeSingle}, instead: "isn't an array or a gang",
	},
	{
		why:  "a rank can't rejoin a running gang",
		rows: []string{"restart, part"}, shapes: withRanks, instead: `To restart the whole gang: berth restart train(_0)?$`,
	},
	{
		why:    "a gang's rank 0 is its main container, but an array has no main task",
		rows:   []string{"exec", "ssh-proxy", "port-forward", "ls", "cp", "image save"},
		shapes: withTasks, instead: asksForPart,
	},
	{
		why:    "each task and rank has its own volume, and acting on just one would look like acting on all",
		rows:   []string{"volume get", "volume backup", "volume backups", "volume restore", "volume move", "volume rm"},
		shapes: withParts, instead: asksForPart,
	},
	{
		why:  "tasks can't start from a backup, because a finished task has no row to record the choice in",
		rows: []string{"volume restore, part"}, shapes: withTasks, instead: `array tasks can't start from a backup.*berth cp train_1\S*@`,
	},
	{
		why:    "settings, retention and ownership belong to the whole job",
		rows:   []string{"set, part", "keep, part", "transfer, part"},
		shapes: withParts, instead: `exit code 5: .*(the whole job \(train\)|berth \w+ train )`,
	},
	{
		why:  "a task can be deleted, but a gang needs all of its ranks",
		rows: []string{"rm, part"}, shapes: withRanks, instead: `exit code 5: .*the whole job \(train\)`,
	},
}

const asksForPart = `^[a-z -]+ train[ :.].*Specify a (task|rank), e.g. .*train[_-]0`

// otherCommands are the commands and command groups that don't act on a job.
var otherCommands = []string{
	"admin", "agents", "basics", "cache", "completion", "context", "df", "help", "image", "init", "key", "login", "logout", "man", "member", "notify", "project",
	"secret", "share", "sleep", "ssh-config", "ssh-key", "status", "sync", "template", "version", "volume ls", "volume prune", "whoami", "workspace",
}

// wrappers maps commands that need a terminal or an ssh client to the commands that do their work.
var wrappers = map[string]string{"shell": "exec", "ssh": "ssh-proxy"}

func TestEveryJobCommandHasARow(t *testing.T) {
	unknown := map[string]bool{}
	for row := range jobCommands {
		command, _, _ := strings.Cut(row, ",")
		unknown[command] = true
	}
	var visit func(*cobra.Command)
	visit = func(c *cobra.Command) {
		for _, sub := range c.Commands() {
			visit(sub)
		}
		name := strings.TrimPrefix(c.CommandPath(), "berth ")
		name = cmp.Or(wrappers[name], name)
		delete(unknown, name)
		isOther := slices.ContainsFunc(otherCommands, func(other string) bool { return strings.HasPrefix(name+" ", other+" ") })
		takesJob := strings.Contains(c.Use, "INSTANCE") || strings.Contains(c.Use, "JOB")
		if !c.HasSubCommands() && (takesJob || !isOther) && jobCommands[name] == nil {
			t.Errorf("add %q to jobCommands, or to otherCommands if it doesn't act on a job", name)
		}
	}
	visit(commands.NewRoot(&cli.App{Printer: &output.Printer{}}, version))
	for name := range unknown {
		t.Errorf("jobCommands has a row for unknown command %q", name)
	}
	checkExceptionRows(t, commandExceptions, jobCommands)
}

func TestCommandsOnEveryShape(t *testing.T) {
	tier.Gate(t)
	for _, row := range slices.Sorted(maps.Keys(jobCommands)) {
		t.Run(row, func(t *testing.T) {
			c := Config{GPUs: countParts(model.Shapes)}
			if strings.HasPrefix(row, "volume ") || strings.HasSuffix(row, "backup") { // for backups and moves
				c.Workers = 1
			}
			runTestbed(t, c, func(t *testing.T, b *testbed) {
				b.node.Containers.OnExec("hello", b.hello)
				if c.Workers > 0 {
					b.admin("admin cluster set --trust-worker-volumes")
					b.admin("admin node cordon host-1")
				}
				for _, shape := range model.Shapes {
					b.addWork(shape).must("{create} train -- train")
				}
				b.awaitRunning()
				if c.Workers > 0 {
					b.admin("admin node uncordon host-1")
				}
				for _, w := range b.work {
					checkCell(t, commandExceptions, row, w.shape, w.follow(jobCommands[row]))
				}
			})
		})
	}
}

// hello is a command that prints which container it runs in.
func (b *testbed) hello(_ context.Context, call runtimetest.ExecCall) int {
	b.mu.Lock()
	p := b.executions[slices.IndexFunc(b.executions, func(p execution) bool { return p.spec.ID == call.ID })]
	b.mu.Unlock()
	fmt.Fprintln(call.Stdout, "hello from", p.part())
	return 0
}

// step is an action or check. It returns what differed from the expectation, if anything.
type step func(*work) (difference string)

// follow runs steps up to the first difference.
func (w *work) follow(steps []step) (differences []string) {
	for _, s := range steps {
		if d := s(w); d != "" {
			return []string{d}
		}
	}
	return nil
}

func prints(command, pattern string) step  { return commandStep(command, pattern, true) }
func refuses(command, pattern string) step { return commandStep(command, pattern, false) }

func commandStep(command, pattern string, shouldSucceed bool) step {
	return func(w *work) string {
		var out string
		var err error
		for i, part := range w.parts {
			line, want := strings.ReplaceAll(command, "{part}", part), w.expand(strings.ReplaceAll(pattern, "{part}", part))
			if i == 0 || line != command {
				if out, err = w.try(line); err != nil {
					out = regexp.MustCompile(`exit code \d+: `).FindString(err.Error()) + out
				}
			}
			if (err == nil) != shouldSucceed || !regexp.MustCompile(want).MatchString(out) {
				return fmt.Sprintf("%s: want success=%t and %q, got: %s", line, shouldSucceed, want, out)
			}
		}
		return ""
	}
}

// shows is like prints, but retries for a minute.
func shows(command, pattern string) step {
	return func(w *work) (difference string) {
		eventually(time.Minute, func() bool { difference = prints(command, pattern)(w); return difference == "" })
		return difference
	}
}

func exits(code int) step {
	return func(w *work) string {
		w.exit(code)
		time.Sleep(5 * time.Second)
		return ""
	}
}

func reaches(what string, limit time.Duration, isReached func(*work) bool) step {
	return func(w *work) string {
		if eventually(limit, func() bool { return isReached(w) }) {
			return ""
		}
		return "want " + what + ", got: " + w.must("ps -a")
	}
}

var (
	stops       = prints("stop train --wait", "")
	runs        = reaches("all containers running", time.Minute, (*work).isRunning)
	resumes     = reaches("all containers running from their checkpoints", time.Minute, (*work).hasResumed)
	isIdle      = reaches("no containers", 0, func(w *work) bool { return len(w.running()) == 0 })
	startedOver = reaches("no checkpoints", 0, func(w *work) bool {
		return !slices.ContainsFunc(w.running(), func(p execution) bool { return p.hasResumed })
	})
)

// summarized checks that a download of several parts has a summary with each part's status, values and metrics.
func summarized(w *work) string {
	table, _ := fs.ReadFile(os.DirFS(w.dir), model.TaskTableName) // a missing file has no rows
	row := map[bool]string{false: `SUCCEEDED,0,0.25`, true: `SUCCEEDED,0,(\d,)+0.25`}[w.tasks > 1]
	if len(w.parts) > 1 && len(regexp.MustCompile(row).FindAll(table, -1)) != len(w.parts) {
		return "the summary is incomplete: " + string(table)
	}
	return ""
}

// downloaded checks that {dir} has a file from each container.
func downloaded(file string) step {
	return func(w *work) string {
		missing, dir := slices.Clone(w.parts), os.DirFS(w.dir)
		w.bed.Must(fs.WalkDir(dir, ".", func(name string, _ fs.DirEntry, err error) error {
			text, _ := fs.ReadFile(dir, name) // fails for directories
			missing = slices.DeleteFunc(missing, func(part string) bool { return string(text) == file+" of "+part })
			return err
		}))
		if len(missing) > 0 {
			return fmt.Sprintf("the download lacks the %s of %v", file, missing)
		}
		return ""
	}
}

func TestRestartSkipsSuccessfulTasks(t *testing.T) {
	runTestbed(t, Config{GPUs: 3}, func(t *testing.T, b *testbed) {
		w := b.addWork(model.ShapeArray)
		w.create = "run --array 0-2"
		w.must("{create} train -- train")
		w.owner.Await("3 running", "get", "train")
		for code, task := range []string{"train_0", "train_1"} {
			run, _ := w.owner.AwaitRunning(task, 1)
			b.node.Containers.Exit(run.ID, code)
		}
		w.owner.Await("1 of 3 succeeded, 1 failed", "get", "train")
		w.must("restart train")
		w.owner.AwaitRunning("train_1", 2)
		w.owner.AwaitRunning("train_2", 2)
		w.owner.Await("1 of 3 succeeded, 2 running", "get", "train")
	})
}
