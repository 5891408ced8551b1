package message

import (
	"strings"
	"testing"
)

func TestInWorkspace(t *testing.T) {
	for _, want := range []string{
		"stop a run (berth -w lab ps). Details: berth -w lab get nb",
		"stopped for the berth upgrade, and berth is back at 9",
		"see berth admin node get n1, or berth -w other ps",
	} {
		if got := InWorkspace(strings.ReplaceAll(want, " -w lab", ""), "lab"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
