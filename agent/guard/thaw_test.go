package guard

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/test/support/tier"
)

func TestOnlyTheLatestPauseIsThawed(t *testing.T) {
	inSynctest(t, func(b *testTable) {
		s := &Server{deadlines: b.deadlineTable, processes: b.host}
		for range 2 {
			s.handleRequest([]byte(`{"op": "thaw", "run": "a", "cgroups": ["/cg/a"]}`))
			time.Sleep(time.Second)
		}
		time.Sleep(time.Minute)
		b.checkCalls("12000 thaw /cg/a")
	})
}

func TestQuittingGuardThaws(t *testing.T) {
	c, s := serve(t)
	if err := errors.Join(c.ThawLater(t.Context(), "a", []string{"/cg/a"}), c.Quit(t.Context())); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the run is thawed", func() bool { return s.processes.(*fakeProcesses).log() == "1000 thaw /cg/a" })
}

func TestThawCgroup(t *testing.T) {
	tier.Gate(t)
	for _, c := range []struct{ hierarchy, file, frozen, thawed string }{{"freezer", freezerState, "FROZEN", "THAWED\n"}, {"v2", "cgroup.freeze", "1", "0\n"}} {
		if hierarchies(t)[c.hierarchy] == "" {
			continue // this host has another cgroup version
		}
		t.Run(c.hierarchy, func(t *testing.T) {
			dir := start(t, strings.ReplaceAll(nested, "$DIRS", dirsFor(t, []string{c.hierarchy})), c.hierarchy).dirs[0]
			err := errors.Join(writeCgroupFile(dir, c.file, c.frozen), hostProcesses{}.thawCgroup(dir))
			if state, _ := os.ReadFile(filepath.Join(dir, c.file)); err != nil || string(state) != c.thawed {
				t.Errorf("the cgroup is %q: %v", state, err)
			}
		})
	}
}
