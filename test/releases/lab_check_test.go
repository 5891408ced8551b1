package releases

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// checkContainersSurvived checks that the containers in labRunning never stopped, that the helpers of the old version
// in them still serve the new berthd, and that the time of the upgrade is charged exactly once. Call it before check.
func (l *lab) checkContainersSurvived() {
	now := l.processes()
	for run, pid := range l.before.processes {
		l.want("first process of run "+run, now[run], pid)
	}

	owner := l.owner()
	file := filepath.Join(l.TempDir(), "copied")
	l.must(os.WriteFile(file, []byte("a new file"), 0o644))
	l.retry(owner, "cp", file, "box:/workspace")
	l.want("file copied to box", l.shell("box", "cat /workspace/copied"), "a new file")

	logged := l.logs("box")
	if !strings.HasPrefix(logged, "count 0\n") {
		l.Errorf("the log of box has lost its start:\n%s", logged)
	}
	l.eventually(func(context.Context) error {
		if l.logs("box") == logged {
			return errors.New("the log of box hasn't grown")
		}
		return nil
	})

	box := l.get("box")
	if _, same := l.before.processes[box.Run]; !same {
		l.Fatalf("box has a new run: %+v", box)
	}
	atLeast := time.Since(l.before.boxRunning)
	l.run(owner, "stop box --wait")
	atMost := time.Since(l.before.boxCreated)
	if log := l.logs("box"); !strings.Contains(log, "asked to stop") {
		l.Errorf("the program in box didn't get SIGTERM:\n%s", log)
	}

	charged := time.Duration(l.finalCharges()[box.Run].MS) * time.Millisecond
	if charged < atLeast-clockTolerance || charged > atMost {
		l.Errorf("box is charged for %s, but ran for between %s and %s", charged, atLeast, atMost)
	}
	l.run(owner, "start box --wait")
}

// clockTolerance allows for the difference between the node's clock for a run's age and the test's.
const clockTolerance = 100 * time.Millisecond

// check uses everything that fill created. The containers in labRunning must be running.
func (l *lab) check() {
	l.checkAccess()
	l.checkSweep()
	l.checkNotebook()
	l.checkServices()
	l.checkDependentJob()
	l.checkSpend()
	l.checkAudit()
}

func (l *lab) checkAccess() {
	me := query[struct {
		User string `json:"user"`
	}](l, l.owner(), "whoami")
	l.want("user of the key", me[0].User, User)

	type member struct {
		User string `json:"user"`
		Role string `json:"role"`
	}
	members := query[member](l, l.root(), "member ls")
	for _, want := range []member{{"olga", "owner"}, {User, "member"}} {
		if !slices.Contains(members, want) {
			l.Errorf("the members %v lack %v", members, want)
		}
	}

	for what, key := range map[string]string{"revoked key": l.before.revokedKey, "key for services": l.before.servicesKey} {
		if _, err := l.withKey(key).Run(l.Context(), "", "ps"); err == nil {
			l.Errorf("the %s can list instances", what)
		}
	}
}

func (l *lab) checkSweep() {
	dir := l.TempDir()
	l.retry(l.owner(), "job results grid", dir)

	for task, lr := range []string{"0.1", "0.01"} {
		l.want("result of a task", l.readFile(dir, fmt.Sprint(task), "model"), "weights for "+lr)
		l.want("log of a task", l.logs(fmt.Sprint("grid_", task)), "training with "+lr)
	}
	if summary := l.readFile(dir, "jobs.csv"); !strings.Contains(summary, "loss") {
		l.Errorf("the sweep's summary has no metrics:\n%s", summary)
	}
}

// checkNotebook checks the stopped instance, its backup, its saved image and the secrets.
func (l *lab) checkNotebook() {
	owner := l.owner()
	l.want("status of the notebook", l.get("notebook").Status, "STOPPED")

	dir := l.TempDir()
	l.run(owner, "cp notebook@"+l.before.backup+":/workspace/notes", dir)
	l.want("file from the backup", l.readFile(dir, "notes"), "first draft")

	l.run(owner, "start notebook --wait")
	l.want("files and secret of the notebook", l.shell("notebook", "cat /workspace/notes /installed; echo $"+SecretName),
		"second draft\na package\n"+SecretValue)
	l.retry(owner, "volume backup notebook") // builds on the old backup
	l.run(owner, "stop notebook --wait")

	l.run(owner, "run -d from-image --image env --gpus 0 --secret "+SecretName+" --secret SHARED"+labContainer+on(l.host(0))+" -- sh -c",
		"cat /installed; echo $"+SecretName+"; echo $SHARED")
	l.run(owner, "wait from-image")
	l.want("saved image and secrets", l.logs("from-image"), "a package\n"+SecretValue+"\nthe team's token")
}

func (l *lab) checkServices() {
	l.want("page of the running service", l.callService("chat"), "hello from chat")

	l.want("reason of the sleeping service", l.get("sleeper").Reason, "sleeping")
	l.want("page of the sleeping service", l.callService("sleeper"), "hello from sleeper")
}

func (l *lab) checkDependentJob() {
	owner := l.owner()
	l.want("reason of the job that waits", l.get("train").Reason, "waiting_for_dependency")

	// The job's exit can end the command that causes it, so the command's own result doesn't count.
	l.eventually(func(ctx context.Context) error {
		_, err := owner.Run(ctx, "", "exec prep -- touch /tmp/end")
		if err != nil && l.get("prep").Status == "RUNNING" {
			return err
		}
		return nil
	})
	l.run(owner, "wait train")
	if log := l.logs("prep"); !strings.HasSuffix(log, "waiting\ndone") {
		l.Errorf("log of prep:\n%s", log)
	}
	l.want("input of the dependent job", l.logs("train"), "clean data")
}

// checkSpend stops all instances, and checks that no charge was lost, changed or made twice.
func (l *lab) checkSpend() {
	owner := l.owner()
	l.want("file of the running instance", l.shell("box", "cat /workspace/notes"), "work in progress")

	earlier := l.get("box").Cost
	l.eventually(func(context.Context) error {
		if cost := l.get("box").Cost; cost <= earlier {
			return fmt.Errorf("the cost of box was %d, and is %d", earlier, cost)
		}
		return nil
	})
	l.run(owner, "stop box chat sleeper --wait")

	charges := l.finalCharges()
	ledger := l.ledger()
	finalRows := 0
	for _, row := range l.before.ledger {
		if row.Final {
			finalRows++
			if !slices.Contains(ledger, row) {
				l.Errorf("the ledger has lost %+v", row)
			}
		} else if charges[row.Run].Amount < row.Amount {
			l.Errorf("the charge %+v has shrunk to %+v", row, charges[row.Run])
		}
	}
	if finalRows == 0 {
		l.Error("the old ledger had no final rows to compare")
	}

	var total int64
	for _, charge := range charges {
		total += charge.Amount
		l.want("amount of run "+charge.Run, charge.Amount, charge.Rate*charge.MS/time.Hour.Milliseconds())
	}
	l.want("price of a new run", charges[l.get("notebook").Run].Rate, int64(gpuPrice+cpuPrice))

	type budget struct {
		Budget string `json:"budget"`
		Limit  int64  `json:"limit_micro_usd"`
	}
	usage := query[struct {
		Spent   int64    `json:"spent_micro_usd"`
		Budgets []budget `json:"budgets"`
	}](l, owner, "workspace usage")[0]
	l.want("spend of the workspace", usage.Spent, total)
	if !slices.Contains(usage.Budgets, budget{"workspace_daily", 100_000_000}) {
		l.Errorf("the workspace has lost its daily budget: %+v", usage.Budgets)
	}
}

func (l *lab) checkAudit() {
	l.run(l.root(), "admin audit --verify")

	old, now := l.before.audit, l.audit()
	if len(old) == 0 || len(now) <= len(old) || !slices.Equal(now[:len(old)], old) {
		l.Errorf("the audit log doesn't continue the old one:\nold: %v\nnow: %v", old, now)
	}
}

// ledgerRow is a line of "berth admin ledger export". Amounts are in millionths of a dollar.
type ledgerRow struct {
	Run    string `json:"run"`
	Day    string `json:"day"`
	Rate   int64  `json:"rate_micro_usd_per_hour"`
	Amount int64  `json:"amount_micro_usd"`
	MS     int64  `json:"charged_ms"`
	Final  bool   `json:"final"`
}

func (l *lab) ledger() []ledgerRow {
	return query[ledgerRow](l, l.root(), "admin ledger export --since 2d")
}

// finalCharges waits until the ledger is final for every run without a container. It returns one row for each run,
// with the sums over all days, because the test may run past midnight.
func (l *lab) finalCharges() map[string]ledgerRow {
	var charges map[string]ledgerRow
	l.eventually(func(context.Context) error {
		running := l.processes()
		charges = map[string]ledgerRow{}
		for _, row := range l.ledger() {
			if _, active := running[row.Run]; !active && !row.Final {
				return fmt.Errorf("a run has ended, but its charge isn't final: %+v", row)
			}
			row.Amount += charges[row.Run].Amount
			row.MS += charges[row.Run].MS
			charges[row.Run] = row
		}
		return nil
	})
	return charges
}

// auditRecord is an item of "berth admin audit".
type auditRecord struct {
	Number uint64 `json:"number"`
	Action string `json:"action"`
	Hash   string `json:"hash"`
}

func (l *lab) audit() []auditRecord {
	root := l.root()
	root.Env = nil // without a workspace, the list has all records
	return query[auditRecord](l, root, "admin audit --last 0")
}

// processes returns the PID of each container's first process, by run ID. It asks the kernel, not berthd.
func (l *lab) processes() map[string]int {
	containers := map[string][]int{}
	for _, h := range l.rack.Hosts {
		maps.Copy(containers, h.Containers())
	}

	first := map[string]int{}
	for run, pids := range containers {
		first[run] = pids[0]
	}
	return first
}

func (l *lab) readFile(path ...string) string {
	l.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	l.must(err)
	return strings.TrimSpace(string(text))
}
