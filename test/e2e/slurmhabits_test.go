package e2e

import (
	"context"
	"errors"
	"os"
	"os/exec"
	ossignal "os/signal"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	testdaemon "berth/test/support/daemon"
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
	const train = `cat out/run/checkpoint && rm -r out && mkdir -p out/run && echo weights >out/run/model && exit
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
	for name, want := range map[string]string{"config": "uploaded\n", "checkpoint": "saved\n", "model": "weights\n"} {
		got, _ := os.ReadFile(filepath.Join(results, name))
		equal(t, name, string(got), want)
	}

	r = d.submitJob("steps", "s=s; ${s}run train & wait") // hidden from the CLI, like a script in the image
	equal(t, "failure with a hint in "+r.Stderr, r.Code != 0 && strings.Contains(r.Stderr, "Remove srun"), true)
}

// TestHiddenSrun needs an image with bash.
func TestHiddenSrun(t *testing.T) {
	tier.Full(t, "python")
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.jupyter()
	anna := d.newPerson("anna")
	anna.write("lab/berth.yaml", smallSizes+"image: jupyter\nupload: .\nenv: {BASH_ENV: $PWD/own.sh}\n")
	anna.write("lab/own.sh", "OWN=kept")
	anna.write("lab/step.sh", "${LAUNCHER:-srun} train >log 2>&1 &\nwait")
	for script, want := range map[string]string{
		". $PWD/step.sh":                      "Remove srun",
		"sh -c 'bash -l step.sh'":             "Remove srun",
		"${L:-srun} train & wait; seq 3000":   "Remove srun",
		"srun train || expr 1200 + 34":        "1234",
		"typo; command -v srun; echo $OWN$?":  "kept1",
		"(typo; echo $?) 2>&1 | tr '\\n' ' '": "line 1: typo: command not found 127",
	} {
		r := anna.berth("lab", "run", "--trust", "--", script)
		if !strings.Contains(r.Stdout+r.Stderr, want) || (r.Code != 0) != (want == "Remove srun") {
			t.Errorf("%s: want %q, got exit code %d: %.200s%s", script, want, r.Code, r.Stdout, r.Stderr)
		}
	}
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
