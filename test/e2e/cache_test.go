package e2e

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"berth/api/client"
	"berth/test/support/conda"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/need"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

func (d *daemon) importBuilt(o ociarchive.Options) {
	d.T.Helper()
	var archive bytes.Buffer
	err := ociarchive.Write(&archive, o)
	if err == nil {
		_, err = d.Client.ImportImage(d.T.Context(), &archive, client.ImportOptions{}, nil)
	}
	if err != nil {
		d.T.Fatal(err)
	}
}

// runCached runs a script in ~/.cache, and returns its output on one line.
func (d *daemon) runCached(image, script string, flags ...string) string {
	d.T.Helper()
	run := []string{"run", "--image", image, "--cpus=0.3", "--memory=256MiB", "--storage=64MiB"}
	if !slices.ContainsFunc(flags, func(flag string) bool { return strings.HasPrefix(flag, "--cache") }) {
		run = append(run, "--cache=c")
	}
	return strings.Join(strings.Fields(d.Run(slices.Concat(run, flags, []string{"--", "sh", "-ec", "mkdir -p ~/.cache; cd ~/.cache; " + script})...)), " ")
}

// awaitIdleCaches waits until no cache has the file that marks it as being written.
func (d *daemon) awaitIdleCaches() { d.awaitNoCacheFiles("mounts/*/mounted") }

func (d *daemon) awaitNoCacheFiles(pattern string) {
	d.T.Helper()
	d.Eventually("no cache has "+pattern, func(context.Context) error {
		if left := testdaemon.Paths(d.T, d.Data()+"/volumes/caches/"+pattern); len(left) > 0 {
			return fmt.Errorf("found %v", left)
		}
		return nil
	})
}

func TestCacheOutlastsJobs(t *testing.T) {
	tier.Full(t, "hosts")
	const demo = testdaemon.ImageName
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.runCached(demo, "echo weights >model; echo secret >huggingface/token; grep -q secret huggingface/token")
	d.awaitIdleCaches()
	equal(t, "the next job", d.runCached(demo, "cat model; test ! -e huggingface/token"), "weights")
	equal(t, "a job without a cache", d.runCached(demo, "ls", "--cache=none"), "")
	for i, user := range []string{"berth", "4321:44"} { // the second has its home in the data directory
		image := fmt.Sprint("user:", i)
		d.importBuilt(ociarchive.Options{Name: image, User: user})
		d.runCached(image, "echo own >model; mkdir huggingface/hub")
		equal(t, "the cache of "+user, d.runCached(image, "cat model"), "own")
	}

	d.runCached(demo, "sleep 600", "-d", "holder")
	d.WaitFor("holder", "running")
	d.Execute("holder", "cd ~/.cache; echo live >model")
	d.Kill()
	d.Up()
	equal(t, "a simultaneous job after a restart", d.runCached(demo, "cat model; echo reply >model"), "live")
	equal(t, "the running job", d.Execute("holder", "cat ~/.cache/model"), "reply")
	wantText(t, d.runCached(demo, "dd if=/dev/zero of=big bs=1M count=130 2>&1 || true"), "No space left")
	const download = "test ! -e big; dd if=/dev/zero of=new bs=1M count=40"
	d.runCached(demo, download+"; sleep 600", "-d", "crowded")
	d.awaitBerthOutput("won't be kept", "get", "crowded")
	d.Execute("holder", "test -s ~/.cache/big")
	d.Run("stop", "holder", "crowded", "--wait")
	d.awaitIdleCaches()
	d.runCached(demo, "test -s big; dd if=/dev/zero of=new bs=1M count=40") // the full cache has grown
	d.awaitIdleCaches()
	d.runCached(demo, "test -s new; dd if=/dev/zero of=big bs=1M count=130", "--storage=200MiB")

	d.awaitIdleCaches()
	d.Signal(syscall.SIGTERM)
	d.awaitNoCacheFiles("mounts/*/*")
	d.runOnHost("sh", "-c", "dd if=/dev/urandom bs=1M count=4 conv=notrunc of=$(echo data/volumes/caches/images/*.img)")
	d.Up()
	d.runCached(demo, "echo again >model")
	equal(t, "a replaced cache", d.runCached(demo, "cat model"), "again")
	d.Run("cache", "clear")
	d.awaitNoCacheFiles("images/*")
	d.runCached(demo, "test ! -e model")
}

// TestCacheDropsOutsideLinks checks that a link to one job's volume doesn't break other jobs.
func TestCacheDropsOutsideLinks(t *testing.T) {
	tier.Gate(t)
	const demo = testdaemon.ImageName
	d := newDaemon(t)
	d.Up()
	d.Prepare()

	const linkOut = "mkdir /tmp/hf; rm -r huggingface; ln -s /tmp/hf huggingface"
	d.runCached(demo, linkOut+`
		mkdir -p torch/hub; ln -s ../../../out torch/hub/checkpoints; ln -s /tmp/hf pip
		echo kept >model; ln -s ../model torch/relative; ln -s ~/.cache/model absolute`)
	const download = "mkdir -p huggingface/hub/m torch/hub/checkpoints/m pip/m"
	equal(t, "links within the cache", d.runCached(demo, download+"; cat torch/relative absolute"), "kept kept")

	// A job keeps its link for as long as it runs, so other jobs have to do without the cache.
	d.runCached(demo, "sleep 600", "-d", "holder")
	d.WaitFor("holder", "running")
	d.runCached(demo, "test -L huggingface/token; test -e model")
	d.Execute("holder", "cd ~/.cache; "+linkOut)
	d.runCached(demo, "sleep 600", "-d", "second")
	d.awaitBerthOutput(`won't be kept: its symlink "huggingface"`, "get", "second")
	d.Execute("second", "mkdir -p ~/.cache; cd ~/.cache; "+download)
	d.Execute("holder", "test -L ~/.cache/huggingface")

	d.Run("stop", "holder", "--wait")
	equal(t, "the repaired cache", d.runCached(demo, download+"; cat model"), "kept")
	d.Run("stop", "second", "--wait")
}

func TestCacheOmitsBuilds(t *testing.T) {
	tier.Full(t, "hosts")
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	const dirs = "${TORCH_EXTENSIONS_DIR-torch_extensions} ${FLASHINFER_WORKSPACE_BASE-flashinfer} ${POETRY_VIRTUALENVS_PATH-pypoetry}"
	for range 2 {
		d.runCached(testdaemon.ImageName, "mkdir "+dirs) // fails if they were kept
	}
	equal(t, "the user's directories", d.runCached(testdaemon.ImageName, "echo "+dirs, "-e", "FLASHINFER_WORKSPACE_BASE=/mine", "-e", "XDG_CACHE_HOME=/other"),
		"torch_extensions /mine pypoetry")
	d.importBuilt(ociarchive.Options{Name: "built:1", Files: map[string][]byte{"root/.cache/torch_extensions/op.so": nil, "root/.config/pypoetry/config.toml": nil}})
	equal(t, "the image's directories", d.runCached("built:1", "echo "+dirs), "torch_extensions /tmp/berth-flashinfer pypoetry")
}

func TestCacheShowsImageFiles(t *testing.T) {
	tier.Full(t, "hosts")
	for _, namespaces := range []string{"auto", "off"} {
		t.Run(namespaces, func(t *testing.T) { checkImageFilesInCache(t, newDaemon(t, "--isolation-user-namespace", namespaces)) })
	}
}

func checkImageFilesInCache(t *testing.T, d *daemon) {
	const files = "note pypoetry/env/lib huggingface/hub/models--baked/weights"
	share, unmount := makeShares(d)
	defer unmount()
	defer d.CleanUp()
	d.runOnHost("sh", "-c", `mkdir -p $0/models--a/blobs; echo shared >$0/models--a/blobs/1
		printf "[[share]]\nname = 'models'\npath = '$0'\nhub_cache = true\n" >berthd.toml`, share)
	d.Args = append(d.Args, "--config", filepath.Join(d.Dir, "berthd.toml"))
	d.Up()
	d.Prepare()
	for _, version := range []string{"1", "2"} {
		baked := map[string][]byte{}
		for name := range strings.FieldsSeq(files) {
			baked["root/.cache/"+name] = []byte(version + "\n")
		}
		d.importBuilt(ociarchive.Options{Name: "baked:" + version, Files: baked})
	}
	d.runCached("baked:1", "echo changed | tee "+files+"; echo fetched >huggingface/hub/new")
	d.runCached("baked:1", "sleep 600", "-d", "old")
	d.WaitFor("old", "running")
	equal(t, "a newer image", d.runCached("baked:2", "cat huggingface/hub/new "+files), "fetched 2 2 2")
	d.runCached(testdaemon.ImageName, "for f in "+files+"; do test ! -e $f; done; echo own >note")
	equal(t, "the older image", d.Execute("old", "cd ~/.cache; cat "+files), "1\n1\n1")
	equal(t, "a shared model", d.runCached("baked:2", "cat huggingface/hub/models--a/blobs/1 note", "--share=models"), "shared 2")
	equal(t, "a share in ~/.cache", d.runCached("baked:2", "cat m/models--a/blobs/1", "--share=models:/root/.cache/m"), "shared")

	outside := t.TempDir()
	d.runCached(testdaemon.ImageName, "rm -r huggingface; ln -s "+outside+" huggingface")
	equal(t, "the image after an attack", d.runCached("baked:2", "cat "+files), "2 2 2")
	equal(t, "the number of files on the host", len(testdaemon.Paths(t, outside+"/*")), 0)
}

func TestCacheShowsSetupFiles(t *testing.T) {
	tier.Full(t, "hosts")
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	anna := d.newPerson("anna")
	for version, want := range []string{"0\nran\n", "1\nran\nran\n"} {
		anna.write("lab/berth.yaml", fmt.Sprintf("%ssetup: mkdir -p ~/.cache/env && echo %d >~/.cache/env/lib\n", cloned, version))
		wantText(t, anna.inLab("run", "--trust", "--", "sh", "-c", "cd ~/.cache; echo ran >>runs; cat env/lib runs"), want)
	}
}

// bucketEntrypoint serves the bucket inside the container, which can't reach a server on the host.
const bucketEntrypoint = `rclone serve s3 -q --auth-key key-id,key-secret --addr 127.0.0.1:9000 /buckets &
until netstat -ltn | grep -q :9000; do sleep 1; done; "$@"`

// TestCacheFromBucket runs the berth.yaml of docs/recipes/bucket.md.
func TestCacheFromBucket(t *testing.T) {
	tier.Full(t, "hosts")
	need.Programs(t, conda.Program, "flock")
	prefix, err := conda.Prefix(t.Context(), "../../build", "rclone")
	if err != nil {
		t.Fatal(err)
	}
	read := func(name string) []byte {
		content, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return content
	}
	d := newDaemon(t)
	d.Up()
	files := map[string][]byte{"bin/rclone": read(prefix + "/bin/rclone"), "bin/python": []byte("#!/bin/sh\ncat $2/*"), "buckets/lab/data-v1/a": []byte("samples\n")}
	for word := range strings.FieldsSeq(d.runOnHost("sh", "-c", "command -v flock; ldd $(command -v flock)")) {
		if filepath.IsAbs(word) {
			files[word[1:]] = read(word)
		}
	}
	files["bin/flock"] = files["usr/bin/flock"]
	d.importBuilt(ociarchive.Options{Name: "rclone:1", Files: files,
		Config: func(c *v1.Config) { c.Entrypoint = []string{"sh", "-c", bucketEntrypoint, "sh"} }})
	recipe := strings.TrimPrefix(strings.Split(string(read("../../docs/recipes/bucket.md")), "```")[1], "yaml")
	anna := d.newPerson("anna")
	anna.write("lab/berth.yaml", smallSizes+"image: rclone:1"+strings.Replace(recipe, "https://s3.example.com", "http://127.0.0.1:9000", 1))
	for name, value := range map[string]string{"AWS_ACCESS_KEY_ID": "key-id", "AWS_SECRET_ACCESS_KEY": "key-secret"} {
		anna.write("value", value)
		anna.inLab("secret", "set", name, "--from-file", "../value")
	}
	for _, want := range []string{"Copied (new)", "nothing to transfer"} {
		r := anna.berth("lab", "run", "train", "--trust")
		if r.Code != 0 {
			t.Fatalf("%+v", r)
		}
		wantText(t, r.Stdout+r.Stderr, want, "samples")
	}
	anna.inLab("run", "-d", "holder", "--", "sh", "-c", "flock ~/.cache/data.lock sh -c 'echo locked; sleep 600'")
	d.awaitBerthOutput("locked", "logs", "anna/holder")
	wantText(t, anna.inLab("run", "--", "sh", "-c", "flock -n ~/.cache/data.lock true || echo busy"), "busy")
}
