package native

import (
	"cmp"
	"context"
	"io"
	"strconv"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"berth/api"
	"berth/internal/words"
	"berth/model"
	"berth/model/redact"
	"berth/model/stream"
	"berth/state"
)

type logsInput struct {
	ContainerTarget
	Run      string `query:"run" doc:"run ID (default: the latest run)"`
	Previous bool   `query:"previous" doc:"return the previous run's logs"`
	LogRange
	LineNumbers bool `query:"line_numbers" doc:"prefix each line with its line number in the stored log, before any timestamp"`
}

// LogRange selects part of a run's log.
type LogRange struct {
	Follow     bool   `query:"follow" doc:"stream new output until the run exits"`
	Tail       int    `query:"tail" default:"-1" minimum:"-1" doc:"number of lines to show from the end (-1 for all)"`
	Since      string `query:"since" doc:"only lines since a timestamp (e.g. 2026-01-31T12:00:00Z) or relative time (e.g. 10m)"`
	Timestamps bool   `query:"timestamps" doc:"prefix each line with a UTC timestamp"`
}

// LogSpec validates the range and converts it to a model.LogSpec. A relative Since is measured back from now.
func (r *LogRange) LogSpec(now time.Time) (model.LogSpec, error) {
	spec := model.LogSpec{Follow: r.Follow, Tail: r.Tail, Timestamps: r.Timestamps}
	if r.Since == "" {
		return spec, nil
	}

	if age, err := time.ParseDuration(r.Since); err == nil && age >= 0 {
		spec.Since = now.Add(-age).UTC()
		return spec, nil
	}

	at, err := model.ParseTime("since", r.Since)
	if err != nil {
		return spec, model.InvalidField("since",
			"must be a duration like 10m or a timestamp like 2026-01-31T12:00:00Z (got %q)", r.Since)
	}
	spec.Since = at.UTC()
	return spec, nil
}

// previousRun returns the run before an instance's latest one.
func previousRun(v *api.View, inst *model.Instance) (*model.Run, error) {
	if latest := v.Run(inst.Run); latest != nil {
		if previous := v.Run(latest.Replaces); previous != nil {
			return previous, nil
		}
	}
	return nil, model.Errorf(model.CodeConflict, "%s has no previous run", inst.KindAndName())
}

func registerLogs(r *api.Router) {
	api.AddRoute(r, "GET /instances/{id}/logs", "get-instance-logs",
		"Get an instance's logs. Logs are available until their retention period ends",
		api.WithTarget(getLogs), api.ReturnStream(api.TextType, &huma.Schema{Type: "string"}))
}

// getLogs streams the log of a run, which may have finished.
func getLogs(ctx context.Context, v *api.View, inst *model.Instance, in *logsInput) (*huma.StreamResponse, error) {
	if err := v.CheckLogReader(inst); err != nil {
		return nil, err
	}

	spec, err := in.LogSpec(v.Now())
	if err != nil {
		return nil, err
	}

	run, err := findRunWithLogs(v, inst, in)
	if err != nil {
		return nil, err
	}

	hideSecrets, err := newLogFilter(v, inst, run)
	if err != nil {
		return nil, err
	}

	spec.LineNumbers = in.LineNumbers
	return StreamLogs(ctx, v, &in.RawConnection, run, spec, api.TextType, hideSecrets)
}

// newLogFilter returns a function that wraps a writer, and redacts a run's secrets from everything written through it.
// It returns nil if the caller can see the unfiltered log.
func newLogFilter(v *api.View, inst *model.Instance, run *model.Run) (func(io.Writer) io.WriteCloser, error) {
	if v.CheckOwner(inst) == nil {
		return nil, nil
	}

	values, err := v.SecretsInLog(inst, run)
	if err != nil {
		return nil, err
	}

	secrets := map[string]model.Secret{}
	for i, value := range values {
		secrets[strconv.Itoa(i)] = model.NewSecret(value)
	}
	return func(w io.Writer) io.WriteCloser { return redact.NewWriter(w, secrets) }, nil
}

// FindRunWithLogs returns an instance's latest run. For a job with several containers, it uses the first one. It fails
// if the run has no log, or if the caller neither owns the instance nor manages its workspace.
func FindRunWithLogs(v *api.View, inst *model.Instance) (*model.Run, error) {
	if err := v.CheckOwner(inst); err != nil {
		return nil, err
	}
	return findRunWithLogs(v, state.FirstRank(v, inst), &logsInput{})
}

// findRunWithLogs returns the run that a request for logs selects, or an error that explains why it has no log.
func findRunWithLogs(v *api.View, inst *model.Instance, in *logsInput) (run *model.Run, err error) {
	if inst.HasParts() {
		return nil, inst.NoContainerError("berth logs %s")
	}

	run = v.Run(cmp.Or(in.Run, inst.Run))
	if in.Previous {
		run, err = previousRun(v, inst)
		if err != nil {
			return nil, err
		}
	}

	if in.Run != "" && (run == nil || run.Instance != inst.ID) {
		return nil, model.Errorf(model.CodeNotFound, "%s has no run %q", inst.KindAndName(), in.Run).
			Advise("To list its runs: `berth get %s -o wide`", inst.Name)
	}

	if run == nil {
		if inst.Array != "" { // a task of a job array
			return nil, model.Errorf(model.CodeConflict, "job %s has no logs: %s", inst.Name, inst.Message)
		}
		return nil, model.Errorf(model.CodeConflict, "%s has no logs: it was never started", inst.KindAndName())
	}

	// A run has no log until it's placed on a node.
	if run.Node == "" {
		noLogs := model.Errorf(model.CodeConflict,
			"run %d of %s has no logs (%s): %s", run.Attempt, inst.Name, run.Phase, run.Message)
		if run.Replaces != "" {
			return nil, noLogs.Advise("To see the previous run's logs: `berth logs %s --previous`", inst.Name)
		}
		return nil, noLogs
	}
	return run, CheckOutputRetained(run)
}

// StreamLogs responds to a request with a run's log. If format isn't nil, it wraps the response's writer, so that it
// can filter or reformat the log.
func StreamLogs(ctx context.Context, v *api.View, conn *api.RawConnection, run *model.Run, spec model.LogSpec,
	contentType string, format func(io.Writer) io.WriteCloser) (*huma.StreamResponse, error) {
	write, err := findLog(v, run, spec)
	if err != nil {
		return nil, err
	}

	return v.StreamOutput(ctx, conn, contentType, run.Instance, func(ctx context.Context, w *stream.Response) error {
		if format == nil {
			return write(ctx, w)
		}
		formatted := format(w)
		if err := write(ctx, formatted); err != nil {
			return err
		}
		return formatted.Close()
	})
}

// CheckOutputRetained returns an error if a run's log has been deleted because its retention period ended.
func CheckOutputRetained(run *model.Run) error {
	if run.Log != model.LogDeleting && run.Log != model.LogDeleted {
		return nil
	}
	return model.Errorf(model.CodeConflict, "logs for this run expired on %s", words.Time(run.LogExpiresAt))
}
