package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"berth/gpu"
)

// comparison relates a value of berth to a field of nvidia-smi. The two sample at different times, so the tolerances
// are wide: they catch wrong units and missing values.
type comparison struct {
	field     string
	quantity  gpu.Quantity
	scale     float64 // from berth's unit to nvidia-smi's
	unit      string
	tolerance float64 // in addition to 25%
}

var comparisons = []comparison{
	{"utilization.gpu", gpu.Utilization, 100, "%", 10},
	{"memory.used", gpu.MemoryUsed, 1.0 / (1 << 20), " MiB", 256},
	{"temperature.gpu", gpu.Temperature, 1, " °C", 0},
	{"power.draw", gpu.Power, 1, " W", 10},
}

func (s *suite) awaitSample(ctx context.Context, uuid string, check func(*gpu.Sample) error) error {
	return await(ctx, func() error {
		samples, err := berthJSON[[]gpu.Sample](ctx, s, "top", "--once")
		if i := slices.IndexFunc(samples, func(sample gpu.Sample) bool { return sample.UUID == uuid }); i >= 0 {
			return check(&samples[i])
		}
		return errors.Join(errors.New("berth top has no metrics for the GPU"), err)
	})
}

func (s *suite) checkMetrics(ctx context.Context) (details string, err error) {
	run, err := s.startLoad(ctx, "load", s.gpus(1))
	if err != nil {
		return "", err
	}
	uuid, hasUtilization := run.Devices[0].UUID, false
	if err := s.awaitSample(ctx, uuid, func(sample *gpu.Sample) (err error) {
		var utilization float64
		if utilization, hasUtilization = sample.Values[gpu.Utilization]; hasUtilization && (utilization < 0.5 || !sample.IdleSince.IsZero()) {
			return fmt.Errorf("berth doesn't see the load: utilization is %.0f%%", 100*utilization)
		}
		details, err = s.compareMetrics(ctx, sample)
		return err
	}); err != nil {
		return "", err
	}
	if !hasUtilization {
		return details + "\nnot applicable: idle detection, because the GPU doesn't report utilization", nil
	}
	if sharers, err := s.findSharers(ctx); err != nil || sharers != "" {
		return details + "\nnot applicable: idle detection, because other programs use the GPU: " + sharers, err
	}
	// A paused process keeps its CUDA context and memory, like a forgotten notebook.
	if _, err := s.berth(ctx, "exec", "load", "--", "sh", "-c", "kill -STOP $(cat /tmp/pid)"); err != nil {
		return "", err
	}
	return details, s.awaitSample(ctx, uuid, func(sample *gpu.Sample) error {
		if sample.IdleSince.IsZero() {
			return fmt.Errorf("the GPU doesn't count as idle: utilization is %.0f%%", 100*sample.Values[gpu.Utilization])
		}
		return nil
	})
}

func (s *suite) compareMetrics(ctx context.Context, sample *gpu.Sample) (string, error) {
	fields := []string{"uuid"}
	for _, c := range comparisons {
		fields = append(fields, c.field)
	}
	rows, err := s.query(ctx, "gpu", fields...)
	i := slices.IndexFunc(rows, func(row []string) bool { return row[0] == sample.UUID })
	if i < 0 {
		return "", errors.Join(errors.New("nvidia-smi doesn't list the GPU"), err)
	}
	return compareValues(sample.Values, rows[i][1:])
}

// compareValues takes nvidia-smi's answers in the order of comparisons.
func compareValues(values map[gpu.Quantity]float64, answers []string) (string, error) {
	var details []string
	for i, c := range comparisons {
		want, err := strconv.ParseFloat(answers[i], 64)
		got, known := values[c.quantity]
		switch got *= c.scale; {
		case err != nil: // [N/A]
			details = append(details, fmt.Sprintf("%s not reported", c.quantity))
		case !known:
			return "", fmt.Errorf("berth has no %s, but nvidia-smi says %.0f%s", c.quantity, want, c.unit)
		case math.Abs(got-want) > want/4+c.tolerance:
			return "", fmt.Errorf("%s is %.0f%s in berth, but %.0f%[3]s in nvidia-smi", c.quantity, got, c.unit, want)
		default:
			details = append(details, fmt.Sprintf("%s %.0f%s", c.quantity, got, c.unit))
		}
	}
	return strings.ReplaceAll(strings.Join(details, ", "), "_", " "), nil
}
