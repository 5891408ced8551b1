package metricsfile

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path"
	goruntime "runtime"
	"strconv"
	"strings"
	"testing"

	"berth/model/jobmetrics"
	"berth/test/support/tier"
)

func TestCSV(t *testing.T) {
	for text, want := range map[string]string{
		"step,loss,val\r\n1,3,\r\n1,,5\r\n2,2,\r\n":           "step=2, loss=2 step[1:3 2:2], val=5",
		"\xef\xbb\xbf  Epoch,  loss\n  1,  nan\n":             "epoch=1, loss=NaN",
		"epoch,list,name,loss\n0,\"[1, 2, 3]\",secret,4\n":    "epoch=0, loss=4",
		"step,loss\n1,3\n2,2\nmean,2.5\n3,0.":                 "step=2, loss=2 step[1:3 2:2]",
		"age,salary\n30,100\n":                                "",
		"step,a\n1," + strings.Repeat("1", 1<<17) + "\n2,2\n": "step=2, a=2",
	} {
		j := newJob(t)
		j.write("log.csv", text)
		j.want(want, Restart{})
	}
}

func TestFirstFormatWithNumbersWins(t *testing.T) {
	j := newJob(t)
	j.write("log.csv", "step,csv\n1,1\n")
	j.write("a.tfevents.1", scalars("hp_metric", -1, 0))
	j.want("step=1, csv=1", Restart{})

	j.write("trainer_state.json", `{"max_steps": 9, "log_history": [{"trainer": 2}]}`)
	j.want("trainer=2", Restart{})

	j.append("a.tfevents.1", scalars("loss", 3, 1, 2))
	j.write("metrics.json", `{"loss": 1, "score": 5}`)
	j.want("loss=1 step[1:3 2:3], score=5", Restart{})
}

func TestNamesAreUnique(t *testing.T) {
	j := newJob(t)
	for _, dir := range []string{"a/train", "b/train", "b/test", "."} {
		j.write(path.Join(dir, "a.tfevents.1"), scalars("loss", 1, 0))
	}
	j.want("a/train/loss=1, b/train/loss=1, test/loss=1, loss=1", Restart{})
}

func TestTornEventFile(t *testing.T) {
	whole := scalars("loss", 3, 1, 2)
	last := scalars("loss", 1, 3)
	for i := range len(last) {
		for _, damaged := range []string{last[:i], last[:i] + string([]byte{^last[i]}) + last[i+1:]} {
			j := newJob(t)
			j.write("a.tfevents.1", whole+damaged)
			j.want("loss=3 step[1:3 2:3]", Restart{})
		}
	}
}

func TestImagesAreSkippedUnread(t *testing.T) {
	j := newJob(t)
	image := framed(make([]byte, 1<<20))
	j.write("a.tfevents.1", scalars("loss", 3, 1)+image+image+scalars("loss", 2, 2))
	j.want("loss=2 step[1:3 2:2]", Restart{})
	if j.bytesRead > maxEventBytes {
		t.Errorf("read %d bytes", j.bytesRead)
	}
}

// repeated is an endless file that has head, followed by copies of body.
type repeated struct{ head, body string }

func (r repeated) ReadAt(p []byte, offset int64) (n int, _ error) {
	if offset < int64(len(r.head)) {
		n = copy(p, r.head[offset:])
	}
	for n < len(p) {
		n += copy(p[n:], r.body[(offset+int64(n)-int64(len(r.head)))%int64(len(r.body)):])
	}
	return n, nil
}

// However many huge files there are, the work is limited, and a small file is read in full.
func TestHugeLogs(t *testing.T) {
	tier.Invariant(t)
	padding := framed(make([]byte, 30_000))
	for _, test := range []struct {
		suffix, small string
		huge          repeated
		limit         int64
	}{
		{".tfevents.1", scalars("loss", 1, 1, 2), repeated{"", scalars("x", 1, 1) + padding}, MaxBytes},
		{".csv", "step,loss\n1,1\n2,1\n", repeated{"step,x\n", strings.Repeat(",", 1<<20)}, maxCSVBytes},
	} {
		j := newJob(t)
		j.write("small/a"+test.suffix, test.small)
		for i := range maxLogs - 1 {
			j.add(fmt.Sprint("huge", i, "/a", test.suffix), test.huge, 1<<50)
		}

		var before, after goruntime.MemStats
		goruntime.ReadMemStats(&before)
		s := j.summary()
		goruntime.ReadMemStats(&after)

		const slack = maxLogs * 2 * maxEventBytes // each part of a file ends with a whole record
		allocated := after.TotalAlloc - before.TotalAlloc
		if j.bytesRead > test.limit+slack || allocated > 2*ChunkBytes || !strings.Contains(s.Problem, "too large") {
			t.Errorf("%s: read %d bytes and allocated %d, with the problem %q", test.suffix, j.bytesRead, allocated, s.Problem)
		}
		if metricOf(t, s, "loss").Curve == nil {
			t.Errorf("%s: the small file has no curve", test.suffix)
		}
	}
}

// A sweep is ranked by last values, so those must survive when the middle of a log is left out.
func TestLongLogsKeepTheirEnds(t *testing.T) {
	var events []byte
	rows := []byte("step,loss\n")
	for step := range uint64(1000) {
		events = append(events, scalars("loss", float32(step), step)...)
		rows = fmt.Appendf(rows, "%d,%d\n", step, step)
	}

	for _, found := range []contents{readEvents(sectionOf(events), 1001), readCSV(sectionOf(rows), 0, 1001, true)} {
		loss := metricOf(t, found.summary(), "loss")
		if c := loss.Curve; *loss.Value != 999 || c.Axis != "step" || c.Steps[0] != 0 || len(c.Steps) > 200 {
			t.Errorf("got %s", describe(found.summary()))
		}
	}
}

func TestCrowdsHideNothing(t *testing.T) {
	tier.Invariant(t)
	var norms string
	for layer := range 3 * jobmetrics.MaxMetrics {
		norms += scalars(fmt.Sprint("grad/", layer, ".attention.value.weight"), 1, 1)
	}

	j := newJob(t)
	j.write("a/a.tfevents.1", norms+scalars("val_loss", 1, 1))
	j.write("b/a.tfevents.1", scalars("reward", 1, 1))
	j.write("metrics.json", `{"score": 1}`)
	s := j.summary()
	for _, name := range []string{"val_loss", "reward", "score"} {
		metricOf(t, s, name)
	}
	if len(s.Metrics) != jobmetrics.MaxMetrics || !strings.Contains(s.Problem, "100 keys") {
		t.Errorf("%d metrics, with the problem %q", len(s.Metrics), s.Problem)
	}

	j = newJob(t)
	j.write("log.csv", "step,loss\n1,1\n")
	for i := range maxLogs {
		j.write(fmt.Sprint("data", i, ".csv"), "x,y\n1,2\n")
	}
	j.want("step=1, loss=1", Restart{})
}

func TestNumberOfLogsIsLimited(t *testing.T) {
	j := newJob(t)
	for i := range uint64(maxLogs + 1) {
		j.write(fmt.Sprint("a.tfevents.", i), scalars("loss", 1, i))
		s := j.summary()
		if tooMany := i == maxLogs; tooMany != (s.Problem != "") {
			t.Errorf("%d logs have the problem %q", i+1, s.Problem)
		}
	}
	if steps := metricOf(t, j.summary(), "loss").Curve.Steps; len(steps) != maxLogs || steps[0] != 1 {
		t.Errorf("got the steps %v", steps)
	}
}

func TestSlowNumbersAreApproximated(t *testing.T) {
	for text, slow := range map[string]bool{
		"0.00012345678901234567": false, "-1.234567890123456789e-05": false, "NaN": false, "-Infinity": false,
		"4.9e-324": true, "1e999": true, "0e999999": true, "-1.7e308": true, "1.00000000000000011102230246251565": true,
		"0." + strings.Repeat("0", 320) + "1": true, strings.Repeat("9", 400): true,
	} {
		want, _ := strconv.ParseFloat(text, 64)
		got, ok := parseNumber([]byte(text))
		if !ok || math.Abs(got.number-want) > math.Abs(want)*1e-14 || isFinite(got.number) != isFinite(want) {
			t.Errorf("%.30s gives %v, want %v", text, got.number, want)
		}

		mantissa, power, _ := strings.Cut(text, "e")
		exponent, _ := strconv.Atoi(power)
		if isQuick([]byte(mantissa), exponent) == slow {
			t.Errorf("%.30s: want slow to be %t", text, slow)
		}
	}
}

// FuzzLogs reads two attempts' bytes as each format, and checks that the results can be stored and sent.
func FuzzLogs(f *testing.F) {
	err := fs.WalkDir(os.DirFS("testdata"), ".", func(name string, _ fs.DirEntry, err error) error {
		if IsLog(name) {
			data := readTestdata(f, name)
			f.Add(data, data[:len(data)/2])
		}
		return err
	})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(scalarEvent("loss", 2, 1), scalarEvent("loss", 1, 2))

	f.Fuzz(func(t *testing.T, first, second []byte) {
		for _, name := range []string{"a.tfevents.raw", "a.tfevents.framed", "trainer_state.json", "a.csv", "metrics.json"} {
			encode := func(data []byte) string {
				if strings.HasSuffix(name, "framed") { // random bytes would never have the right checksum
					return framed(data)
				}
				return string(data)
			}

			j := newJob(t)
			j.write(name, encode(first))
			j.restart()
			j.append(name, encode(second))
			j.restart()
			j.write(name, encode(second))

			s := j.summary()
			if _, err := json.Marshal(s); err != nil || len(s.Metrics) > jobmetrics.MaxMetrics {
				t.Errorf("%s has %d metrics: %v", name, len(s.Metrics), err)
			}
			j.restart()
		}
	})
}

// BenchmarkHostileLogs measures the slowest files that are known.
func BenchmarkHostileLogs(b *testing.B) {
	var steps []uint64
	for step := range uint64(maxKeptPoints - 100) {
		steps = append(steps, step)
	}
	rising := scalars("a", 1, steps...)
	manyTags := ""
	for i := range 1000 {
		manyTags += scalars(fmt.Sprint("a b c d e f g h i j k l m n o p ", i), 1, 1)
	}

	for name, file := range map[string]repeated{
		"rewinds.tfevents.1": {rising, scalars("a", 1, 3000, 3001)},
		"tags.tfevents.1":    {"", manyTags},
		"zeros.tfevents.1":   {"", framed(nil)},
		"dense.csv":          {"step" + strings.Repeat(",a", 99) + "\n", "1" + strings.Repeat(",1", 99) + "\n"},
		"text.csv":           {"step" + strings.Repeat(",a", 99) + "\n", "1" + strings.Repeat(",x", 99) + "\n"},
		"metrics.json":       {"", `{"a":4.9e-324}` + "\n"},
	} {
		b.Run(name, func(b *testing.B) {
			j := newJob(b)
			j.add(name, file, 1<<40)
			for b.Loop() {
				j.summary()
			}
		})
	}
}
