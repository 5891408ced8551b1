package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"berth/gpu"
	"berth/model"
)

// Shell commands for containers. berthd's health check is the CUDA program: it compiles a kernel with the driver, copies
// memory both ways, and verifies what the GPU computes.
const (
	computeScript = `berthd check-gpus-compute $(echo $BERTH_GPU_UUIDS | tr , " ")`
	// loadScript keeps the first GPU busy with up to 8 GiB, and ends by itself if the test is killed. The program
	// ignores SIGTERM, so the trap saves the grace period. It dies in mid-kernel, which is the hard case for a release.
	loadScript = `CUDA_VISIBLE_DEVICES=${BERTH_GPU_UUIDS%%,*} berthd check-gpus-compute-child one 5m & ` +
		`echo $! >/tmp/pid; trap "kill -KILL $!" TERM; wait $!`
	// noDriverScript fails if the container has any part of the driver.
	noDriverScript = `! ls -d /dev/nvidia* /.berth/driver/* 2>/dev/null | grep .`
)

// needGPUs wraps a step that runs workloads on at least count GPUs of the pool. Whatever the step's result, its workloads
// are deleted and its GPUs must become free.
func needGPUs(count int, run func(*suite, context.Context) (string, error)) func(*suite, context.Context) (string, error) {
	return func(s *suite, ctx context.Context) (string, error) {
		switch {
		case count > 0 && len(s.pool) == 0:
			return "", skipped("no usable GPU outside of MIG mode")
		case len(s.pool) < count:
			return "", skipped(fmt.Sprintf("needs %d usable GPUs of the same type", count))
		}
		// The step gets less time than the whole, so that a step that hangs doesn't leave workloads to the next.
		limit := s.stepTimeout * 3 / 4
		stepCtx, stop := context.WithTimeoutCause(ctx, limit, fmt.Errorf("timed out after %s", limit))
		defer stop()
		details, err := run(s, stepCtx)
		if deleteErr := s.deleteWorkloads(ctx, err != nil); deleteErr != nil && err == nil {
			return "", deleteErr
		}
		return details, err
	}
}

func (s *suite) deleteWorkloads(ctx context.Context, isAfterFailure bool) error {
	out, err := s.berth(ctx, "ps", "-a", "-o", "name")
	names := strings.Fields(out)
	if err != nil || len(names) == 0 {
		return err
	}
	if isAfterFailure {
		for _, name := range names { // for the transcript
			_, _ = s.berth(ctx, "get", name)
			_, _ = s.berth(ctx, "logs", name)
		}
	}
	if _, err := s.berth(ctx, append([]string{"rm", "--yes", "--wait"}, names...)...); err != nil {
		return err
	}
	return s.awaitRelease(ctx)
}

// awaitRelease waits until the pool is free again.
func (s *suite) awaitRelease(ctx context.Context) error {
	return await(ctx, func() error {
		out, err := s.berth(ctx, "admin", "device", "ls", "--state", "free", "-o", "name")
		for _, d := range s.pool {
			if err == nil && !strings.Contains(out, d.UUID) {
				out, err = s.berth(ctx, "admin", "device", "ls")
				return errors.Join(fmt.Errorf("GPU %d isn't free again:\n%s", d.Index, out), err)
			}
		}
		return err
	})
}

// gpus returns the flags for GPUs from the pool.
func (s *suite) gpus(count int, more ...string) []string {
	return append([]string{"--gpus", strconv.Itoa(count), "--gpu-type", s.pool[0].Type}, more...)
}

// launch runs a script with "berth run" or "berth up", and returns the standard output.
func (s *suite) launch(ctx context.Context, verb, name string, flags []string, script string) (string, error) {
	return s.berth(ctx, slices.Concat([]string{verb, name, "-f", "none", "--image", image, "--storage", "0"}, flags, []string{"--", "sh", "-c", script})...)
}

// compute runs computeScript in a job, and expects it to pass on count devices.
func (s *suite) compute(ctx context.Context, name string, count int, flags []string) (map[string]gpu.HealthCheck, error) {
	out, err := s.launch(ctx, "run", name, flags, computeScript)
	if err != nil {
		return nil, err
	}
	return parseChecks(out, count)
}

// parseChecks reads the lines that computeScript has printed, and expects it to have passed on count different devices.
func parseChecks(out string, count int) (map[string]gpu.HealthCheck, error) {
	checks := map[string]gpu.HealthCheck{}
	for line := range strings.Lines(out) {
		if start := strings.Index(line, `{"`); start >= 0 { // a rank's lines have a prefix
			if err := json.Unmarshal([]byte(line[start:]), &checks); err != nil {
				return nil, fmt.Errorf("unexpected output from the CUDA program: %s", line)
			}
		}
	}
	for uuid, check := range checks {
		if check.Failure != "" {
			return nil, fmt.Errorf("%s: %s", uuid, check.Failure)
		}
	}
	if len(checks) != count {
		return nil, fmt.Errorf("CUDA ran on %d devices, expected %d:\n%s", len(checks), count, lastLines(out))
	}
	return checks, nil
}

// startLoad starts a job with loadScript, and returns its run once the GPU is computing.
func (s *suite) startLoad(ctx context.Context, name string, flags []string) (*model.Run, error) {
	if _, err := s.launch(ctx, "run", name, append(flags, "-d"), loadScript); err != nil {
		return nil, err
	}
	return s.awaitLoad(ctx, name, 1)
}

// awaitLoad waits until an attempt of a workload with loadScript is computing.
func (s *suite) awaitLoad(ctx context.Context, name string, attempt int) (run *model.Run, err error) {
	err = await(ctx, func() error {
		if run, err = s.latestRun(ctx, name); err != nil {
			return err
		}
		if run.Attempt < attempt || run.Times.Running.IsZero() && run.Times.Ended.IsZero() {
			return fmt.Errorf("attempt %d of %s is %s: %s", run.Attempt, name, run.Phase, run.Message)
		}
		out, err := s.berth(ctx, "logs", name)
		if run.Phase != model.PhaseRunning {
			return final{fmt.Errorf("%s is %s: %s\n%s", name, run.Phase, run.Message, lastLines(out))}
		}
		if err == nil && !strings.Contains(out, `"computing"`) {
			return fmt.Errorf("%s isn't computing yet:\n%s", name, lastLines(out))
		}
		return err
	})
	return run, err
}

func (s *suite) latestRun(ctx context.Context, name string) (*model.Run, error) {
	workload, err := berthJSON[struct{ Runs []*model.Run }](ctx, s, "get", name)
	if err != nil {
		return nil, err
	}
	if len(workload.Runs) == 0 {
		return nil, fmt.Errorf("%s has no runs", name)
	}
	return slices.MaxFunc(workload.Runs, func(a, b *model.Run) int { return a.Attempt - b.Attempt }), nil
}
