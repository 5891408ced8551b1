package simhost

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"berth/model"
)

// logLine is a line of a simulated run's output. The output isn't stored. It's recomputed for each request from the
// container's seed and age, so the same lines come out every time.
type logLine struct {
	age  time.Duration // how long after the start of the run it was printed
	text string
}

// logInterval returns the time between two lines of output.
func (c *container) logInterval() time.Duration {
	if c.hasMetrics() { // a training or evaluation job
		// Aim for about 300 lines, 2 to 20 seconds apart.
		interval := max(c.Length/300, 2*time.Second)
		return min(interval, 20*time.Second).Round(time.Second)
	}
	return 2 * time.Minute
}

// logAt returns everything that the container has printed as of now.
func (c *container) logAt(now time.Time) []logLine {
	lines := []logLine{{0, "This is a demo. All output is simulated."}}
	if c.Pattern != Interactive {
		lines = append(lines, logLine{0, "$ " + strings.Join(c.run.Spec.Command, " ")})
	}

	age := c.ageAt(now)
	if c.Pattern != Command { // a short command prints nothing further
		interval := c.logInterval()
		for at := interval; at <= age; at += interval {
			if _, idle := c.idleSpanAt(at); !idle {
				number := int(at / interval)
				lines = append(lines, logLine{at, c.logText(at, number)})
			}
		}
	}

	if c.finalLogLine != "" {
		lines = append(lines, logLine{age, c.finalLogLine})
	}
	return lines
}

// logText makes up the line with the given number, which the container prints at the given age.
func (c *container) logText(age time.Duration, number int) string {
	chance := noise(c.seed+7, number) // from 0 to 1; the 7 only keeps it independent of other uses of the seed
	if c.Pattern == Serving {
		return fmt.Sprintf("INFO POST /v1/chat/completions 200 in %.1fs", 1+20*chance)
	}

	if !c.hasMetrics() { // a notebook
		if chance < 0.3 {
			return "INFO Saving file at /analysis.ipynb"
		}
		return fmt.Sprintf("INFO Cell %d finished in %.1fs", number, 110*noise(c.seed, number))
	}

	// The remaining patterns print the progress of a training job.
	progress := c.progressAt(age)
	step := int(progress * trainingSteps)
	switch {
	case chance < 0.01:
		return fmt.Sprintf("WARNING step %d: GPU waited %.1fs for the data loader", step, 2+300*chance)
	case number%50 == 0:
		return fmt.Sprintf("INFO step %d: saved checkpoints/%d.pt", step, step)
	}

	gpus := max(1, len(c.run.Devices))
	samplesPerSecond := 1900 * c.loadAt(age, 0) * float64(gpus)
	return fmt.Sprintf("INFO step %d/%d  loss %.4f  %.0f samples/s",
		step, trainingSteps, c.lossAt(progress), samplesPerSecond)
}

// Logs implements [model.NodeService]. It writes the run's output so far. With spec.Follow, it then checks for new
// lines every second until the run finishes.
func (h *Host) Logs(ctx context.Context, run string, spec model.LogSpec, w io.Writer) error {
	isFirstWrite := true
	next := 0 // the index of the next line to write
	for {
		c, hasStarted := h.container(run)
		if hasStarted {
			lines := c.logAt(h.Now())
			// The first write starts spec.Tail lines from the end. A negative Tail asks for all lines.
			if isFirstWrite && spec.Tail >= 0 {
				next = len(lines) - spec.Tail
			}
			if _, err := w.Write(c.formatLog(lines, next, spec)); err != nil {
				return err
			}
			isFirstWrite = false
			next = len(lines)
		}

		if !spec.Follow || !c.ended.IsZero() {
			return nil
		}
		if !hasStarted {
			if r := h.Cluster.View().Run(run); r == nil || r.Phase.IsTerminal() {
				return nil // it will never start
			}
		}

		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Second):
		}
	}
}

// formatLog formats the lines as spec requests, starting at index first.
func (c *container) formatLog(lines []logLine, first int, spec model.LogSpec) []byte {
	var text bytes.Buffer
	for i, line := range lines {
		at := c.started.Add(line.age)
		if i < first || at.Before(spec.Since) {
			continue
		}

		if spec.LineNumbers {
			fmt.Fprint(&text, i+1, " ")
		}
		if spec.Timestamps {
			text.WriteString(at.UTC().Format("2006-01-02T15:04:05.000Z "))
		}
		text.WriteString(line.text + "\n")
	}
	return text.Bytes()
}
