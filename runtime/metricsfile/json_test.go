package metricsfile

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"berth/model/jobmetrics"
	"berth/test/support/tier"
)

// describe returns the metrics as a text such as "loss=1 step[10:2 20:1]".
func describe(s jobmetrics.Summary) string {
	var parts []string
	for _, m := range s.Metrics {
		text := m.Name + "=" + s.Format(m.Name, -1)
		if c := m.Curve; c != nil {
			var points []string
			for i, step := range c.Steps {
				value, _ := json.Marshal(c.Values[i])
				points = append(points, fmt.Sprintf("%g:%s", step, value))
			}
			text += fmt.Sprint(" ", c.Axis, points)
			if len(c.Restarts) > 0 {
				text += fmt.Sprint(" restarts", c.Restarts)
			}
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, ", ")
}

// read returns the summary of a job that has only this metrics file.
func (l limits) read(name string, file io.ReaderAt, size int64, finished bool) jobmetrics.Summary {
	found := l.readJSON(name, file, size, finished)
	return found.summary()
}

var files = []struct{ text, want, problem string }{
	{"", "", ""},
	{"\xef\xbb\xbf{\n \"loss\": 0.25,\n \"ok\": true,\n \"model\": \"r\\u00e9s\",\n \"none\": null\n}", "loss=0.25, ok=true, model=rés", ""},
	{`{"a": NaN, "b": Infinity, "c": -Infinity, "d": 1e999}`, "a=NaN, b=Infinity, c=-Infinity, d=Infinity", ""},
	{`{"val": {"loss": 1, "top": {"1": 2}}, "matrix": [[1, 2], [3, 4]]}`, "val.loss=1, val.top.1=2", ""},
	{"{\"loss\": 2, \"epoch\": 0, \"step\": 10}\n{\"loss\": NaN, \"epoch\": 0, \"step\": 20}\n", "loss=NaN step[10:2 20:null], epoch=0, step=20", ""},
	{"{\"step\": 5, \"loss\": 2}\n{\"step\": 0, \"loss\": 1}", "step=0, loss=1 [1:2 2:1]", ""},
	{`{"step": 1, "loss": 9}{"step": 2, "loss": 8}{"step": 3, "loss": 7}{"step": 4, "loss": 6}{"step": 3, "loss": 5}`, "step=3, loss=5 step[1:9 2:8 3:5]", ""},
	{`{"loss": 3}{"loss": 2}`, "loss=2 [1:3 2:2]", ""},
	{`{"loss": [3, 2, 1]}`, "loss=1 [1:3 2:2 3:1]", ""},
	{`[{"epoch": 1, "loss": 3}, {"epoch": 2, "loss": 2}]`, "epoch=2, loss=2 epoch[1:3 2:2]", ""},
	{`{"log": [{"step": 1, "loss": 3}, {"step": 2, "loss": 2}]}`, "log.step=2, log.loss=2 step[1:3 2:2]", ""},
	{"{\"loss\": 2}\n{\"new\": 1, \"loss\": 1", "loss=2", "incomplete JSON object"},
	{"{\"loss\": 2}\n{\"loss\": 1.\n{\"loss\": 0}\n", "loss=0 [1:2 2:0]", "first on line 2"},
	{"{\"loss\": 2}\n{\"lo\n{\"loss\": 0}\nDone\n", "loss=0 [1:2 2:0]", "first on line 2"},
	{"{\n'loss': 2}", "", "invalid JSON on line 2 of metrics.json"},
	{"0.5\n", "", "invalid JSON on line 1 of metrics.json"},
	{strings.Repeat(`{"a":`, 100_000), "", "invalid JSON"},
	{strings.Repeat("[", 100_000), "", "invalid JSON"},
	{`{"a": "\`, "", "incomplete JSON object"},
	{`{"` + strings.Repeat("k", jobmetrics.MaxName+1) + `": 1, "` + strings.Repeat("k", jobmetrics.MaxName) + `": 2}`,
		strings.Repeat("k", jobmetrics.MaxName) + "=2", "only the first"},
	{`{"a": "` + strings.Repeat("t", jobmetrics.MaxText+1) + `"}`, "a=" + strings.Repeat("t", jobmetrics.MaxText) + "…", ""},
}

func TestParse(t *testing.T) {
	tier.Invariant(t)
	for _, file := range files {
		s := Parse([]byte(file.text))
		if got := describe(s); got != file.want || !strings.Contains(s.Problem, file.problem) || file.problem == "" && s.Problem != "" {
			t.Errorf("%.100q gives %q with the problem %q, want %q and %q", file.text, got, s.Problem, file.want, file.problem)
		}
	}
	const half = "{\"loss\": 2}\n{\"loss\": 1"
	if s := (limits{MaxBytes, ChunkBytes}).read("f", strings.NewReader(half), int64(len(half)), false); describe(s) != "loss=2" || s.Problem != "" {
		t.Errorf("a line that is being written gives %+v", s)
	}
}

func FuzzParse(f *testing.F) {
	for _, file := range files {
		f.Add([]byte(file.text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		s, path := Parse(text), filepath.Join(t.TempDir(), "saved")
		if err := Save(path, s); err != nil {
			t.Fatal(err)
		}
		for _, curve := range []string{jobmetrics.Everything, "loss", ""} {
			if loaded, err := Load(path, curve); err != nil || !cmp.Equal(loaded, s.WithCurve(curve)) {
				t.Errorf("with curve %q, saved %+v and loaded %+v: %v", curve, s, loaded, err)
			}
		}
	})
}

// TestLargestAnswer checks that thousands of keys give MaxMetrics, and that the worst answer fits the limit of cluster/link.
func TestLargestAnswer(t *testing.T) {
	tier.Invariant(t)
	text := "{"
	for i := range 2000 {
		text += fmt.Sprintf(`"%04d%s": "%s",`, i, strings.Repeat("<", jobmetrics.MaxName-4), strings.Repeat("<", 200))
	}
	s := Parse([]byte(text + `"last": 1}`))
	encoded, _ := json.Marshal(s)
	if len(s.Metrics) != jobmetrics.MaxMetrics || !strings.Contains(s.Problem, "first 100 keys") || jobmetrics.MaxRuns*len(encoded) > 7<<19 {
		t.Errorf("%d metrics in %d bytes, with the problem %q", len(s.Metrics), len(encoded), s.Problem)
	}
}

// endlessLines is a file of any size whose lines have 64 bytes, with the number of the line as step.
type endlessLines struct{ bytesRead int }

func (f *endlessLines) ReadAt(p []byte, offset int64) (int, error) {
	var text bytes.Buffer
	for line := offset / 64; text.Len() < len(p)+64; line++ {
		fmt.Fprintf(&text, "{\"step\": %20d, \"loss\": %23d}\n", line, -line)
	}
	f.bytesRead += len(p)
	return copy(p, text.Bytes()[offset%64:]), nil
}

func TestLongFiles(t *testing.T) {
	tier.Invariant(t)
	for _, lines := range []int64{jobmetrics.MaxPoints + 1, 10_000, 1 << 34} {
		file := &endlessLines{}
		l := limits{file: 16 << 20, chunk: 1 << 20}
		s := l.read("f", file, 64*lines, true)
		c := s.Metrics[1].Curve
		if n := len(c.Steps); file.bytesRead > int(l.file)+1000 /* a line per chunk is read twice */ || n > jobmetrics.MaxPoints || n < 2*samples ||
			c.Steps[0] != 0 || c.Steps[n-1] != float64(lines-1) || *s.Metrics[1].Value != float64(1-lines) {
			t.Errorf("%d lines: read %d bytes, and got the steps %v", lines, file.bytesRead, c.Steps)
		}
		if middle := c.Steps[len(c.Steps)/2] / float64(lines); middle < 0.45 || middle > 0.55 {
			t.Errorf("%d lines: the steps aren't evenly spaced: %v", lines, c.Steps)
		}
	}
}

// A spike is in the curve wherever it falls, and however short it is.
func TestCurvesKeepSpikes(t *testing.T) {
	tier.Gate(t)
	const steps = 20_000
	for _, at := range []int{1, 777, 4095, 12_345, steps - 2} {
		for spike, want := range map[string]string{"9": ":9", "-9": ":-9", "NaN": ":null"} {
			var text []byte
			for step := range steps {
				value := fmt.Sprint(1 + step%7)
				if step == at {
					value = spike
				}
				text = fmt.Appendf(text, `{"step": %d, "loss": %s}`+"\n", step, value)
			}
			for _, curve := range []string{jobmetrics.Everything, "loss"} {
				if got := describe(Parse(text).WithCurve(curve)); !strings.Contains(got, fmt.Sprint(" ", at, want, " ")) {
					t.Errorf("curve %s lacks the value %s at step %d", curve, spike, at)
				}
			}
		}
	}
}

func TestLargeFileKeepsASpike(t *testing.T) {
	const steps, at = 20_000, 3210
	var text []byte
	for step := range steps {
		loss := 1
		if step >= at && step < at+30 {
			loss = 9
		}
		text = fmt.Appendf(text, `{"step": %d, "loss": %d%*s}`+"\n", step, loss, 2*ChunkBytes/steps, "")
	}
	if s := Parse(text); !strings.Contains(describe(s), ":9 ") || s.Problem != "" {
		t.Errorf("the curve lacks the spike, or has the problem %q", s.Problem)
	}
}

// Wherever a chunk ends, the summary is the same.
func TestChunksAreInvisible(t *testing.T) {
	lines := strings.Repeat(`{"loss": 3}`+"\n"+`{"loss": 2}`+"\n", 5)
	for _, odd := range []string{"", `{"model": "first"}` + "\n", `{"lo` + "\n", `{"a": 1,` + "\n", `{"a": "\` + "\n\n", "{\n \"a\": 1\n}\n", "Done\n"} {
		text := lines + odd + lines + `{"loss": 1`
		want := Parse([]byte(text))
		for chunk := int64(24); chunk <= int64(len(text)); chunk++ {
			if got := (limits{MaxBytes, chunk}).read("metrics.json", strings.NewReader(text), int64(len(text)), true); !cmp.Equal(got, want) {
				t.Fatalf("%q in chunks of %d: %s", odd, chunk, cmp.Diff(want, got))
			}
		}
	}
}

func TestObjectLargerThanAChunk(t *testing.T) {
	text := `{"a": 1}` + "\n" + `{"b": "` + strings.Repeat("x", 200) + `"}` + "\n" + `{"a": 2}`
	s := limits{MaxBytes, 64}.read("f", strings.NewReader(text), int64(len(text)), true)
	if describe(s) != "a=2 [1:1 2:2]" || !strings.Contains(s.Problem, "one JSON object per line") {
		t.Errorf("got %s with the problem %q", describe(s), s.Problem)
	}
}

func BenchmarkRead(b *testing.B) {
	for name, line := range map[string]string{
		"typical": `{"step": 123456, "loss": 0.123456789012, "lr": 0.000312345, "grad_norm": 1.23456789}` + "\n", "dense": `{"a":1}` + "\n",
	} {
		text := bytes.Repeat([]byte(line), ChunkBytes/len(line))
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(len(text)))
			for b.Loop() {
				Parse(text)
			}
		})
	}
}

func TestCurvesShareALimit(t *testing.T) {
	var text []byte
	for key := range jobmetrics.MaxMetrics {
		text = fmt.Appendf(text, `{"k%d": [%s0]}`, key, strings.Repeat("1,2,", jobmetrics.MaxPoints))
	}
	isTooLong := func(m jobmetrics.Metric) bool {
		return len(m.Curve.Steps) > jobmetrics.MaxTotalPoints/jobmetrics.MaxMetrics
	}
	if slices.ContainsFunc(Parse(text).Metrics, isTooLong) {
		t.Error("the curves have too many points together")
	}
}
