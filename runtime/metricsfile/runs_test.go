package metricsfile

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"berth/model/jobmetrics"
)

// writeVersions writes each event file to the next of Lightning's directories.
func (j *job) writeVersions(logs ...string) {
	for _, log := range logs {
		j.write(fmt.Sprintf("lightning_logs/version_%d/a.tfevents.1", len(j.files)), log)
	}
}

// eventFileName returns the name of an event file that a process creates now.
func (j *job) eventFileName(process string) string {
	return fmt.Sprintf("events.out.tfevents.%d.%s", j.now.Unix(), process)
}

// wantRuns is like want for a job that has several runs.
func (j *job) wantRuns(runs int, metrics string, restart Restart) {
	j.t.Helper()
	s, gotRestart := j.history.Summarize(j.list(), false)
	notice := fmt.Sprintf("the logs have %d separate runs.", runs)
	if got := describe(s); got != metrics || gotRestart != restart || !strings.HasPrefix(s.Problem, notice) {
		j.t.Errorf("got  %s with %+v and the problem %q\nwant %s with %+v", got, gotRestart, s.Problem, metrics, restart)
	}
}

func TestFoldsAreSeparateRuns(t *testing.T) {
	for _, test := range []struct {
		name string
		logs []string
		want string
	}{
		{
			"the same steps", []string{scalars("loss", 3, 1, 2), scalars("loss", 2, 1, 2)},
			"run1/loss=3 step[1:3 2:3], run2/loss=2 step[1:2 2:2]",
		},
		{
			"different sizes", []string{scalars("loss", 3, 10, 20), scalars("loss", 2, 11, 22)},
			"run1/loss=3 step[10:3 20:3], run2/loss=2 step[11:2 22:2]",
		},
		{
			"the same first value", []string{scalars("loss", 3, 1, 2), scalars("loss", 3, 1) + scalars("loss", 2, 2)},
			"run1/loss=3 step[1:3 2:3], run2/loss=2 step[1:3 2:2]",
		},
		{"only scores", []string{scalars("score", 3, 0), scalars("score", 2, 0)}, "run1/score=3, run2/score=2"},
		{
			"each one tested",
			[]string{scalars("loss", 3, 1, 2), scalars("test", 5, 0), scalars("loss", 2, 1, 2), scalars("test", 4, 0)},
			"run1/loss=3 step[1:3 2:3], run1/test=5, run2/loss=2 step[1:2 2:2], run2/test=4",
		},
		{
			"the last one not tested yet",
			[]string{scalars("loss", 3, 1, 2), scalars("test", 5, 0), scalars("loss", 2, 1, 2)},
			"run1/loss=3 step[1:3 2:3], test=5, run2/loss=2 step[1:2 2:2]",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			j := newJob(t)
			j.writeVersions(test.logs...)
			j.wantRuns(2, test.want, Restart{})
		})
	}
}

func TestLogsOfOneRun(t *testing.T) {
	fit := scalars("loss", 3, 1, 2)
	for _, test := range []struct {
		name string
		logs []string
		want string
	}{
		{"test", []string{fit, scalars("test", 5, 0)}, "loss=3 step[1:3 2:3], test=5"},
		{"validation", []string{fit, scalars("loss", 2, 1)}, "loss=2 step[1:3 2:3]"},
		{"validation after one epoch", []string{scalars("loss", 3, 9), scalars("loss", 2, 0)}, "loss=2"},
		{"baseline", []string{scalars("loss", 9, 0), fit}, "loss=3 step[0:9 1:3 2:3]"},
		{"second logger", []string{fit, scalars("loss", 3, 1, 2, 3)}, "loss=3 step[1:3 2:3 3:3]"},
		{"resumed", []string{fit, scalars("loss", 2, 2, 3)}, "loss=2 step[1:3 2:2 3:2]"},
		{
			"resumed with a warmup",
			[]string{
				scalars("a", 3, 1, 2) + scalars("b", 3, 1, 2) + scalars("warmup", 3, 1, 2),
				scalars("a", 2, 3) + scalars("b", 2, 3) + scalars("warmup", 2, 1, 2),
			},
			"a=2 step[1:3 2:3 3:2], b=2 step[1:3 2:3 3:2], warmup=2 step[1:2 2:2]",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			j := newJob(t)
			j.writeVersions(test.logs...)
			j.want(test.want, Restart{})
		})
	}

	// A Trainer that evaluates after training starts another file in the same directory.
	j := newJob(t)
	j.write(j.eventFileName("a"), scalars("runtime", 3, 9))
	j.write(j.eventFileName("a"), scalars("runtime", 2, 9))
	j.want("runtime=2", Restart{})
}

// Processes that write to one directory at the same time may be ranks or folds. Only copies count as one run.
func TestRunsInOneDirectory(t *testing.T) {
	j := newJob(t)
	names := []string{j.eventFileName("a"), j.eventFileName("b"), j.eventFileName("c")}
	j.write(names[0], scalars("loss", 1, 1, 2))
	j.write(names[1], scalars("loss", 1, 1, 2))
	j.want("loss=1 step[1:1 2:1]", Restart{})

	j.write(names[2], scalars("loss", 2, 1, 2))
	j.wantRuns(2, "run1/loss=1 step[1:1 2:1], run2/loss=2 step[1:2 2:2]", Restart{})
}

func TestChoicesOfAName(t *testing.T) {
	const (
		runs  = "run1/loss run2/loss"
		folds = `{"fold": 0, "loss": 3}` + "\n" + `{"fold": 1, "loss": 2}` + "\n"
		mean  = `{"loss": 2.5}` + "\n"
	)
	first := scalars("loss", 3, 1, 2, 3)
	second := scalars("loss", 2, 1, 2, 3)

	for name, test := range map[string]struct {
		files []string // pairs of a name and its content
		want  string
	}{
		"versions":       {[]string{"version_0/a.tfevents.1", first, "version_1/a.tfevents.1", second}, runs},
		"directories":    {[]string{"a/a.tfevents.1", first, "b/a.tfevents.1", second}, "a/loss b/loss"},
		"one event file": {[]string{"a.tfevents.1", first + second}, runs},
		"one CSV file":   {[]string{"log.csv", "epoch,loss\n1,3\n2,3\n1,2\n2,2\n"}, runs},
		"fold key":       {[]string{"metrics.json", folds}, runs},

		"mean after the folds": {[]string{"metrics.json", folds + mean}, ""},
		"mean of the versions": {[]string{"version_0/a.tfevents.1", first, "version_1/a.tfevents.1", second, "metrics.json", mean}, ""},
		"resumed":              {[]string{"version_0/a.tfevents.1", first, "version_1/a.tfevents.1", scalars("loss", 2, 3, 4)}, ""},
		"resumed in one file":  {[]string{"a.tfevents.1", first + scalars("loss", 2, 2, 3, 4)}, ""},
		"evaluated again":      {[]string{"a.tfevents.1", first + scalars("loss", 2, 0)}, ""},
		"steps in each epoch":  {[]string{"log.csv", "epoch,step,loss\n1,1,3\n1,2,3\n2,1,2\n2,2,2\n"}, ""},
		"many short counters":  {[]string{"a.tfevents.1", strings.Repeat(first, maxPasses+1)}, ""},
	} {
		j := newJob(t)
		for file := range slices.Chunk(test.files, 2) {
			j.write(file[0], file[1])
		}

		choices := jobmetrics.Choices([]jobmetrics.Report{{Summary: j.summary()}}, "loss")
		if got := strings.Join(choices, " "); got != test.want {
			t.Errorf("%s: got the choices %q, want %q", name, got, test.want)
		}
	}
}

func TestSeveralLogsResumeOneRun(t *testing.T) {
	j := newJob(t)
	j.writeVersions(scalars("loss", 3, 1, 2))
	j.restart()
	j.writeVersions(scalars("loss", 2, 3, 4), scalars("loss", 1, 3, 4))
	j.want("loss=1 step[1:3 2:3 3:1 4:1] restarts[3]", resumed)
}

func TestNumberOfTrainerStatesIsLimited(t *testing.T) {
	const state = `{"log_history": [{"loss": 1}]}`
	for size, wantRead := range map[int]int{len(state): maxLogs, ChunkBytes: maxTrainerBytes / ChunkBytes} {
		j := newJob(t)
		opened := 0
		for i := range maxLogs + 1 {
			name := fmt.Sprint(i, "/trainer_state.json")
			j.write(name, state)
			file := j.files[name]
			open := file.Open
			file.Size = int64(size)
			file.Open = func() (Reader, error) {
				opened++
				return open()
			}
			j.files[name] = file
		}

		if s := j.summary(); opened != wantRead {
			t.Errorf("read %d states of %d bytes, with the problem %q", opened, size, s.Problem)
		}
	}
}

func TestRunsInEachFormat(t *testing.T) {
	const want = "run1/loss=3 step[1:4 2:3], step=2, run2/loss=1 step[1:2 2:1]"

	j := newJob(t)
	j.write("version_0/metrics.csv", "step,loss\n1,4\n2,3\n")
	j.write("version_1/metrics.csv", "step,loss\n1,2\n2,1\n")
	j.wantRuns(2, want, Restart{})

	const state = `{"log_history": [{"step": 1, "loss": %d}, {"step": 2, "loss": %d}]}`
	j = newJob(t)
	j.write("fold0/checkpoint-2/trainer_state.json", fmt.Sprintf(state, 9, 9))
	j.write("fold0/trainer_state.json", fmt.Sprintf(state, 4, 3))
	j.write("fold1/checkpoint-2/trainer_state.json", fmt.Sprintf(state, 2, 1))
	j.wantRuns(2, want, Restart{})

	j = newJob(t)
	for i, day := range []string{"20270105", "20270106"} {
		j.write(day+"/train/a.tfevents.1", scalars("loss", float32(i), 1))
		j.write(day+"/validation/a.tfevents.1", scalars("loss", float32(i), 1))
	}
	j.wantRuns(2, "run1/train/loss=0, run1/validation/loss=0, run2/train/loss=1, run2/validation/loss=1", Restart{})
}

func TestRestartContinuesTheLatestRun(t *testing.T) {
	const first = "run1/loss=5 step[1:5 2:5]"
	j := newJob(t)
	j.writeVersions(scalars("loss", 5, 1, 2), scalars("loss", 4, 1, 2))

	j.restart()
	j.writeVersions(scalars("loss", 3, 3))
	j.wantRuns(2, first+", run2/loss=3 step[1:4 2:4 3:3] restarts[3]", resumed)

	const second = "run2/loss=3 step[1:4 2:4 3:3] restarts[3]"
	j.writeVersions(scalars("loss", 2, 1, 2))
	j.wantRuns(3, first+", "+second+", run3/loss=2 step[1:2 2:2]", resumed)

	j.restart()
	j.write("moved/a.tfevents.1", scalars("loss", 1, 1, 2))
	j.wantRuns(3, first+", "+second+", run3/loss=1 step[1:1 2:1] restarts[1]",
		Restart{StartedOverAfter: "step 2"})
}

func TestEarlierRunsHideNothing(t *testing.T) {
	j := newJob(t)
	for fold := range 3 {
		log := scalars("val_loss", float32(fold), 1, 2)
		for i := range jobmetrics.MaxMetrics / 2 {
			log += scalars(fmt.Sprint("norm", i), float32(fold), 1, 2)
		}
		j.writeVersions(log)
	}

	s := j.summary()
	for _, name := range []string{"run3/val_loss", "run3/norm49", "run1/val_loss", "run2/val_loss"} {
		metricOf(t, s, name)
	}
}
