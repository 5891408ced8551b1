package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
)

// checkDoctor judges only the GPU checks. The others describe the test's temporary host, not an installation.
func (s *suite) checkDoctor(ctx context.Context) (details string, err error) {
	checks, runErr := berthJSON[[]struct{ Name, Status, Message string }](ctx, s,
		"admin", "doctor", "--data-dir", s.host.Data(), "--run-dir", s.path("run"))
	if len(checks) == 0 {
		return "", fmt.Errorf("no checks ran: %w", runErr)
	}
	for _, c := range checks {
		switch {
		case !strings.HasPrefix(c.Name, "nvidia"):
		case c.Status == "fail":
			err = errors.Join(err, fmt.Errorf("%s: %s", c.Name, c.Message))
		case c.Status == "warn":
			details += "warning: " + c.Message + "\n"
		}
	}
	return details, err
}

// checkInventory also fills the pool, so that one faulty GPU doesn't keep the others from being tested.
func (s *suite) checkInventory(ctx context.Context) (details string, err error) {
	var devices []gpu.Device
	err = await(ctx, func() (err error) {
		devices, err = s.devices(ctx)
		for _, c := range s.cards {
			if err == nil && !slices.ContainsFunc(devices, func(d gpu.Device) bool { return d.UUID == c.uuid && d.Model == c.model }) {
				err = fmt.Errorf("berth doesn't list GPU %s (%s)", c.index, c.model)
			}
		}
		for _, d := range devices {
			if d.IsBeingTested() || d.State == gpu.Free && d.Parent == "" && d.HealthCheck == nil {
				err = fmt.Errorf("GPU %d has no health check result", d.Index)
			}
		}
		return err
	})
	byType := map[string][]gpu.Device{}
	for _, d := range devices {
		chosen := slices.ContainsFunc(s.cards, func(c card) bool { return c.uuid == d.UUID })
		switch {
		case !chosen:
		case d.Unusable != "":
			details += fmt.Sprintf("GPU %d: %s\n", d.Index, d.Unusable)
		case d.State != gpu.Free:
			err = errors.Join(err, errors.New(describe(&d)))
		default:
			if d.HealthCheck != nil && d.HealthCheck.Failure != "" {
				err = errors.Join(err, fmt.Errorf("GPU %d: %s", d.Index, d.HealthCheck.Failure))
			}
			details += fmt.Sprintf("GPU %d: %s, %s%s\n", d.Index, d.Type, words.Size(d.MemoryMiB), describeNotices(&d))
			if byType[d.Type] = append(byType[d.Type], d); len(byType[d.Type]) > len(s.pool) {
				s.pool = byType[d.Type]
			}
		}
	}
	return details, err
}

func describeNotices(d *gpu.Device) (text string) {
	if len(d.Tolerated) > 0 {
		text = "; shared with " + strings.Join(d.Tolerated, ", ")
	}
	for _, n := range d.Notices {
		text += "; notice: " + n.Message
	}
	return text
}

func (s *suite) checkUnderLoad(ctx context.Context) (details string, err error) {
	all, runErr := berthJSON[[]model.DeviceHealthCheck](ctx, s, "admin", "node", "check", s.host.Name, "--load", "10s")
	for _, d := range all {
		switch r := d.Result; {
		case r == nil:
			if slices.ContainsFunc(s.pool, func(p gpu.Device) bool { return p.UUID == d.UUID }) {
				err = errors.Join(err, fmt.Errorf("%s wasn't tested: %s", d.Name, d.Skipped))
			}
		case r.Failure != "":
			err = errors.Join(err, fmt.Errorf("%s: %s", d.Name, r.Failure))
		default:
			details += fmt.Sprintf("%s: %s in, %s out", d.Name, speed(r.ToDevice), speed(r.FromDevice))
			if r.Temperature > 0 {
				details += fmt.Sprintf(", up to %d °C", r.Temperature)
			}
			details += "\n"
		}
	}
	switch {
	case err != nil:
		return "", err
	case details == "" && len(s.pool) == 0:
		return "", skipped("no usable GPU")
	}
	return details, runErr
}

func speed(bytesPerSecond int64) string { return fmt.Sprintf("%.1f GB/s", float64(bytesPerSecond)/1e9) }

// checkRestart relies on the load verifying its results: it exits if its CUDA context is damaged.
func (s *suite) checkRestart(ctx context.Context) (string, error) {
	before, err := s.startLoad(ctx, "survivor", s.gpus(1))
	if err != nil {
		return "", err
	}
	if err := interruptibly(ctx, s.host.Stop); err != nil {
		return "", err
	}
	if err := s.start(ctx); err != nil {
		return "", err
	}
	uuid := before.Devices[0].UUID
	if err := s.awaitSample(ctx, uuid, func(sample *gpu.Sample) error {
		if len(sample.Values) == 0 {
			return errors.New("no metrics since the restart")
		}
		return nil
	}); err != nil {
		return "", err
	}
	if err := s.awaitDevice(ctx, uuid, func(d *gpu.Device) error {
		if d.State != gpu.Held || d.Health != gpu.Healthy {
			return final{fmt.Errorf("after the restart, %s", describe(d))}
		}
		return nil
	}); err != nil {
		return "", err
	}
	if after, err := s.awaitLoad(ctx, "survivor", 1); err != nil || after.ID != before.ID {
		return "", errors.Join(errors.New("the job didn't survive the restart"), err)
	}
	stopped := time.Now()
	if _, err := s.berth(ctx, "stop", "survivor"); err != nil {
		return "", err
	}
	err = s.awaitDevice(ctx, uuid, isFree)
	return fmt.Sprintf("free %s after berth stop", since(stopped)), err
}

func since(t time.Time) time.Duration { return time.Since(t).Round(100 * time.Millisecond) }

func (s *suite) checkForeignProcess(ctx context.Context) (string, error) {
	uuid := s.pool[0].UUID
	processCtx, kill := context.WithCancel(ctx)
	defer kill()
	foreign := s.host.NetworkCommand(processCtx, s.program("berthd"), "check-gpus-compute-child", "one", "5m")
	foreign.Env = append(foreign.Env, "CUDA_VISIBLE_DEVICES="+uuid)
	foreign.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := foreign.Start(); err != nil {
		return "", err
	}
	go func() { _ = foreign.Wait() }() // killed
	began := time.Now()
	if err := s.awaitDevice(ctx, uuid, func(d *gpu.Device) error {
		if d.Reason != gpu.ReasonHeldByOther || d.State != gpu.Unavailable {
			return fmt.Errorf("berth hasn't noticed process %d: %s", foreign.Process.Pid, describe(d))
		}
		return nil
	}); err != nil {
		return "", err
	}
	noticed, killed := since(began), time.Now()
	kill()
	err := s.awaitDevice(ctx, uuid, isFree)
	return fmt.Sprintf("noticed after %s, free %s after it exited", noticed, since(killed)), err
}

// checkProgramError makes a kernel read a bad address, like any buggy CUDA program. That ends only the program's context.
func (s *suite) checkProgramError(ctx context.Context) (string, error) {
	if sharers, err := s.findSharers(ctx); err != nil {
		return "", err
	} else if sharers != "" {
		return "", skipped("the test causes no errors on a GPU that other programs use: " + sharers)
	}
	// The job stays up, so that the driver's event finds it on the GPU.
	if _, err := s.launch(ctx, "run", "buggy", s.gpus(1, "-d"), "berthd check-gpus-compute-child fault 0s; exec sleep 300"); err != nil {
		return "", err
	}
	var details string
	if err := await(ctx, func() error {
		out, err := s.berth(ctx, "get", "buggy")
		if details = regexp.MustCompile(`\w[\w ]*\(Xid \d+\)`).FindString(out); details != "" {
			return nil
		}
		return errors.Join(errors.New("berth get doesn't show the error"), err)
	}); err != nil {
		return "", err
	}
	if _, err := s.berth(ctx, "stop", "buggy"); err != nil {
		return "", err
	}
	if err := s.awaitRelease(ctx); err != nil {
		return "", err
	}
	_, err := s.compute(ctx, "after-error", len(s.pool), s.gpus(len(s.pool)))
	return details, err
}
