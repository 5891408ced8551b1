package scheduler

import "testing"

func TestSentenceAboutSeveralNodes(t *testing.T) {
	for description, want := range map[string]string{
		"has no H100":          "2 nodes have no H100",
		"isn't in the pool":    "2 nodes aren't in the pool",
		"doesn't match --on a": "2 nodes don't match --on a",
	} {
		if got := sentenceAbout([]string{"b", "c"}, description); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
