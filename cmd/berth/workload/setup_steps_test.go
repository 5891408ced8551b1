package workload

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"berth/model/setupcache"
)

func TestCheckpointsFollowFinishedSteps(t *testing.T) {
	const checkpoint = "set -e; berth_checkpoint() { status=$?; echo $1; return $status; }; "
	for script, want := range map[string]string{
		"set -e\necho a\necho b; echo c\necho d":   "a 1 b c 2 d",
		"true\nfalse && true\necho never":          "1",
		"test -e /missing && true\necho $?":        "1 1",
		"cat <<END; echo b\necho a\nEND\necho c":   "echo a b 1 c",
		"if true; then\necho a\nfi\nyes | head -1": "a 1 y",
	} {
		edited, steps := splitIntoSteps("", script)
		out, _ := exec.CommandContext(t.Context(), "sh", "-c", checkpoint+edited).Output()
		if got := strings.Join(strings.Fields(string(out)), " "); got != want {
			t.Errorf("%q printed %q, want %q", edited, got, want)
		}
		if counted := setupcache.CountSteps("", edited); counted != len(steps) {
			t.Errorf("%q has %d steps and %d checksums", edited, counted, len(steps))
		}
	}
}

func TestLaterCommandsDoNotChangeEarlierSteps(t *testing.T) {
	_, short := splitIntoSteps("apt-get update", joinCommands([]string{"cd a && make"}))
	_, long := splitIntoSteps("apt-get update", joinCommands([]string{"cd a && make", "make test | tee log"}))
	if len(long) != 3 || !slices.Equal(short, long[:2]) {
		t.Errorf("%q isn't a prefix of %q", short, long)
	}

	_, many := splitIntoSteps("", strings.Repeat("true\n", 2*setupcache.MaxSteps))
	if len(many) != setupcache.MaxSteps {
		t.Errorf("got %d steps", len(many))
	}
}
