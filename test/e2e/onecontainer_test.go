package e2e

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"berth/runtime"
	"berth/test/support/tier"
)

// oddResults leaves a model of $1 bytes, and every other kind of file. Its log has the checksum of the helper's archive.
const oddResults = `ln -s $BERTH_RESULTS outputs; cd outputs; mkdir logs; head -c $1 /dev/urandom >model; echo done >note; mkfifo pipe; ln note hard
ln -s $OLDPWD/outputs/note last; ln -s $BERTH_RESULTS/note best; ln -s /etc/passwd logs/out
` + runtime.HelperPath + ` tar-out $BERTH_RESULTS | sha256sum
`

// TestJobIsOneContainer counts the containers for jobs with an upload, inputs, and results that are backed up and read.
func TestJobIsOneContainer(t *testing.T) {
	tier.Full(t, "hosts")
	t.Setenv("AWS_ACCESS_KEY_ID", "a")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	bucket := startMemoryBucket(t) // first, since the daemon's cleanup needs it
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.Run("admin", "cluster", "set", "--bucket", bucket)
	anna := d.newPerson("anna")
	anna.write("lab/berth.yaml", smallSizes+"image: demo:latest\n")
	anna.write("lab/train.sh", oddResults)
	created := d.watchContainers()
	anna.inLab("run", "small", "--trust", "--upload", ".", "--results", "outputs", "--", "sh", "train.sh", "100")
	anna.inLab("run", "large", "--trust", "--upload", ".", "--results", "outputs", "--after", "small", "--", "sh", "train.sh", "3000000")
	for _, job := range []string{"small", "large"} {
		d.awaitBerthOutput("results backed up", "get", "anna/"+job)
		sum := sha256.New()
		equal(t, "error", d.WithKey(anna.key).CopyFrom(t.Context(), job, runtime.ResultsPath, sum), nil)
		wantText(t, anna.inLab("logs", job), hex.EncodeToString(sum.Sum(nil)))
		results := job + ":" + runtime.ResultsPath
		wantText(t, anna.inLab("job", "results", job, "-"), "done\n")
		wantText(t, anna.inLab("cp", results+"/last", "-"), "done\n")
		wantText(t, anna.inLab("ls", results), "model", "pipe")
	}
	if ids := created(); len(ids) != 2 {
		t.Errorf("two jobs took the containers %v", ids)
	}
	wantText(t, anna.inLab("cp", "small:"+runtime.ResultsPath+"/logs/out", "-"), "berth:")
	anna.inLab("cp", "train.sh", "small:"+runtime.ResultsPath)
	wantText(t, anna.inLab("job", "results", "small", "-"), "mkfifo")
}

// watchContainers returns a function that lists the containers that have been created since.
func (d *daemon) watchContainers() func() []string {
	file, err := os.Create(filepath.Join(d.T.TempDir(), "events"))
	events := d.Ctr("events", "namespace=="+d.Name)
	events.Stdout = file
	if err := errors.Join(err, events.Start(), file.Close()); err != nil {
		d.T.Fatal(err)
	}
	d.T.Cleanup(func() { _, _ = events.Process.Kill(), events.Wait() })
	readUntil := func(mark string) (text []byte) {
		d.Eventually("containerd has sent its events", func(context.Context) error {
			err := d.Ctr("namespaces", "label", d.Name, "test="+mark).Run()
			if text, _ = os.ReadFile(file.Name()); !strings.Contains(string(text), mark) {
				return errors.Join(err, errors.New("no event for "+mark))
			}
			return nil
		})
		return text
	}
	readUntil("first-mark")
	return func() (ids []string) {
		for _, match := range regexp.MustCompile(`/containers/create \{"id":"([^"]+)"`).FindAllSubmatch(readUntil("last-mark"), -1) {
			ids = append(ids, string(match[1]))
		}
		return ids
	}
}
