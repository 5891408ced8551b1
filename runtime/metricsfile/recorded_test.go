package metricsfile

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"

	"berth/model/jobmetrics"
)

// These tests read the logs of real frameworks. See testdata/record.py.

func readTestdata(t testing.TB, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(path.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func sectionOf(data []byte) *io.SectionReader {
	return io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data)))
}

func TestEventsMatchTensorBoard(t *testing.T) {
	for _, project := range []string{"pytorch", "lightning", "transformers-tensorboard", "keras"} {
		var expected map[string]map[string][]string // "STEP:VALUE", by file and tag
		if err := json.Unmarshal(readTestdata(t, project+".json"), &expected); err != nil {
			t.Fatal(err)
		}

		for name, tags := range expected {
			delete(tags, "hp_metric")
			found := readEvents(sectionOf(readTestdata(t, project+"/"+name)), MaxBytes)
			if len(found.metrics) != len(tags) {
				t.Errorf("%s/%s has %d metrics, want %v", project, name, len(found.metrics), tags)
			}
			for _, m := range found.metrics {
				t.Run(project+"/"+m.Name, func(t *testing.T) { checkPoints(t, m, tags[m.Name]) })
			}
		}
	}
}

func checkPoints(t *testing.T, m jobmetrics.Metric, want []string) {
	_, last, _ := strings.Cut(want[len(want)-1], ":")
	got := strings.ToLower(m.Text)
	if m.Value != nil {
		got = fmt.Sprintf("%.9g", *m.Value)
	}
	if got != last {
		t.Errorf("the last value is %s, want %s", got, last)
	}

	if path.Base(m.Name) == "epoch" {
		return // progress has no curve
	}
	if len(m.Curve.Steps) != len(want) {
		t.Fatalf("got the steps %v, want %v", m.Curve.Steps, want)
	}
	for i, point := range want {
		step, text, _ := strings.Cut(point, ":")
		number, _ := strconv.ParseFloat(text, 64)
		gotValue, _ := json.Marshal(m.Curve.Values[i])
		wantValue, _ := json.Marshal(rounded(number))
		if fmt.Sprint(m.Curve.Steps[i]) != step || !bytes.Equal(gotValue, wantValue) {
			t.Errorf("got %v:%s, want %s", m.Curve.Steps[i], gotValue, point)
		}
	}
}

func TestNamesInRecordedLogs(t *testing.T) {
	for project, want := range map[string]string{
		"pytorch":       "Loss/train accuracy_test/accuracy accuracy_train/accuracy diverged double new_style",
		"lightning":     "epoch train_loss val_loss",
		"lightning-csv": "epoch step train_loss val_loss",
		"keras": "epoch_learning_rate evaluation_loss_vs_iterations " +
			"train/epoch_loss validation/epoch_loss",
		"keras-csv": "epoch loss val_loss",
		"transformers": "epoch eval_loss eval_runtime eval_samples_per_second eval_steps_per_second " +
			"grad_norm learning_rate loss step",
	} {
		j := newJob(t)
		j.replay(project + "/1")
		s := j.summary()

		names := jobmetrics.Names([]jobmetrics.Report{{Summary: s}})
		slices.Sort(names)
		if got := strings.Join(names, " "); got != want || s.Problem != "" {
			t.Errorf("%s has %q and the problem %q, want %q", project, got, s.Problem, want)
		}
	}
}

// add_hparams repeats the final loss at step 0, in a later file.
func TestHyperparametersKeepTheCurve(t *testing.T) {
	j := newJob(t)
	j.replay("pytorch/1")
	if curve := metricOf(t, j.summary(), "Loss/train").Curve; curve == nil || len(curve.Steps) != 5 {
		t.Errorf("got %+v", curve)
	}
}

// Each project's second attempt resumes from a checkpoint, and its third starts over.
func TestRecordedRestarts(t *testing.T) {
	const lightning = "step[1 3 5 7]"
	for _, test := range []struct{ project, metric, first, resumed, lost, startedOver string }{
		{"lightning", "train_loss", lightning + "[]", "step[1 3 5 7 9 11 13 15][9]", "step 15", "step[1 3][1 1]"},
		{"lightning-csv", "train_loss", lightning + "[]", "step[1 3 5 7 9 11 13 15][9]", "step 15", "step[1 3][1 1]"},
		{"transformers", "loss", "step[2 4 6 8][]", "step[2 4 6 8 10 12][10]", "step 12", "step[2 4][2 2]"},
		{"keras-csv", "val_loss", "epoch[0 1 2][]", "epoch[0 1 2 3 4][3]", "epoch 4", "epoch[0 1][0 0]"},
	} {
		t.Run(test.project, func(t *testing.T) {
			j := newJob(t)
			want := func(when, curve string, restart Restart) {
				t.Helper()
				s, gotRestart := j.history.Summarize(j.list(), false)
				c := metricOf(t, s, test.metric).Curve
				if got := fmt.Sprintf("%s%v%v", c.Axis, c.Steps, c.Restarts); got != curve || gotRestart != restart {
					t.Errorf("%s: got %s and %+v, want %s and %+v", when, got, gotRestart, curve, restart)
				}
			}

			j.replay(test.project + "/1")
			want("first attempt", test.first, Restart{})

			j.restart()
			j.restart() // an attempt that logs nothing
			want("before the next value", test.first, Restart{})

			j.replay(test.project + "/2")
			want("resumed", test.resumed, Restart{Resumed: true})

			j.restart()
			j.replay(test.project + "/3")
			want("started over", test.startedOver, Restart{StartedOverAfter: test.lost})
		})
	}
}

// A Trainer with a fixed seed writes the same state again when it starts over.
func TestIdenticalTrainerStartsOver(t *testing.T) {
	const name = "out/checkpoint-4/trainer_state.json"
	state := string(readTestdata(t, "transformers/1/"+name))

	j := newJob(t)
	j.write(name, state)
	j.restart()
	j.write(name, state)
	if _, restart := j.history.Summarize(j.list(), false); restart.StartedOverAfter != "step 4" {
		t.Errorf("got %+v", restart)
	}
}

func TestTornTrainerState(t *testing.T) {
	j := newJob(t)
	j.replay("transformers/1")
	want := describe(j.summary())

	next := readTestdata(t, "transformers/2/out/checkpoint-12/trainer_state.json")
	for size := 0; size < bytes.LastIndexByte(next, '}'); size += 7 {
		j.write("out/checkpoint-12/trainer_state.json", string(next[:size]))
		j.want(want, Restart{})
	}
}
