package reports

import (
	"errors"
	"reflect"

	"berth/internal/message"
	"berth/model"
)

// The cluster refuses a whole report if one part is invalid, and marks the node as not ready. The queue then sends the
// parts one by one, so that only the invalid part is lost, and finally reports again whether the node is ready. The parts
// are, for example, the facts (the host's capacity and versions), the list of devices, and each change of a run.

// IsRefusal reports whether the cluster would answer the same report with the same error again.
func IsRefusal(err error) bool {
	e, ok := errors.AsType[*model.Error](err)
	return ok && (e.Code == model.CodeInvalid || e.Code == model.CodeRuleFailed)
}

// refusals tracks which parts of the node's state the cluster has refused.
type refusals struct {
	ready                    *model.Readiness // the latest readiness that the cluster has accepted
	nodeNotReady             bool             // the cluster has made the node not ready because of a refusal
	lacksFacts, lacksDevices bool             // the cluster has refused the latest facts, or the latest devices
}

// note stores the outcome of a report.
func (r *refusals) note(report *model.Report, refused bool) {
	if report.Facts != nil {
		r.lacksFacts = refused
	}
	if report.Devices != nil {
		r.lacksDevices = refused
	}
	if report.Ready != nil && !refused {
		r.ready = report.Ready
		r.nodeNotReady = false
	}
	r.nodeNotReady = r.nodeNotReady || refused
}

// takeReadiness returns the readiness to send again after a refusal has marked the node as not ready; nil: nothing is to
// be sent. While the cluster lacks the facts or the devices, the node must stay not ready, because the cluster can't
// place runs there correctly.
func (r *refusals) takeReadiness() *model.Readiness {
	if !r.nodeNotReady || r.lacksFacts || r.lacksDevices {
		return nil
	}
	ready := r.ready
	r.ready = nil // so that a refused readiness isn't sent again
	return ready
}

// replaceRefused returns the reports that take the place of a refused report, so that the cluster gets all that is valid.
// A report with several parts is divided. The change of a run or of a device's health is sent without
// its details. Other parts are dropped.
func replaceRefused(report model.Report) []model.Report {
	if parts := divide(report); len(parts) > 1 {
		return parts
	}

	const refused = "details unavailable because the cluster rejected the node's report. See the node's berthd log"
	var plain model.Report
	for _, r := range report.Runs {
		plain.Runs = append(plain.Runs, model.RunReport{
			Run:         r.Run,
			Epoch:       r.Epoch,
			Phase:       r.Phase,
			Reason:      r.Reason,
			Message:     refused,
			ExitCode:    r.ExitCode,
			OOM:         r.OOM,
			LivedMS:     r.LivedMS,
			Unused:      r.Unused,
			HasNoVolume: r.HasNoVolume,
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
			short.Text = message.New(refused)
		}

		if reflect.DeepEqual(short, h) { // refused even without details: an older server may not know these two values
			short.Severity = ""
			short.Repair = ""
		}
		plain.Health = append(plain.Health, short)
	}

	// No detail is left to remove, so the report is dropped.
	if reflect.DeepEqual(plain, report) {
		return nil
	}
	return divide(plain)
}

// divide returns a report for each part of a report, and for each entry of a list of changes. The parts have the order in
// which the cluster applies the parts of one report.
func divide(report model.Report) (parts []model.Report) {
	if report.Facts != nil {
		parts = append(parts, model.Report{Facts: report.Facts, RDMAWorkspaces: report.RDMAWorkspaces})
	}

	rest := report
	rest.Facts = nil
	rest.RDMAWorkspaces = nil
	rest.Devices = nil
	rest.Health = nil
	rest.ProgramErrors = nil
	rest.Ready = nil
	groups := []model.Report{{Devices: report.Devices}, {Health: report.Health}, {ProgramErrors: report.ProgramErrors}, rest, {Ready: report.Ready}}
	for _, group := range groups {
		all := reflect.ValueOf(group)
		for i := range all.NumField() {
			add := func(value reflect.Value) {
				var part model.Report
				reflect.ValueOf(&part).Elem().Field(i).Set(value)
				parts = append(parts, part)
			}

			switch field := all.Field(i); {
			case field.Kind() == reflect.Slice:
				for at := range field.Len() {
					add(field.Slice3(at, at+1, at+1))
				}
			case field.Kind() == reflect.Pointer && !field.IsNil():
				add(field)
			}
		}
	}
	return parts
}
