package simrack

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/cluster/notify/send"
	"berth/model"
	"berth/runtime"
	"berth/runtime/crilog"
)

// Two tables check that all kinds of work follow the same rules: commands (shapes_commands_test.go) and endings
// (shapes_endings_test.go). A row has one expectation for all columns. Any difference must be listed as an exception.

// shapeInstance is the column for interactive instances.
const shapeInstance model.Shape = "instance"

// layout describes how to create work named train in one shape.
type layout struct {
	create string
	tasks  int
	parts  []string // one name per container
}

var layouts = map[model.Shape]layout{
	shapeInstance:        {"up -t shell", 1, []string{"train"}},
	model.ShapeSingle:    {"run", 1, []string{"train"}},
	model.ShapeArray:     {"run --array 0-1", 2, []string{"train_0", "train_1"}},
	model.ShapeGang:      {"run --gang 2", 1, []string{"train-0", "train-1"}},
	model.ShapeGangArray: {"run --gang 2 --sweep lr=1,2", 2, []string{"train_0-0", "train_0-1", "train_1-0", "train_1-1"}},
}

var (
	onlyInstance = []model.Shape{shapeInstance}
	withTasks    = []model.Shape{model.ShapeArray, model.ShapeGangArray}
	withRanks    = []model.Shape{model.ShapeGang, model.ShapeGangArray}
	withParts    = []model.Shape{model.ShapeArray, model.ShapeGang, model.ShapeGangArray}
)

func TestEveryShapeHasAColumn(t *testing.T) {
	for _, shape := range model.Shapes {
		if layouts[shape].create == "" {
			t.Errorf("add shape %q to layouts", shape)
		}
	}
}

// exception is an intended difference between columns. It must occur in each of its cells.
type exception struct {
	why     string
	rows    []string
	shapes  []model.Shape
	instead string // regular expression that matches the difference
}

// checkCell reports differences that no exception explains, and exceptions that explain no difference.
func checkCell(t *testing.T, exceptions []exception, row string, shape model.Shape, differences []string) {
	t.Helper()
	for _, e := range exceptions {
		if slices.Contains(e.rows, row) && slices.Contains(e.shapes, shape) {
			before := len(differences)
			if differences = slices.DeleteFunc(differences, regexp.MustCompile(e.instead).MatchString); len(differences) == before {
				t.Errorf("%s: unused exception: %s", shape, e.why)
			}
		}
	}
	for _, d := range differences {
		t.Errorf("%s: %s", shape, d)
	}
}

func checkExceptionRows[Row any](t *testing.T, exceptions []exception, rows map[string]Row) {
	t.Helper()
	for _, e := range exceptions {
		for _, row := range e.rows {
			if _, ok := rows[row]; !ok {
				t.Errorf("exception for unknown row %q: %s", row, e.why)
			}
		}
	}
}

// testbed is the cluster for one row. All columns share it.
type testbed struct {
	*Rack
	root *User
	node *Host // runs all the work
	work []*work

	mu         sync.Mutex
	executions []execution
	titles     []string // of notifications
}

// execution is one process of the program train.
type execution struct {
	spec         runtime.Spec
	began, ended time.Time
	hasResumed   bool // it found its own checkpoint
}

func (p execution) env(name string) string {
	for _, v := range p.spec.Env {
		if value, ok := strings.CutPrefix(v, name+"="); ok {
			return value
		}
	}
	return ""
}

// part returns the name of the task or rank.
func (p execution) part() string {
	return "train" + strings.TrimSuffix("_"+p.env("BERTH_ARRAY_INDEX"), "_") + strings.TrimSuffix("-"+p.env("BERTH_RANK"), "-")
}

func countParts(shapes []model.Shape) (n int) {
	for _, shape := range shapes {
		n += len(layouts[shape].parts)
	}
	return n
}

// runTestbed runs a test on one server and c.Workers workers. A GPU costs one cent per second.
func runTestbed(t *testing.T, c Config, test func(*testing.T, *testbed)) {
	b := &testbed{}
	c.Servers, c.Notify, c.Programs = 1, b.notify, map[string]Program{"train": b.train, "collect": pipeline["collect"]}
	Run(t, c, func(t *testing.T, r *Rack) {
		b.Rack, b.root, b.node = r, r.Hosts[0].User, r.Hosts[c.Workers]
		b.admin("admin price set gpu a100 36")
		test(t, b)
	})
}

func (b *testbed) notify(_ context.Context, m send.Message) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.titles = append(b.titles, m.Title)
	return nil
}

// train writes a checkpoint, a log and results, then runs until its container ends.
func (b *testbed) train(ctx context.Context, spec runtime.Spec) int {
	p := execution{spec: spec, began: time.Now()}
	checkpoint := HostPath(spec, "/workspace/checkpoint")
	found, _ := os.ReadFile(checkpoint) // missing on the first run
	p.hasResumed = string(found) == "checkpoint of "+p.part()
	err := errors.Join(os.WriteFile(checkpoint, []byte("checkpoint of "+p.part()), 0o600),
		os.WriteFile(spec.LogPath, crilog.Append(nil, time.Now(), crilog.Stdout, []byte("log of "+p.part()+"\n")), 0o600))
	if dir := p.env("BERTH_RESULTS"); dir != "" {
		err = errors.Join(err, os.WriteFile(HostPath(spec, dir+"/model"), []byte("model of "+p.part()), 0o600),
			os.WriteFile(HostPath(spec, dir+"/metrics.json"), []byte(`{"loss":0.25}`), 0o600))
	}

	// Unlike a real process, this goroutine may first run after its container was killed and its volume unmounted.
	runsIt := func(h *Host) bool { return slices.Contains(h.Containers.Running(), spec.ID) }
	if err != nil && slices.ContainsFunc(b.Hosts, runsIt) {
		b.t.Error(err)
	}

	b.mu.Lock()
	at := len(b.executions)
	b.executions = append(b.executions, p)
	b.mu.Unlock()
	<-ctx.Done()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.executions[at].ended = time.Now()
	return 0
}

// admin runs a command as root.
func (b *testbed) admin(command string) string {
	b.t.Helper()
	return b.root.Berth(strings.Fields(strings.NewReplacer("{node}", b.node.Name, "{gpus}", fmt.Sprint(len(b.node.GPUs))).Replace(command))...)
}

// eventually polls until isDone, and reports whether that happened within the limit.
func eventually(limit time.Duration, isDone func() bool) bool {
	for began := time.Now(); !isDone(); time.Sleep(time.Second + time.Since(began)/4) {
		if time.Since(began) > limit {
			return false
		}
	}
	return true
}

// work is a job or instance named train. Each has its own user and workspace, so all columns can run the same commands.
type work struct {
	layout
	bed   *testbed
	shape model.Shape
	team  string // name of both the user and the workspace
	owner *User
	dir   string // for downloads
	// refusal is the error of a command that should have ended the work.
	refusal string
}

func (b *testbed) addWork(shape model.Shape) *work {
	w := &work{layout: layouts[shape], bed: b, shape: shape, team: fmt.Sprintf("team%c", 'a'+len(b.work)), dir: b.t.TempDir()}
	b.admin("workspace create " + w.team)
	w.owner = b.Hosts[0].AddMemberTo(w.team, w.team)
	b.work = append(b.work, w)
	return w
}

// expand fills in the placeholders of a command or pattern.
func (w *work) expand(text string) string {
	return strings.NewReplacer("{team}", w.team, "{node}", w.bed.node.Name, "{dir}", w.dir, "{first}", w.parts[0], "{last}", w.parts[len(w.parts)-1],
		"{hourly cost}", fmt.Sprint(36*len(w.parts)), "{run}", "run -d --image "+Image+" --cpus 0.1",
		"{create}", w.create+" -d --image "+Image+" --gpus 1 --cpus 1 --memory 1GiB -e TEAM="+w.team).Replace(text)
}

// try runs a command as the owner, or as root if it starts with "sudo". It collapses white space in the output.
func (w *work) try(command string) (string, error) {
	user := w.owner
	if rest, ok := strings.CutPrefix(command, "sudo "); ok {
		user, command = w.bed.root, "-w {team} "+rest
		if strings.HasPrefix(rest, "admin ") { // these commands are about the whole cluster
			command = rest
		}
	}
	out, err := user.TryBerth(w.bed.t.Context(), strings.Fields(w.expand(command))...)
	return strings.Join(strings.Fields(strings.ReplaceAll(out, "\x00", " ")), " "), err
}

func (w *work) must(command string) string {
	w.bed.t.Helper()
	out, err := w.try(command)
	if err != nil {
		w.bed.t.Fatalf("%s: %v", w.shape, err)
	}
	return out
}

// list returns the jobs and instances in the workspace by name.
func (w *work) list() map[string]*model.Instance {
	var all []*model.Instance
	w.bed.Must(json.Unmarshal([]byte(w.must("sudo ps -a -o json")), &all))
	byName := map[string]*model.Instance{}
	for _, inst := range all {
		byName[inst.Name] = inst
	}
	return byName
}

func (w *work) executions() []execution {
	w.bed.mu.Lock()
	defer w.bed.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.bed.executions), func(p execution) bool { return p.env("TEAM") != w.team })
}

func (w *work) running() []execution {
	return slices.DeleteFunc(w.executions(), func(p execution) bool { return !p.ended.IsZero() })
}

func (w *work) isRunning() bool { return len(w.running()) == len(w.parts) }

// hasResumed reports whether all containers are running from their own checkpoints.
func (w *work) hasResumed() bool {
	return w.isRunning() && !slices.ContainsFunc(w.running(), func(p execution) bool { return !p.hasResumed })
}

// exit ends all containers.
func (w *work) exit(code int) {
	for _, p := range w.running() {
		w.bed.node.Containers.Exit(p.spec.ID, code)
	}
}

func (b *testbed) awaitRunning() {
	b.t.Helper()
	for _, w := range b.work {
		if !eventually(time.Minute, w.isRunning) {
			b.t.Fatalf("%s isn't running: %s", w.shape, w.must("get train"))
		}
	}
	time.Sleep(5 * time.Second)
}
