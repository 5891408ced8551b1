package training

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"berth/api/client"
	"berth/model"
	"berth/test/support/guide"
	"berth/test/support/hosts"
)

const (
	restartsGuide     = "../../docs/users/restarts.md"
	huggingFaceRecipe = "../../docs/recipes/hugging-face.md"
	lightningRecipe   = "../../docs/recipes/lightning.md"
)

// preemptAfter is the step after which a training is preempted. Every script has saved a checkpoint by then.
const preemptAfter = 12

// resumeCase is one way to run a script in testdata/resume.
type resumeCase struct {
	job     string
	script  string
	code    string // the docs' code that starts the training
	command string
	model   string // a pattern for the trained model among the results
	ranks   int    // the number of training processes
	gang    bool

	// savesOnStop is set if the script saves when it's preempted, and so may only lose the step that it was in.
	savesOnStop bool
}

// testResume takes the docs' ways to resume through a preemption and a torn checkpoint. See attempts.py.
func testResume(l *lab) {
	huggingFace := l.recipeCode(huggingFaceRecipe, "trainer.train(")
	lightning := l.recipeCode(lightningRecipe, "trainer.fit(")
	keras := guide.Example(l.T, restartsGuide, "BackupAndRestore")

	const run = "berth run -d NAME --gpus 2 --upload . -- "
	for _, c := range []resumeCase{
		{
			job: "hugging-face", script: "hugging_face.py", code: huggingFace, ranks: 1, savesOnStop: true,
			command: run + "python train.py --output_dir out --enable_jit_checkpoint",
			model:   "model/model.safetensors",
		},
		{
			job: "hugging-face-gang", script: "hugging_face.py", code: huggingFace, ranks: 4, gang: true,
			command: strings.TrimSpace(guide.Example(l.T, huggingFaceRecipe, "--gang 2")) + " --enable_jit_checkpoint",
			model:   "model/model.safetensors",
		},
		{
			job: "lightning", script: "lightning_model.py", code: lightning, ranks: 1, savesOnStop: true,
			command: run + "python train.py 1",
			model:   "lightning_logs/version_2/checkpoints/*.ckpt",
		},
		{
			job: "lightning-ddp", script: "lightning_model.py", code: lightning, ranks: 2,
			command: run + "python train.py 2",
			model:   "lightning_logs/version_2/checkpoints/*.ckpt",
		},
		{
			job: "keras", script: "keras_model.py", code: keras, ranks: 1,
			command: run + "python train.py",
			model:   "model.keras",
		},
	} {
		l.within(c.job, func(l *lab) { checkResume(l, c) })
	}
}

// recipeCode returns the code block with a text in a recipe. The guide to restarts must show the same code.
func (l *lab) recipeCode(recipe, text string) string {
	l.Helper()
	code := guide.Example(l.T, recipe, text)
	if code != guide.Example(l.T, restartsGuide, text) {
		l.Errorf("%s and %s resume in different ways", recipe, restartsGuide)
	}
	return code
}

func checkResume(l *lab, c resumeCase) {
	job := "resume-" + c.job
	containers := []string{job}
	if c.gang {
		containers = []string{job + "-0", job + "-1"}
	}

	dir := l.newUpload("testdata/resume", "testdata/accelerate")
	script, err := os.ReadFile(filepath.Join(dir, c.script))
	l.must(err)
	script = []byte(strings.Replace(string(script), "RECIPE\n", c.code, 1))
	l.must(os.WriteFile(filepath.Join(dir, "train.py"), script, 0o644))

	flags := []string{"--priority", "-10", "--preemptible", "--restart", "on-failure:1", "--stop-grace", "2m"}
	l.submit(job, dir, c.command, slices.Concat(l.trainerFlags, flags)...)
	l.waitForOutput(containers[0], fmt.Sprintf("rank 0 is at %d\n", preemptAfter))
	l.preempt(job, containers[len(containers)-1])

	for _, container := range containers {
		l.waitForLastAttempt(container)
		l.waitForSuccess(container)
	}
	output := l.outputOfAllAttempts(job)

	resumedAt := l.startStep(output, 2, c.ranks)
	reached := slices.Max(numbersAfter(output, "attempt 1: rank 0 is at"))
	l.Logf("preempted at step %d, resumed at step %d", reached, resumedAt)
	if resumedAt == 0 || (c.savesOnStop && resumedAt < reached-1) {
		l.Errorf("preempted at step %d, but resumed at step %d:\n%s", reached, resumedAt, output)
	}

	l.wantText(output, "attempt 2: tearing the checkpoint")
	if again := l.startStep(output, 3, c.ranks); again != resumedAt {
		l.Errorf("resumed at step %d after the torn checkpoint, want %d:\n%s", again, resumedAt, output)
	}

	l.wantOutputs(containers[0], c.model)
}

// preempt takes the GPUs of one of a job's containers for a moment, and checks that its logs are still shown.
func (l *lab) preempt(job, container string) {
	l.Helper()
	urgent := "before-" + job
	l.submit(urgent, l.TempDir(), "berth run -d NAME --gpus 2 --upload . -- sleep 3600", "--on", l.hostOf(container).Name)
	defer l.berth("stop", urgent)

	l.waitForSecondAttempt(container)
	l.wantText(l.berth("logs", job), "attempt 1: rank 0 starts at 0")
}

// waitForLastAttempt waits until a container is in its third attempt, or has ended for good.
func (l *lab) waitForLastAttempt(container string) {
	l.Helper()
	l.must(hosts.Eventually(l.Context(), func(ctx context.Context) error {
		run, _, err := l.rack.RunOf(ctx, container)
		if err == nil && run.Attempt < 3 && run.Phase != model.PhaseSucceeded {
			return fmt.Errorf("attempt %d of %s is %s (%s)", run.Attempt, container, run.Phase, run.Message)
		}
		return err
	}))
}

// outputOfAllAttempts returns the logs of all runs of a job.
func (l *lab) outputOfAllAttempts(job string) string {
	l.Helper()
	c := l.server().Client()
	runs, err := c.InstanceRuns(job).List(l.Context(), client.ListOptions{})
	l.must(err)

	var output strings.Builder
	for _, run := range runs.Items {
		fmt.Fprintf(&output, "\n=== run %d of rank %d: %s\n", run.Attempt, run.Rank, run.Message)
		l.must(c.Logs(l.Context(), run.Instance, client.LogOptions{Run: run.ID}, &output))
	}
	return output.String()
}

// startStep returns the step at which an attempt started, which must be the same for all ranks.
func (l *lab) startStep(output string, attempt, ranks int) int {
	l.Helper()
	steps := numbersAfter(output, fmt.Sprintf(`attempt %d: rank \d+ starts at`, attempt))
	if len(steps) != ranks || slices.Min(steps) != slices.Max(steps) {
		l.Fatalf("the %d ranks of attempt %d started at the steps %d:\n%s", ranks, attempt, steps, output)
	}
	return steps[0]
}

// numbersAfter returns the number that follows each match of a regular expression.
func numbersAfter(output, pattern string) (numbers []int) {
	for _, match := range regexp.MustCompile(pattern+` (\d+)`).FindAllStringSubmatch(output, -1) {
		number, _ := strconv.Atoi(match[1]) // only digits match
		numbers = append(numbers, number)
	}
	return numbers
}
