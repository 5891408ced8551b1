package training

import (
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"berth/api/client"
	"berth/model"
	"berth/test/support/hosts"
)

// TestTraining has one cluster for its parts, because the import of the image takes long. The last part loses a host.
func TestTraining(t *testing.T) {
	l := newLab(t)
	l.within("Open MPI 4", func(l *lab) { testMPI(l, "mpi4") })
	l.within("Open MPI 5", func(l *lab) { testMPI(l, "mpi5", l.torchFlags...) })
	l.within("Ray", testRay)
	l.within("plain PyTorch", testPlainPyTorch)
	l.within("Lightning", testLightning)
	l.within("accelerate", testAccelerate)
	l.within("quick starts", testQuickStarts)
	l.within("save on SIGTERM", testSaveOnSIGTERM)
	l.within("resume", testResume)
	l.within("torchrun", testLostHost)
}

// testLostHost trains on two hosts, one of which fails while rank 0 saves the third of six epochs. The training must go on
// with the third epoch, and must end with the same loss as on one host.
func testLostHost(l *lab) {
	l.submit("alone", examples,
		"berth run -d alone --gpus 2 --upload . -- torchrun --standalone --nproc_per_node 4 train.py --checkpoints /workspace/checkpoints")
	want := l.lastLoss(l.waitForSuccess("alone"))

	pipe := l.blockCheckpoint("train/epoch-3.partial")
	l.submit("train", examples, l.guideCode("--share scratch"), "--restart", "on-unreachable:30s", "--stop-grace", "5s")
	l.waitForOutput("train-0", "epoch 2 saved")
	l.wantText(l.waitForOutput("train-1", "rank 3 of 4"), "rank 3 of 4 on train-1 starting at epoch 1")
	l.waitForWriter(pipe)
	lost := l.hostOf("train-0")
	if lost == l.server() {
		lost = l.hostOf("train-1")
	}
	l.must(lost.PowerOff(l.Context()))
	l.must(os.Remove(pipe.Name()))
	l.waitForSecondAttempt("train-0")
	l.waitForSecondAttempt("train-1")

	first, second := l.waitForSuccess("train-0"), l.waitForSuccess("train-1")
	for rank, out := range []string{first, first, second, second} {
		l.wantText(out, fmt.Sprintf("rank %d of 4 on train-%d starting at epoch 3", rank, rank/2))
	}
	if a, b := l.hostOf("train-0"), l.hostOf("train-1"); a == b || a == lost || b == lost {
		l.Errorf("after the loss of %s, the members ran on %s and %s", lost.Name, a.Name, b.Name)
	}
	// After a restart, PyTorch adds the gradients of the first step in another order, which may change the last digit.
	if got := l.lastLoss(first); math.Abs(got-want) > 1e-5 {
		l.Errorf("the last loss is %f on two hosts and %f on one host", got, want)
	}
	l.Logf("%s was lost; the last loss is %f on two hosts and %f on one host", lost.Name, l.lastLoss(first), want)
}

// blockCheckpoint creates a named pipe in place of a file of the share, and opens the pipe. The pipe holds only a small
// part of a checkpoint, so the writer of the checkpoint waits for ever.
func (l *lab) blockCheckpoint(name string) *os.File {
	l.Helper()
	share, err := os.Stat(l.scratch)
	l.must(err)
	owner, path := share.Sys().(*syscall.Stat_t), filepath.Join(l.scratch, name)
	l.must(os.Mkdir(filepath.Dir(path), 0o755))
	l.must(syscall.Mkfifo(path, 0o644))
	for _, file := range []string{filepath.Dir(path), path} {
		l.must(os.Chown(file, int(owner.Uid), int(owner.Gid)))
	}
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	l.must(err)
	pipe := os.NewFile(uintptr(fd), path)
	l.Cleanup(func() { _ = pipe.Close() })
	_, err = unix.FcntlInt(uintptr(fd), unix.F_SETPIPE_SZ, 4096)
	l.must(err)
	return pipe
}

// waitForWriter waits until a process has begun to write to a pipe.
func (l *lab) waitForWriter(pipe *os.File) {
	l.Helper()
	l.must(hosts.Eventually(l.Context(), func(ctx context.Context) error {
		deadline, _ := ctx.Deadline()
		l.must(pipe.SetReadDeadline(deadline))
		_, err := pipe.Read(make([]byte, 1))
		return err
	}))
}

func (l *lab) hostOf(job string) *hosts.Host {
	l.Helper()
	_, h, err := l.rack.RunOf(l.Context(), job)
	l.must(err)
	return h
}

// waitFor waits until a job has ended, or until isReached returns true for the output of its latest run. It returns the run and
// the output.
func (l *lab) waitFor(job string, isReached func(output string) bool) (run *model.Run, output string) {
	l.Helper()
	l.must(hosts.Eventually(l.Context(), func(ctx context.Context) (err error) {
		if run, _, err = l.rack.RunOf(ctx, job); err != nil {
			return err
		}
		var logs strings.Builder
		err = l.server().Client().Logs(ctx, job, client.LogOptions{}, &logs)
		output = logs.String()
		if err != nil || !run.Phase.IsTerminal() && !isReached(output) {
			return fmt.Errorf("%s is %s (%s); its output (%v):\n%s", job, run.Phase, run.Message, err, output)
		}
		return nil
	}))
	return run, output
}

// waitForOutput waits until the output of a job has a text, and returns the output.
func (l *lab) waitForOutput(job, text string) string {
	l.Helper()
	run, output := l.waitFor(job, func(output string) bool { return strings.Contains(output, text) })
	if run.Phase.IsTerminal() || run.Attempt != 1 {
		l.Fatalf("attempt %d of %s is %s (%s); its output:\n%s", run.Attempt, job, run.Phase, run.Message, output)
	}
	return output
}

// waitForSuccess waits for the end of the latest run of a job, and returns its output.
func (l *lab) waitForSuccess(job string) string {
	l.Helper()
	run, output := l.waitFor(job, func(string) bool { return false })
	if run.Phase != model.PhaseSucceeded {
		l.Fatalf("%s is %s (%s); its output:\n%s", job, run.Phase, run.Message, output)
	}
	return output
}

// waitForSecondAttempt waits until a job has a second run.
func (l *lab) waitForSecondAttempt(job string) {
	l.Helper()
	l.must(hosts.Eventually(l.Context(), func(ctx context.Context) error {
		run, _, err := l.rack.RunOf(ctx, job)
		if err == nil && run.Attempt == 1 {
			return fmt.Errorf("the first attempt of %s is %s (%s)", job, run.Phase, run.Message)
		}
		return err
	}))
}

func (l *lab) wantText(output, text string) {
	l.Helper()
	if !strings.Contains(output, text) {
		l.Errorf("%q is missing in:\n%s", text, output)
	}
}

var lastEpoch = regexp.MustCompile(`epoch 6 saved, loss (\d+\.\d+)`)

func (l *lab) lastLoss(output string) float64 {
	l.Helper()
	match := lastEpoch.FindStringSubmatch(output)
	if match == nil {
		l.Fatalf("the last epoch is missing in:\n%s", output)
	}
	loss, err := strconv.ParseFloat(match[1], 64)
	l.must(err)
	return loss
}
