package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"berth/model"
	testdaemon "berth/test/support/daemon"
)

// useUpInodes is a script that creates files in a directory until the volume has no inode left.
const useUpInodes = `mkdir -p .many; i=0; while true >.many/$i; do i=$((i+1)); done 2>/dev/null`

// TestVolumeOutOfInodes checks that a volume without a free inode is as usable as one without a free byte.
func TestVolumeOutOfInodes(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	project := t.TempDir()
	if err := os.WriteFile(filepath.Join(project, "train.py"), nil, 0o600); err != nil {
		t.Fatal(err)
	}

	const train = `mkdir -p out/a/b; echo weights >out/a/b/model; ` + useUpInodes + `; exit 1`
	r := d.submitJob("train", train, "--upload", project, "--results", "out")
	wantText(t, r.Stderr, "volume is out of inodes")

	equal(t, "results", d.resultsOf("train"), "a/b/model")
	wantText(t, d.Run("ls", "train:out/a/b"), "model")
	copied := filepath.Join(t.TempDir(), "model")
	d.Run("cp", "train:out/a/b/model", copied)
	data, err := os.ReadFile(copied)
	if err != nil || string(data) != "weights\n" {
		t.Errorf("copied %q, %v", data, err)
	}

	r = d.submitJob("eval", "cat $BERTH_INPUTS/train/a/b/model", "--after", "train:any")
	equal(t, "what the dependent read", r.Stdout, "weights\n")

	// Each attempt takes every inode that it can get, and the next one still starts.
	for range 2 {
		d.Run("start", "train")
		d.RunWithInput("", "wait", "train")
		job := testdaemon.RunJSON[model.Instance](d.Daemon, "get", "train")
		wantText(t, job.Message, "exit code 1", "out of inodes")
		equal(t, "results of another attempt", d.resultsOf("train"), "a/b/model")
	}

	// A larger volume has more inodes.
	d.Run("set", "train", "--storage", "512MiB")
	d.Run("cp", copied, "train:out/a/b/model")
	d.Run("start", "train")
	d.RunWithInput("", "wait", "train")
	wantText(t, d.Run("ls", "train:.many/20000"), "20000")
}

// TestDependentNeedsWholeResults runs a job whose results have more directories than berth has kept inodes for.
func TestDependentNeedsWholeResults(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()

	// The second attempt makes space.
	const train = `if [ -e .many ]; then rm -r .many; exit; fi; mkdir out; (cd out; mkdir $(seq 400)); ` +
		`for dir in out/*; do echo w >$dir/shard; done; ` + useUpInodes + `; exit 0`
	equal(t, "exit code", d.submitJob("train", train, "--results", "out").Code, 0)

	r := d.submitJob("eval", "ls $BERTH_INPUTS/train | wc -l", "--after", "train")
	if r.Code == 0 {
		t.Errorf("the dependent ran with %q of 400 shards", r.Stdout)
	}
	wantText(t, r.Stderr, "results of train are incomplete", "out of space or inodes")

	d.restart("train")
	_, said := d.restart("eval")
	equal(t, "shards that the dependent got", said, "400\n")
}
