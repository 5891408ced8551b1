package releases

import (
	"bytes"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"berth/test/support/hosts"
	"berth/test/support/membucket"
	"berth/test/support/ociarchive"
)

// labRecord is what fill remembers for the checks.
type labRecord struct {
	ownerKey, servicesKey, revokedKey string

	backup     string         // ID of the backup that has the notebook's first draft
	processes  map[string]int // PID of each running container's first process, by run ID
	ledger     []ledgerRow
	audit      []auditRecord
	boxCreated time.Time // just before the instance "box" was created
	boxRunning time.Time // just after it had started
}

// These are the hourly prices of the lab's runs, in millionths of a dollar. Every run has a tenth of a CPU.
const (
	gpuPrice = 2_500_000
	cpuPrice = 36_000
)

// labContainer has the flags that all of the lab's instances and jobs share.
const labContainer = Small + " --stop-grace 1m"

// labRunning names the instances and jobs that fill leaves running. If their containers can't survive, as after a
// reboot, start them again before you call check.
var labRunning = []string{"box", "chat", "prep"}

// fill creates one of everything that an upgrade must keep:
//
//	notebook  a stopped instance with files and a backup, saved as the image "env"
//	sleeper   a sleeping service
//	grid      a finished sweep with results
//	box       a running instance
//	chat      a running service
//	prep      a running job
//	train     a job that waits for prep
//
// It has to work with the CLI of every recorded commit. A new kind of stored data belongs here and in check.
func (l *lab) fill() {
	l.fillCluster()
	l.fillNotebook()
	l.fillSweep()
	l.fillRunning()

	l.before.processes = map[string]int{}
	for _, name := range labRunning {
		run := l.get(name).Run
		pid, running := l.processes()[run]
		if !running {
			l.Fatalf("%s has no container", name)
		}
		l.before.processes[run] = pid
	}
	l.before.ledger = l.ledger()
	l.before.audit = l.audit()
}

// fillCluster creates prices, a workspace, users, keys, secrets and an image.
func (l *lab) fillCluster() {
	root := l.root()
	l.run(root, "workspace create --daily-budget 100 --slug "+labWorkspace)
	l.run(root, "admin price set gpu a100 2.50")
	l.run(root, "admin price set cpu 0.36")

	l.run(root, "member add olga --role owner")
	l.run(root, "member add "+User)
	l.before.ownerKey = l.run(root, "key create laptop -w "+labWorkspace+" --user "+User)
	l.before.servicesKey = l.run(root, "key create editor --services-only -w "+labWorkspace+" --user olga")
	l.before.revokedKey = l.run(root, "key create stolen -w "+labWorkspace+" --user olga")
	keys := query[object](l, root, "key ls")
	stolen := slices.IndexFunc(keys, func(key object) bool { return key.Name == "stolen" })
	l.run(root, "key revoke --yes", keys[stolen].ID)

	l.runWithInput(l.owner(), SecretValue, "secret set "+SecretName)
	l.runWithInput(root, "the team's token", "secret set SHARED --shared")

	var archive bytes.Buffer
	l.must(ociarchive.Write(&archive, ociarchive.Options{Name: "demo:latest"}))
	file := filepath.Join(l.TempDir(), "demo.tar")
	l.must(os.WriteFile(file, archive.Bytes(), 0o644))
	l.retry(root, "image import --nodes all", file)

	// Several nodes back each other up, but a single one needs a bucket.
	if len(l.rack.Hosts) == 1 {
		listener, err := l.rack.Listen()
		l.must(err)
		bucket := &http.Server{Handler: &membucket.Server{}, ReadHeaderTimeout: time.Minute}
		go bucket.Serve(listener)
		l.Cleanup(func() { bucket.Close() })

		root.Env = append(root.Env, "AWS_ACCESS_KEY_ID=access", "AWS_SECRET_ACCESS_KEY=secret")
		l.run(root, "admin cluster set --bucket http://"+listener.Addr().String()+"/lab")
	}
}

// fillNotebook creates a stopped instance whose backup is older than its files, and saves it as an image.
func (l *lab) fillNotebook() {
	owner := l.owner()
	l.run(owner, "up notebook --image demo:latest --gpus 1 --secret "+SecretName+labContainer+on(l.host(1)))
	l.shell("notebook", "echo first draft >/workspace/notes; echo a package >/installed")

	l.retry(owner, "volume backup notebook")
	backups := query[object](l, owner, "volume backups notebook")
	l.before.backup = backups[len(backups)-1].ID

	l.shell("notebook", "echo second draft >/workspace/notes")
	l.run(owner, "stop notebook --wait")
	l.run(owner, "image save notebook env")
}

// fillSweep creates a sleeping service and a finished sweep. The sweep puts the service to sleep by taking its GPU,
// because the oldest CLI has no "berth sleep".
func (l *lab) fillSweep() {
	node := on(l.host(2))
	l.startService("sleeper", " --gpus 1 --preemptible --priority -10"+node)

	l.run(l.owner(), "run -d grid --sweep lr=0.1,0.01 --image demo:latest --gpus 2"+labContainer+node+" -- sh -c",
		`echo training with {lr}; echo weights for {lr} >$BERTH_RESULTS/model; echo '{"loss": {lr}}' >$BERTH_RESULTS/metrics.json`)
	l.run(l.owner(), "wait grid")
	l.want("reason of the service sleeper", l.get("sleeper").Reason, "sleeping")
}

// fillRunning starts the containers in labRunning, each on another node, and queues a job behind one of them.
func (l *lab) fillRunning() {
	owner := l.owner()
	l.before.boxCreated = time.Now()
	l.run(owner, "up box --image demo:latest --gpus 1"+labContainer+on(l.host(0))+" -- workload count")
	l.before.boxRunning = time.Now()
	l.shell("box", "echo work in progress >/workspace/notes")

	l.startService("chat", " --gpus 0"+on(l.host(1)))

	const job = " --image demo:latest --gpus 0" + labContainer
	l.run(owner, "run -d prep"+job+on(l.host(2))+" -- sh -c",
		"echo waiting; until [ -e /tmp/end ]; do sleep 0.2; done; echo clean data >$BERTH_RESULTS/data; echo done")
	l.run(owner, "run -d train --after prep"+job+on(l.host(0))+" -- sh -c", "cat $BERTH_INPUTS/prep/data")
	l.run(owner, "wait prep --for running")
}

// startService starts a web server that all members can call. The page that it serves is on its volume.
func (l *lab) startService(name, flags string) {
	l.run(l.owner(), "up "+name+" --serve 8000 --access web=members --image demo:latest"+labContainer+flags+" -- httpd -f -p 8000 -h /workspace")
	l.shell(name, "echo hello from "+name+" >/workspace/page")
	l.want("page of the service "+name, l.callService(name), "hello from "+name)
}

// on returns the flag that places a run on a host.
func on(h *hosts.Host) string { return " --on " + h.Name }
