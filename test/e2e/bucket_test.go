package e2e

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	testdaemon "berth/test/support/daemon"
	"berth/test/support/seaweed"
	"berth/test/support/tier"
)

const labProject = `image: demo:latest
gpus: 1
setup: cp requirements.txt /installed
tasks:
  tune:
    command: sh train.sh {lr}
    sweep: {lr: [1, 2]}
    restart: on-loss
`

// labProgram keeps the second task running until it gets the file finish.
const labProgram = `echo "weights $1 $(cat /installed)" | tee $BERTH_RESULTS/model.pt
while [ $1 = 2 ] && [ ! -e finish ]; do sleep 1; done
`

// TestBucketAndKeyBringLabBack runs the commands of docs/operators/backup.md on a project as in docs/getting-started.
func TestBucketAndKeyBringLabBack(t *testing.T) {
	tier.Full(t, "hosts")
	bucket, stopBucket := seaweed.Start(t, "../../build")
	t.Setenv("AWS_ACCESS_KEY_ID", seaweed.AccessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", seaweed.SecretKey)
	old, spare, d := newDaemon(t), newDaemon(t), newDaemon(t)
	key := filepath.Join(t.TempDir(), "secret.key")
	anna := old.workInLab(bucket, key)
	old.Kill()
	old.checkExtraction(bucket, key)

	list := func() string {
		return d.runOnHost(testdaemon.Binary("berthd"), "backups", "ls", bucket, "--key-file", key)
	}
	before := list()
	spare.berthd("restore", bucket, "--key-file", key, "--yes", "--wait", "1s")
	spare.Up()
	anna.daemon = spare
	anna.checkNotebook()
	spare.awaitBerthOutput("backups are paused", "status")
	anna.inLab("rm", "lab", "tune", "queued", "--yes")
	spare.Signal(syscall.SIGTERM)
	equal(t, "the bucket after the rehearsal", list(), before)

	d.Up() // as after the installation of the package, whose unit berthd restore stops and starts
	d.Signal(syscall.SIGTERM)
	d.berthd("restore", bucket, "--key-file", key, "--take-over", "--trust-backups", "--yes", "--wait", "1s")
	d.Up()
	anna.daemon = d
	anna.checkNotebook() // with the login of the bucket, these are three commands
	d.WaitFor("anna/tune_1", "running")
	anna.inLab("exec", "tune_1", "--", "touch", "finish")
	anna.inLab("wait", "tune")
	anna.inLab("wait", "queued")
	wantText(t, anna.inLab("logs", "tune_0")+anna.inLab("logs", "tune_1")+anna.inLab("logs", "queued"), "weights 1 torch", "weights 2 torch", "weights 3 torch")
	wantText(t, anna.inLab("job", "results", "tune_0", "-"), "weights 1 torch")
	anna.inLab("volume", "backup", "lab")

	stopBucket()
	d.Kill()
	d.Up()
	d.awaitBerthOutput("snapshot_not_stored", "status", "-o", "json")
}

// workInLab starts the daemon, and returns when the bucket has a stopped notebook, a half-finished sweep and a queued job.
func (d *daemon) workInLab(bucket, keyFile string) *person {
	d.Up()
	d.Prepare()
	d.Run("admin", "cluster", "set", "--bucket", bucket)
	d.awaitBerthOutput("key_not_saved", "status", "-o", "json")
	d.berthd("save-key", keyFile)
	equal(d.T, "the warning about the key", strings.Contains(d.Run("status"), "save-key"), false)

	anna := d.newPerson("anna")
	anna.write("lab/berth.yaml", smallSizes+labProject)
	anna.write("lab/requirements.txt", "torch\n")
	anna.write("lab/train.sh", labProgram)
	anna.inLab("up", "--trust")
	anna.inLab("exec", "lab", "--", "sh", "-c", "echo precious | tee thesis >~/notes")
	anna.inLab("stop", "lab", "--wait")
	anna.inLab("volume", "backup", "lab")
	anna.inLab("run", "-d", "tune", "--trust")
	anna.inLab("wait", "tune_0")
	d.WaitFor("anna/tune_1", "running")
	anna.write("lab/report.txt", "so that the job has an upload of its own")
	anna.inLab("run", "-d", "queued", "--after", "tune", "--trust", "--", "sh", "train.sh", "3")
	d.Eventually("the bucket has all backups", func(context.Context) error {
		listing := d.runOnHost(testdaemon.Binary("berthd"), "backups", "ls", bucket, "--key-file", keyFile)
		if !regexp.MustCompile(`(?s)queued.*upload.*tune_0.*results`).MatchString(listing) || !strings.Contains(listing, "blob") {
			time.Sleep(time.Second)
			return errors.New(listing)
		}
		return nil
	})
	d.awaitStoredSnapshot()
	return anna
}

// awaitStoredSnapshot waits until the bucket has the current state. The delay grows with the machine's load.
func (d *daemon) awaitStoredSnapshot() {
	current := d.State().Index()
	d.Run("workspace", "create", "marker") // not every log entry makes a snapshot due, but this one does
	stored := regexp.MustCompile(`msg="snapshot stored" .* index=(\d+)`)
	d.Eventually("the bucket has the current state", func(context.Context) error {
		for _, match := range stored.FindAllStringSubmatch(d.Log(), -1) {
			if index, _ := strconv.ParseUint(match[1], 10, 64); index >= current {
				return nil
			}
		}
		time.Sleep(time.Second)
		return fmt.Errorf("no snapshot has reached index %d", current)
	})
}

// inLab runs a command in the project lab, and returns its output.
func (p *person) inLab(args ...string) string {
	p.T.Helper()
	r := p.berth("lab", args...)
	if r.Code != 0 {
		p.T.Fatalf("berth %v: %+v", args, r)
	}
	return r.Stdout
}

func (p *person) checkNotebook() {
	p.T.Helper()
	p.inLab("start", "lab", "--wait")
	equal(p.T, "the notebook's files", p.inLab("exec", "lab", "--", "sh", "-c", "cat /installed ~/notes thesis"), "torch\nprecious\nprecious\n")
}

// checkExtraction runs the commands of "Get files without a cluster".
func (d *daemon) checkExtraction(bucket, key string) {
	berthd := testdaemon.Binary("berthd")
	backupID := strings.Fields(strings.Split(d.runOnHost(berthd, "backups", "ls", bucket, "--key-file", key), "\n")[1])[0]
	d.runOnHost(berthd, "backups", "extract", bucket, backupID, "nb.img", "--key-file", key)
	d.runOnHost("sh", "-c", `mkdir files && mv nb.img files && chown -R 65533 files && cd files
		unshare --net --pid --fork setpriv --reuid 65533 --regid 65533 --clear-groups --no-new-privs \
			sh -c 'e2fsck -p nb.img; debugfs -R "rdump /data ." nb.img'`)
	equal(d.T, "the extracted file", d.runOnHost("find", "files/data", "-name", "thesis", "-exec", "cat", "{}", "+"), "precious\n")
}

// berthd runs a command of berthd with the daemon's settings.
func (d *daemon) berthd(args ...string) {
	d.T.Helper()
	d.runOnHost(testdaemon.Binary("berthd"), append(args, d.CommandLine()[1:]...)...)
}

// runOnHost runs a program in the daemon's directory, and returns its output.
func (d *daemon) runOnHost(name string, args ...string) string {
	d.T.Helper()
	cmd := exec.CommandContext(d.T.Context(), name, args...)
	cmd.Dir = d.Dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		d.T.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

// awaitBerthOutput repeats a command of berth until its output has a text.
func (d *daemon) awaitBerthOutput(text string, args ...string) {
	d.T.Helper()
	d.Eventually(fmt.Sprintf("berth %v shows %q", args, text), func(context.Context) error {
		if r := d.RunWithInput("", args...); !strings.Contains(r.Stdout, text) {
			return errors.New(r.Stdout + r.Stderr)
		}
		return nil
	})
}
