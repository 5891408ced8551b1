package cluster

import (
	"strings"
	"testing"
)

// TestExplainNoLeader checks that an operator reads which servers are missing, and that berthd recover is only advised
// without a majority.
func TestExplainNoLeader(t *testing.T) {
	for _, test := range []struct {
		voters, reached int
		silent          string
		want            string
	}{
		{3, 3, "", "a few seconds"},
		{3, 2, "gpu-2", "a few seconds"},
		{3, 1, "gpu-2 and gpu-3", "1 of 3 voters reachable, including this server (quorum is 2). Start berthd on gpu-2 and gpu-3"},
		{5, 2, "gpu-2 and gpu-3 and gpu-4", "2 of 5 voters reachable, including this server (quorum is 3)"},
	} {
		got := voterContact{voters: test.voters, reached: test.reached}.explain(test.silent, connectAdvice)
		if !strings.Contains(got, test.want) || strings.Contains(got, "berthd recover") == strings.Contains(got, "a few seconds") {
			t.Errorf("%+v: %s", test, got)
		}
	}
}
