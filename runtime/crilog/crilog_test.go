package crilog

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// TestRecords checks the format, and that each output comes back exactly.
func TestRecords(t *testing.T) {
	at := time.Date(2016, 10, 6, 2, 17, 9, 669794200, time.FixedZone("", 7200))
	if got, want := string(Append([]byte("x\n"), at, Stdout, []byte("a\nb"))),
		"x\n2016-10-06T00:17:09.669794200Z stdout F a\n2016-10-06T00:17:09.669794200Z stdout P b\n"; got != want {
		t.Errorf("the records are %q, want %q", got, want)
	}
	name := filepath.Join(t.TempDir(), "log")
	for _, output := range []string{"", "\n", "a", "a\n", "\n\na\x00\r\xff \nb", "2016-10-06T00:17:09.669794200Z stdout F a\n"} {
		log := Append(Append(nil, at, Stderr, []byte(output)), at, Stdout, []byte("next\n"))
		if err := os.WriteFile(name, log, 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadFile(name); err != nil || string(got) != output+"next\n" {
			t.Errorf("output %q comes back as %q, %v", output, got, err)
		}
		if r := Parse(log[:bytes.IndexByte(log, '\n')+1]); !r.Time.Equal(at) {
			t.Errorf("the time is %s, want %s", r.Time, at)
		}
	}
	for _, damaged := range []string{"\n", "short\n", "a line that is long enough, but has no time at its beginning\n"} {
		if r := Parse([]byte(damaged)); string(r.Text) != damaged || r.IsPartial {
			t.Errorf("the damaged record %q is %+v", damaged, r)
		}
	}
}
