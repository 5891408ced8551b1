package metricsfile

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"berth/test/support/tier"
)

// TestNulls reads each table as pandas writes it to JSON Lines and to CSV. A row is loss,val, and a dash is NaN.
func TestNulls(t *testing.T) {
	tier.Invariant(t)
	for _, test := range []struct{ what, rows, loss, val string }{
		{"diverged", "2,2 -,-", "NaN", "NaN"},
		{"only one metric diverged", "2,2 1,-", "1", "NaN"},
		{"recovered", "2,2 -,- 1,1", "1", "1"},
		{"diverged again", "3,3 -,- 2,2 1,1 -,-", "NaN", "NaN"},
		{"between evaluations", "9,- 8,- 7,7 6,- 5,- 4,4 3,- 2,-", "2", "4"},
		{"after the first evaluation", "9,- 8,- 7,7 6,- 5,-", "5", "7"},
		{"an evaluation was due", "9,- 8,- 7,7 6,- 5,- 4,-", "4", "NaN"},
		{"evaluations have their own rows", "9,- 8,- -,8 7,- 6,- -,6", "6", "6"},
		{"training after an evaluation's row", "-,9 8,- 7,- 6,-", "6", "9"},
		{"an evaluation's own row diverged", "9,- -,8 7,- -,6 5,- 4,- -,-", "NaN", "NaN"},
	} {
		lines := ""
		csv := "step,loss,val\n"
		for step, row := range strings.Fields(test.rows) {
			loss, val, _ := strings.Cut(strings.ReplaceAll(row, "-", "null"), ",")
			lines += fmt.Sprintf("{\"step\":%d,\"loss\":%s,\"val\":%s}\n", step, loss, val)
			csv += fmt.Sprintf("%d,%s\n", step, strings.ReplaceAll(row, "-", ""))
		}

		size := int64(len(csv))
		for format, found := range map[string]contents{
			"JSON": limits{MaxBytes, ChunkBytes}.readJSON("f", strings.NewReader(lines), int64(len(lines)), true),
			"CSV":  readCSV(io.NewSectionReader(strings.NewReader(csv), 0, size), 0, size, true),
		} {
			s := found.summary()
			if s.Format("loss", -1) != test.loss || s.Format("val", -1) != test.val {
				t.Errorf("%s, in %s: got %s, want loss=%s and val=%s", test.what, format, describe(s), test.loss, test.val)
			}
		}
	}
}

func TestNullsInListsAndFolds(t *testing.T) {
	tier.Invariant(t)
	for _, test := range []struct{ text, name, want string }{
		{`{"loss": [3, 2, null]}`, "loss", "NaN"},
		{`{"loss": [null, 2, null]}`, "loss", "2"},
		{`{"fold":0,"loss":1}{"fold":0,"loss":null}{"fold":1,"loss":2}`, "run1/loss", "NaN"},
		{`{"step":1,"loss":1}{"step":null,"loss":2}`, "step", "1"},
	} {
		s := Parse([]byte(test.text))
		if s.Format(test.name, -1) != test.want {
			t.Errorf("%s gives %s, want %s=%s", test.text, describe(s), test.name, test.want)
		}
	}
}
