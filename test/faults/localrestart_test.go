package faults

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"berth/model"
	"berth/test/support/hosts"
)

// A worker that's cut off restarts a crashed program with its code, inputs, secret and files, even if berthd has
// restarted too.
func TestRestartWhileCutOff(t *testing.T) {
	tr := newHosts(t, 0, 2)
	worker := tr.rack.Hosts[1]
	v := startNotebook(tr, worker)
	v.berth("admin node cordon", v.server.Name)
	v.berth("admin price set gpu a100 2")
	v.berth("workspace set default --daily-budget 1000")
	code, secret := t.TempDir(), filepath.Join(t.TempDir(), "token")
	for path, text := range map[string]string{
		secret:                          "hunter2hunter2",
		filepath.Join(code, "prep.sh"):  "echo data >$BERTH_RESULTS/input",
		filepath.Join(code, "serve.sh"): "echo >>starts; echo start $(wc -l <starts) $(cat $BERTH_INPUTS/prep/input) ${#TOKEN}; exec sleep 999",
	} {
		v.must(nil, os.WriteFile(path, []byte(text), 0o600))
	}
	v.berth("secret set TOKEN --from-file", secret)
	const small = "--image demo:latest --cpus 0.1 --memory 128MiB --storage 64MiB --upload"
	v.berth("run -d prep", small, code, "-- sh prep.sh")
	v.berth("run -d serve --after prep --gpus 1 --secret TOKEN --max-duration 6h --restart always", small, code, "-- sh serve.sh")
	v.await("start 1 data 14", "logs", "serve")
	run := v.latestRun("serve")
	crash := func(wantLog string) {
		for _, pid := range worker.Containers()[run.ID] {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have died with its parent
		}
		v.eventually(func(context.Context) error {
			log, err := os.ReadFile(filepath.Join(worker.Data(), "logs", run.ID+".log"))
			if err == nil && !strings.Contains(string(log), wantLog) {
				err = fmt.Errorf("no %q in the log: %s", wantLog, log)
			}
			return err
		})
	}

	v.must(nil, v.rack.DropPackets(t.Context(), hosts.Between([]*hosts.Host{worker}, []*hosts.Host{v.server})...))
	crash("start 2 data 14")
	worker.Kill()
	v.must(nil, worker.Start())
	crash("start 3 data 14")
	v.must(nil, v.rack.HealNetwork(t.Context()))
	v.await("restarted 2 times", "get", "serve")
	v.await("start 1 .*\nstart 2 .*\nstart 3 ", "logs", "serve")
	if now := v.latestRun("serve"); now.ID != run.ID || now.Phase != model.PhaseRunning || now.Restarts != 2 {
		t.Errorf("after the outage: %+v", now)
	}
}
