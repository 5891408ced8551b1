package metricsfile

import (
	"fmt"
	"testing"

	"berth/model/jobmetrics"
)

var resumed = Restart{Resumed: true}

func TestRestartOfAMetricsFile(t *testing.T) {
	lines := func(loss int, steps ...int) (text string) {
		for _, step := range steps {
			text += fmt.Sprintf(`{"step": %d, "loss": %d}`+"\n", step, loss)
		}
		return text
	}

	j := newJob(t)
	j.append("metrics.json", lines(9, 1, 2, 3)+`{"step": 4, "lo`)
	j.restart()
	j.append("metrics.json", lines(8, 3, 4))
	j.want("step=4, loss=8 step[1:9 2:9 3:8 4:8] restarts[3]", resumed)

	j.restart()
	j.write("metrics.json", lines(7, 5, 6, 7, 8, 9, 10)) // longer than before, but not appended
	j.want("step=10, loss=7 step[1:9 2:9 3:8 4:8 5:7 6:7 7:7 8:7 9:7 10:7] restarts[3 5]", resumed)

	j.restart()
	j.append("metrics.json", lines(6, 1, 2))
	j.want("step=2, loss=6 step[1:6 2:6] restarts[1 1 1]", Restart{StartedOverAfter: "step 10"})
}

func TestRestartsThatProveNothing(t *testing.T) {
	for _, test := range []struct{ name, before, after, want string }{
		{"no steps", `{"loss": 3}{"loss": 2}`, `{"loss": 3}{"loss": 2}{"loss": 1}`, "loss=1 [1:3 2:2 3:1] restarts[3]"},
		{"lists", `{"loss": [3, 2]}`, `{"loss": [3, 2, 1]}`, "loss=1 [1:3 2:2 3:1] restarts[3]"},
		{"only the latest value", `{"step": 7, "loss": 2}`, `{"step": 5, "loss": 3}`, "step=5, loss=3"},
		{
			"half of a list", `[{"step": 1, "loss": 3}, {"step": 2, "loss": 2}]`, `[{"step": 1, "loss": 3}, {"st`,
			"step=2, loss=2 step[1:3 2:2]",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			j := newJob(t)
			j.write("metrics.json", test.before)
			j.restart()
			j.write("metrics.json", test.after)
			j.want(test.want, Restart{})
		})
	}
}

func TestRestartKeepsMetricsWhoseLogsAreGone(t *testing.T) {
	j := newJob(t)
	j.write("train/a.tfevents.1", scalars("loss", 2, 1, 2)+scalars("val_loss", 3, 2))
	j.restart()
	clear(j.files)
	j.write("train2/a.tfevents.2", scalars("loss", 1, 3))
	j.want("loss=1 step[1:2 2:2 3:1] restarts[3], val_loss=3", resumed)
}

// Keras writes its validation log only at the end of an epoch.
func TestRestartKeepsPrefixes(t *testing.T) {
	j := newJob(t)
	j.write("train/a.tfevents.1", scalars("loss", 2, 1))
	j.write("validation/a.tfevents.1", scalars("loss", 3, 1))
	j.restart()
	j.write("train/a.tfevents.2", scalars("loss", 1, 2))
	j.want("train/loss=1 step[1:2 2:1] restarts[2], validation/loss=3", Restart{})
}

func TestOneResumedCurveOutweighsOthers(t *testing.T) {
	j := newJob(t)
	j.write("a.tfevents.1", scalars("loss", 2, 1, 2)+scalars("warmup", 1, 0, 1))
	j.restart()
	j.write("a.tfevents.2", scalars("warmup", 1, 0)+scalars("loss", 1, 3))
	j.want("loss=1 step[1:2 2:2 3:1] restarts[3], warmup=1", resumed)
}

// A Trainer can start over, pass its old step and delete its early checkpoints before anybody looks.
func TestStartOverThatHasCaughtUp(t *testing.T) {
	const state = `{"log_history": [{"step": 1, "loss": 3, "eval_runtime": %d}, {"step": 2, "loss": 2}%s]}`
	j := newJob(t)
	j.write("checkpoint-2/trainer_state.json", fmt.Sprintf(state, 10, ""))
	j.restart()
	j.write("checkpoint-3/trainer_state.json", fmt.Sprintf(state, 11, `, {"step": 3, "loss": 1}`))
	j.want("step=3, loss=1 step[1:3 2:2 3:1] restarts[1], eval_runtime=11", Restart{StartedOverAfter: "step 2"})
}

func TestRestartMarksAreLimited(t *testing.T) {
	j := newJob(t)
	for attempt := range uint64(jobmetrics.MaxRestarts + 2) {
		j.restart()
		j.write(fmt.Sprint("a.tfevents.", attempt), scalars("loss", 1, attempt))
	}

	marks := metricOf(t, j.summary().WithCurve("loss"), "loss").Curve.Restarts
	if len(marks) != jobmetrics.MaxRestarts || marks[0] != 2 {
		t.Errorf("got the restarts %v", marks)
	}
}

func TestPrivatePointsStayPrivate(t *testing.T) {
	j := newJob(t)
	j.write("log.csv", "step,loss,secret\n1,3,1\n2,2,1\n")
	file := j.files["log.csv"]
	file.IsPrivate = true
	j.files["log.csv"] = file
	j.restart()
	j.write("shared.csv", "step,loss\n3,1\n")

	public, _ := j.summary().WithoutPrivate()
	if got := describe(public); got != "step=3, loss=1" {
		t.Errorf("others see %s", got)
	}
}
