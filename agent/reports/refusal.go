package reports

import (
	"errors"
	"reflect"

	"berth/internal/message"
	"berth/model"
)

// If any part of a report is invalid, the cluster rejects the whole report and marks the node as not ready. The queue
// then sends the parts one at a time, so that only the invalid one is lost, and finally reports the node's readiness
// again. Examples of parts are the node's facts (its capacity and versions), its list of devices, and each change to a
// run.

// IsRefusal reports whether err means that the cluster rejected a report, and would reject it again.
func IsRefusal(err error) bool {
	e, ok := errors.AsType[*model.Error](err)
	return ok && (e.Code == model.CodeInvalid || e.Code == model.CodeRuleFailed)
}

// refusals tracks which parts of the node's state the cluster has rejected.
type refusals struct {
	ready        *model.Readiness // the latest readiness that the cluster accepted
	nodeNotReady bool             // the cluster has marked the node as not ready because of a rejection
	lacksFacts   bool             // the latest facts were rejected
	lacksDevices bool             // the latest list of devices was rejected
}

// note records whether the cluster accepted or rejected a report.
func (r *refusals) note(report *model.Report, refused bool) {
	if report.Facts != nil {
		r.lacksFacts = refused
	}
	if report.Devices != nil {
		r.lacksDevices = refused
	}

	if refused {
		r.nodeNotReady = true
	} else if report.Ready != nil {
		r.ready = report.Ready
		r.nodeNotReady = false
	}
}

// takeReadiness returns the readiness to resend after a rejection has marked the node as not ready, or nil if there's
// nothing to send. The node must stay not ready as long as the cluster is missing its facts or devices, because runs
// can't be placed correctly without them.
func (r *refusals) takeReadiness() *model.Readiness {
	if !r.nodeNotReady || r.lacksFacts || r.lacksDevices {
		return nil
	}
	ready := r.ready
	r.ready = nil // if this readiness is rejected too, don't keep sending it
	return ready
}

// replaceRefused returns the reports to send in place of a rejected one, so that the cluster still gets everything
// that's valid. A report with several parts is split up. A single change to a run or to a device's health is stripped
// of its details. Any other single part is dropped.
func replaceRefused(report model.Report) []model.Report {
	if parts := divide(report); len(parts) > 1 {
		return parts
	}

	const placeholder = "details unavailable because the cluster rejected the node's report. See the node's berthd log"
	var stripped model.Report
	for _, r := range report.Runs {
		stripped.Runs = append(stripped.Runs, model.RunReport{
			Run:         r.Run,
			Epoch:       r.Epoch,
			Phase:       r.Phase,
			Reason:      r.Reason,
			Message:     placeholder,
			ExitCode:    r.ExitCode,
			OOM:         r.OOM,
			LivedMS:     r.LivedMS,
			Unused:      r.Unused,
			HasNoVolume: r.HasNoVolume,
			At:          r.At,
		})
	}

	for _, h := range report.Health {
		short := model.DeviceHealth{
			Device:   h.Device,
			Health:   h.Health,
			Reason:   h.Reason,
			Severity: h.Severity,
			Repair:   h.Repair,
		}
		if h.Message != "" {
			short.Text = message.New(placeholder)
		}
		stripped.Health = append(stripped.Health, short)
	}

	// If there was nothing left to strip, give up on the report.
	if reflect.DeepEqual(stripped, report) {
		return nil
	}
	return divide(stripped)
}

// divide splits a report into one report per part, with each entry in a list of changes counting as a part. They're
// returned in the order in which the cluster would have applied them.
func divide(report model.Report) (parts []model.Report) {
	if report.Facts != nil {
		parts = append(parts, model.Report{Facts: report.Facts, RDMAWorkspaces: report.RDMAWorkspaces})
	}

	// rest holds the fields that have no particular place in the order.
	rest := report
	rest.Facts = nil
	rest.RDMAWorkspaces = nil
	rest.Devices = nil
	rest.Health = nil
	rest.ProgramErrors = nil
	rest.Ready = nil

	groups := []model.Report{
		{Devices: report.Devices},
		{Health: report.Health},
		{ProgramErrors: report.ProgramErrors},
		rest,
		{Ready: report.Ready},
	}
	for _, group := range groups {
		parts = append(parts, splitFields(group)...)
	}
	return parts
}

// splitFields returns one report for each non-nil pointer field in report, and one for each element of a slice field.
// It uses reflection so that a new field in model.Report can't be forgotten.
func splitFields(report model.Report) (parts []model.Report) {
	add := func(fieldIndex int, value reflect.Value) {
		var part model.Report
		reflect.ValueOf(&part).Elem().Field(fieldIndex).Set(value)
		parts = append(parts, part)
	}

	fields := reflect.ValueOf(report)
	for i := range fields.NumField() {
		field := fields.Field(i)
		switch {
		case field.Kind() == reflect.Slice:
			for at := range field.Len() {
				add(i, field.Slice3(at, at+1, at+1))
			}
		case field.Kind() == reflect.Pointer && !field.IsNil():
			add(i, field)
		}
	}
	return parts
}
