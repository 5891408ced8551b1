package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"berth/gpu"
	"berth/model"
)

func (s *suite) checkOneGPU(ctx context.Context) (string, error) {
	// Without CUDA_VISIBLE_DEVICES, the child fails unless CUDA finds exactly one GPU.
	out, err := s.launch(ctx, "run", "one", s.gpus(1), `ls /dev/nvidia* /.berth/driver; nvidia-smi -L; `+computeScript+
		`; berthd check-gpus-compute-child one 0s | grep failure | tr -d {; true`)
	if err != nil {
		return "", err
	}
	checks, err := parseChecks(out, 1)
	if err != nil {
		return "", err
	}
	listed := regexp.MustCompile(`(?m)^GPU \d+: .*UUID: ([\w-]+)`).FindAllStringSubmatch(out, -1)
	switch nodes := regexp.MustCompile(`(?m)^/dev/nvidia\d+$`).FindAllString(out, -1); {
	case strings.Contains(out, `"failure"`):
		return "", errors.New(lastLines(out))
	case len(nodes) != 1:
		return "", fmt.Errorf("the container has %d GPU device nodes: %v", len(nodes), nodes)
	case len(listed) != 1 || !slices.Contains(slices.Collect(maps.Keys(checks)), listed[0][1]):
		return "", fmt.Errorf("nvidia-smi in the container doesn't list just the job's GPU:\n%s", lastLines(out))
	}
	return "", nil
}

func (s *suite) checkNoGPU(ctx context.Context) (string, error) {
	_, err := s.launch(ctx, "run", "none", []string{"--gpus", "0"}, noDriverScript)
	return "", err
}

func (s *suite) checkSeveralGPUs(ctx context.Context) (string, error) {
	checks, err := s.compute(ctx, "several", len(s.pool), s.gpus(len(s.pool)))
	if err != nil {
		return "", err
	}
	var speeds []int64
	path := "directly"
	for _, check := range checks {
		speeds = append(speeds, check.ToPeer)
		if len(check.StagedPeers) > 0 {
			path = "through host memory"
		}
	}
	if slices.Min(speeds) == 0 {
		return "", errors.New("no copies between the GPUs were measured")
	}
	return fmt.Sprintf("%d GPUs, at least %s, %s", len(checks), speed(slices.Min(speeds)), path), nil
}

func (s *suite) checkRanks(ctx context.Context) (string, error) {
	_, err := s.compute(ctx, "ranks", 2, s.gpus(1, "--gang", "2"))
	return "", err
}

// checkMIG uses a slice that exists. Creating one would reconfigure the GPU.
func (s *suite) checkMIG(ctx context.Context) (string, error) {
	devices, err := s.devices(ctx)
	if err != nil {
		return "", err
	}
	i := slices.IndexFunc(devices, func(d gpu.Device) bool { return d.Parent != "" && d.Unusable == "" })
	if i < 0 {
		return "", skipped("no MIG slices; the test doesn't enable MIG or create any")
	}
	checks, err := s.compute(ctx, "slice", 1, []string{"--gpus", "1", "--gpu-type", devices[i].Type})
	for uuid := range checks {
		if !strings.HasPrefix(uuid, "MIG-") {
			return "", fmt.Errorf("the job got %s instead of a slice", uuid)
		}
		err = s.awaitDevice(ctx, uuid, isFree)
	}
	return devices[i].Profile, err
}

func (s *suite) checkSetup(ctx context.Context) (string, error) {
	file := s.path("project/berth.yaml")
	project := fmt.Sprintf("image: %s\nstorage: 1GiB\nsetup:\n  gpus: 1\n  gpu-type: %s\n  storage: 1GiB\n  command: %s >check.json\n",
		image, s.pool[0].Type, computeScript)
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(project), 0o600)); err != nil {
		return "", err
	}
	out, err := s.berth(ctx, "run", "built", "-f", file, "--trust", "--", "sh", "-c", "cat check.json && "+noDriverScript)
	if err == nil {
		_, err = parseChecks(out, 1)
	}
	return "", err
}

func (s *suite) checkPreemption(ctx context.Context) (string, error) {
	all := len(s.pool)
	if _, err := s.startLoad(ctx, "low", s.gpus(all, "--priority", "-10", "--preemptible")); err != nil {
		return "", err
	}
	began := time.Now()
	if _, err := s.compute(ctx, "high", all, s.gpus(all)); err != nil {
		return "", err
	}
	high, err := s.latestRun(ctx, "high")
	if err != nil {
		return "", err
	}
	_, err = s.awaitLoad(ctx, "low", 2)
	return fmt.Sprintf("the next job started after %s", high.Times.Running.Sub(began).Round(100*time.Millisecond)), err
}

// checkService lets a job put the service to sleep, because the shortest idle timeout is 5 minutes. checkMetrics covers
// the driver's part in idle detection.
func (s *suite) checkService(ctx context.Context) (string, error) {
	all := len(s.pool)
	if _, err := s.launch(ctx, "up", "server", s.gpus(all, "--serve", "8000", "--preemptible"),
		computeScript+" >/tmp/check; httpd -p 8000 -h /tmp; "+loadScript); err != nil {
		return "", err
	}
	if _, err := s.awaitLoad(ctx, "server", 1); err != nil {
		return "", err
	}
	if _, err := s.compute(ctx, "urgent", all, s.gpus(all, "--priority", "10")); err != nil {
		return "", err
	}
	if out, err := s.berth(ctx, "ps", "--status", "SLEEPING", "-o", "name"); out != "server" {
		return "", errors.Join(errors.New("the service isn't sleeping"), err)
	}
	if err := s.awaitRelease(ctx); err != nil {
		return "", err
	}
	began := time.Now()
	out, err := s.command(ctx, "curl", "-qsS", "--unix-socket", s.host.Socket(), "http://berth/services/server/check")
	if err == nil {
		_, err = parseChecks(out, all)
	}
	return fmt.Sprintf("answered after %s, including a CUDA check", since(began)), err
}

// checkFractions needs the driver to report each process's memory, under its PID on the host.
func (s *suite) checkFractions(ctx context.Context) (string, error) {
	if slices.ContainsFunc(s.pool, func(d gpu.Device) bool { return d.IsExclusive() }) {
		return "", skipped("the compute mode allows only one process per GPU")
	}
	fraction := func(size string) []string {
		return []string{"--gpu-fraction", size, "--gpu-type", s.pool[0].Type, "--cpus", "0.25", "--memory", "2GiB"}
	}
	// The load takes at most half of the free memory. The large fraction comes first, because no run joins one that's over.
	within, err := s.startLoad(ctx, "within", fraction("75%"))
	if err != nil {
		return "", err
	}
	over, err := s.startLoad(ctx, "over", fraction("1%"))
	if err != nil {
		return "", err
	}
	if over.Devices[0].UUID != within.Devices[0].UUID {
		return "", errors.New("the jobs are on different GPUs")
	}
	if memory := s.pool[0].MemoryMiB; memory < minFractionMiB {
		return fmt.Sprintf("not applicable: the warning, because the load stays within any fraction of %d MiB", memory), nil
	}
	var details string
	err = await(ctx, func() error {
		run, err := s.latestRun(ctx, "over")
		if err != nil {
			return err
		}
		if details = fractionWarning(run); details != "" {
			return nil
		}
		return errors.New("no warning for the job that's over its fraction")
	})
	if err == nil {
		within, err = s.awaitLoad(ctx, "within", 1)
	}
	if err == nil && fractionWarning(within) != "" {
		err = fmt.Errorf("the wrong job was warned: %s", fractionWarning(within))
	}
	return details, err
}

// fractionWarning ignores the other kind of overuse, of the memory limit on a GPU with unified memory.
func fractionWarning(run *model.Run) string {
	warning := run.Warnings.ForOveruse()
	if warning == nil || warning.Reason != model.ReasonOverGPUFraction {
		return ""
	}
	text, _, _ := strings.Cut(warning.Message, ". ") // without the advice
	return text
}

// minFractionMiB is the GPU size from which the second load is sure to exceed 1% plus berth's allowance for a context.
const minFractionMiB = 5 << 10
