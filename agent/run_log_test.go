package agent

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"berth/model"
)

func TestLogTellsTheStoryOfARun(t *testing.T) {
	const names = ` run=run-1 instance=train user=anna workspace=vision node=alpha `
	for name, test := range map[string]struct {
		end  func(*host)
		want string
	}{
		"exit":          {func(h *host) { h.Exit("run-1", 3) }, "phase=failed reason=exited exit_code=3 lived=1m0s"},
		"out of memory": {func(h *host) { h.OOMKill("run-1") }, "phase=failed reason=oom_killed exit_code=137 "},
		"stop":          {func(h *host) { h.cluster.stop("run-1", "user_stop") }, "phase=stopped reason=user_stop exit_code="},
		"lost":          {func(h *host) { h.cluster.markLost("run-1", false) }, "phase=lost reason=ended_by_cluster exit_code="},
	} {
		t.Run(name, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				var log strings.Builder
				h.log = &log
				d := h.startRun(t, func(a *model.Assignment) { a.Name, a.User, a.WorkspaceName = "train", "anna", "vision" })
				d.stop(t)
				d = h.startDaemon("") // the start isn't logged again
				advance(time.Minute)
				test.end(h)
				advance(time.Minute)
				d.stop(t)
				lines := regexp.MustCompile(`msg="run (started|finished)".*`).FindAllString(log.String(), -1)
				if len(lines) != 2 || lines[0] != `msg="run started"`+names+"image="+testImage+" gpus="+uuid(0) ||
					!strings.HasPrefix(lines[1], `msg="run finished"`+names+test.want) {
					t.Errorf("the log is\n%s", &log)
				}
			})
		})
	}
}
