package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	testdaemon "berth/test/support/daemon"
	"berth/test/support/tier"
)

// TestLargeResults downloads a model of 2.2 GB and more than 10,000 files, and then more files than a search reads.
func TestLargeResults(t *testing.T) {
	tier.Full(t, "clients")
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()

	// The files are sparse or empty, which makes them quick to write.
	const modelBytes = 2_200_000_000
	const train = "mkdir out samples; echo t >out/tokenizer.json; dd if=/dev/zero of=out/model.safetensors bs=1 count=0 seek=2200000000; " +
		"i=0; while [ $i -lt $0 ]; do : >samples/$i; i=$((i+1)); done"
	run := func(job, files string) {
		d.Run("run", job, "--image", testdaemon.ImageName, "--cpus", "1", "--memory", "512MiB", "--storage", "4GiB",
			"--", "sh", "-c", train, files)
	}
	wantModel := func(dir string) {
		t.Helper()
		info, err := os.Stat(filepath.Join(dir, "out/model.safetensors"))
		if err != nil || info.Size() != modelBytes {
			t.Fatalf("the downloaded model: %v, %v", info, err)
		}
	}

	run("large", "10001")
	dir := t.TempDir()
	r := d.RunWithInput("", "job", "results", "large", dir)
	equal(t, "exit code", r.Code, 0)
	equal(t, "the size comes first", strings.HasPrefix(r.Stderr, "Downloading 2 GiB\n"), true)
	wantText(t, r.Stdout, "Copied 10003 files")
	wantModel(dir)

	run("countless", "40100")
	dir = t.TempDir()
	r = d.RunWithInput("", "job", "results", "countless", dir)
	equal(t, "exit code beyond the limits of a search", r.Code, 5)
	wantText(t, r.Stderr, "Downloading 2 GiB", "results are incomplete: missing ", "samples/")
	wantModel(dir)

	r = d.submitJob("dependent", "true", "--after", "countless", "--storage", "4GiB")
	equal(t, "exit code of a job that would get some of the files", r.Code, 5)
	wantText(t, r.Stderr, "the results of countless are incomplete")
}

// TestCopyKeepsEdits replaces files in both directions, on a real volume.
func TestCopyKeepsEdits(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.Run("up", "box", "--image", testdaemon.ImageName, "--cpus", "0.5", "--memory", "128MiB", "--storage", "64MiB")

	file := filepath.Join(t.TempDir(), "model.py")
	upload := func(content string) string {
		t.Helper()
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return d.RunWithInput("", "cp", file, "box:").Stderr
	}

	upload("first\n")
	equal(t, "notes for the same content", upload("first\n"), "")
	d.Execute("box", "echo edit >>/workspace/model.py")
	wantText(t, upload("second\n"), `"model.py.~1~"`)
	wantText(t, upload("third\n"), `"model.py.~2~"`)
	wantText(t, d.Execute("box", "cat /workspace/model.py.~*"), "first\nedit\nsecond")

	d.Execute("box", "echo edit >>/workspace/model.py")
	wantText(t, d.RunWithInput("", "cp", "box:model.py", file).Stderr, `your version is now "model.py.~1~"`)
}
