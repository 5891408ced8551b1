package e2e

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	ossignal "os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	testdaemon "berth/test/support/daemon"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

// TestCheckpointAndRequeue runs a program behind a shell that only traps SIGTERM. The program saves a checkpoint to its own
// output directory on SIGUSR1, and finishes in its second run.
func TestCheckpointAndRequeue(t *testing.T) {
	tier.Full(t, "clients")
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	const train = `cp out/run/checkpoint . && rm -r out && mkdir -p out/run && mv checkpoint out/run &&
	echo weights >out/run/model && exit
trap 'echo saved >out/run/checkpoint; exit' USR1
sleep 1000 & wait`
	project, results := t.TempDir(), filepath.Join(t.TempDir(), "results")
	if err := errors.Join(os.WriteFile(project+"/train.sh", []byte(train), 0o600), os.MkdirAll(project+"/out/run", 0o700),
		os.WriteFile(project+"/out/run/config", []byte("uploaded\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	r := d.submitJob("train", "trap wait TERM; sh train.sh & wait", "--upload", project, "--results", "out/run/",
		"--max-duration", "16s", "--stop-signal", "USR1", "--restart", "on-timeout:1")
	equal(t, "exit code after "+r.Stdout+r.Stderr, r.Code, 0)
	d.Run("job", "results", "train", results)
	for name, want := range map[string]string{"checkpoint": "saved\n", "model": "weights\n"} {
		got, _ := os.ReadFile(filepath.Join(results, name))
		equal(t, name, string(got), want)
	}
}

// TestSrunFailsTheJob checks that a job whose bash script calls srun fails and says why, wherever the script sends its errors.
func TestSrunFailsTheJob(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	image := d.importImageWithBash()

	anna := d.newPerson("anna")
	anna.write("lab/berth.yaml", smallSizes+"image: "+image+"\nupload: .\nenv: {BASH_ENV: $PWD/own.sh}\n")
	anna.write("lab/own.sh", "OWN=kept")
	anna.write("lab/step.sh", "srun train >log 2>&1 &\nwait")

	const advice = "Remove srun"
	for _, test := range []struct {
		flags  []string
		script string
		want   string
		fails  bool
	}{
		{nil, "bash step.sh", "a step never ran: step.sh: line 1: srun: command not found\n" + advice, true},
		{nil, ". $PWD/step.sh", advice, true},
		{nil, "sh -c 'bash -l step.sh'", advice, true},
		{nil, "${L:-srun} train & wait; seq 3000", advice, true},
		{nil, "srun train || true", "add -e SRUN_OPTIONAL=1", true},
		{[]string{"-e", "SRUN_OPTIONAL=1"}, "srun train || expr 1200 + 34", "1234", false},
		{nil, "if command -v srun; then srun train; else expr 1200 + 34; fi", "1234", false},
		{nil, "typo; command -v srun; echo $OWN$?", "kept1", false},
		{nil, "(typo; echo $?) 2>&1 | tr '\\n' ' '", "line 1: typo: command not found 127", false},
	} {
		r := anna.berth("lab", slices.Concat([]string{"run", "--trust"}, test.flags, []string{"--", test.script})...)

		failed := r.Code != 0
		if failed != test.fails || !strings.Contains(r.Stdout+r.Stderr, test.want) {
			t.Errorf("%s: want %q, got exit code %d: %.200s%s", test.script, test.want, r.Code, r.Stdout, r.Stderr)
		}
	}
}

// importImageWithBash imports the test image with this machine's bash and its libraries added, and returns its name.
func (d *daemon) importImageWithBash() string {
	d.T.Helper()
	const name = "bash:1"

	libraries, err := exec.CommandContext(d.T.Context(), "ldd", "/bin/bash").Output()
	if err != nil {
		d.T.Fatal(err)
	}

	files := map[string][]byte{}
	for _, path := range append(strings.Fields(string(libraries)), "/bin/bash") {
		if !filepath.IsAbs(path) {
			continue
		}
		content, err := os.ReadFile(path)
		if err != nil {
			d.T.Fatal(err)
		}
		files[strings.TrimPrefix(path, "/")] = content
	}

	var image bytes.Buffer
	if err := ociarchive.Write(&image, ociarchive.Options{Name: name, Files: files}); err != nil {
		d.T.Fatal(err)
	}
	archive := filepath.Join(d.T.TempDir(), "bash.tar")
	if err := os.WriteFile(archive, image.Bytes(), 0o600); err != nil {
		d.T.Fatal(err)
	}

	d.Run("image", "import", archive)
	return name
}

// TestCIRecipe runs the recipe's commands as written, and ends the client with each signal.
func TestCIRecipe(t *testing.T) {
	tier.Full(t, "clients")
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	project := t.TempDir()
	recipe, err := os.ReadFile("../../docs/recipes/ci.md")
	file := "{image: '" + testdaemon.ImageName + "', cpus: 0.5, memory: 128MiB, storage: 64MiB, tasks: {test: sleep 1000}}"
	if err := errors.Join(err, os.WriteFile(project+"/berth.yaml", []byte(file), 0o600)); err != nil {
		t.Fatal(err)
	}
	steps := regexp.MustCompile("```sh\n(.*)").FindAllStringSubmatch(string(recipe), -1)
	// Under nohup, the client would inherit ignored signals. Handled ones are reset.
	_, stopHandling := ossignal.NotifyContext(t.Context(), syscall.SIGHUP, syscall.SIGINT)
	defer stopHandling()
	for id, signal := range map[string]syscall.Signal{"term": syscall.SIGTERM, "int": syscall.SIGINT, "hup": syscall.SIGHUP, "kill": syscall.SIGKILL} {
		start := func(step int) *exec.Cmd {
			cmd := exec.CommandContext(t.Context(), "sh", "-c", steps[step][1])
			cmd.Dir = project
			cmd.Env = append(d.BerthCommand(t.Context()).Env, "CI_JOB_ID="+id, "PATH="+testdaemon.Binary("")+":"+os.Getenv("PATH"))
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			return cmd
		}
		client := start(0)
		d.Eventually("the job exists", func(ctx context.Context) error {
			_, err := d.Client.Instances.Get(ctx, "test-"+id)
			return err
		})
		d.WaitFor("test-"+id, "running")
		if err := client.Process.Signal(signal); err != nil || client.Wait() == nil {
			t.Fatalf("the client didn't fail on %s: %v", signal, err)
		}
		if signal == syscall.SIGKILL {
			_ = start(1).Wait() // always succeeds
		}
		d.WaitFor("test-"+id, "stopped")
	}
}
