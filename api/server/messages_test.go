package server

import (
	"slices"
	"strings"
	"testing"

	"berth/api"
	"berth/gpu"
	"berth/gpu/gputest"
	"berth/model"
)

func TestAnswersHaveThePartsOfMessages(t *testing.T) {
	r := newRig(t)
	fault := gputest.LostFault(0).WithClearCommand(gpuUUID)
	health := model.DeviceHealth{Device: gpuUUID, Health: gpu.Unhealthy, Reason: fault.Reason, Severity: fault.Severity,
		Text: fault.Text, CanClear: fault.CanClear}
	r.Report(model.Report{Health: []model.DeviceHealth{health}})
	const command = "berth admin device repair host1/0 --reboot"
	d := decode[gpu.Device](t, r.request("GET", "devices/"+gpuUUID, ""), 200)
	if d.Message != d.Cause+". "+d.Advice || d.Command != command || !d.CanClear {
		t.Errorf("the GPU: %+v", d)
	}
	warnings := decode[model.Overview](t, r.request("GET", "status", ""), 200).Warnings
	isAboutFault := func(w model.StatusWarning) bool { return strings.HasSuffix(w.Cause, d.Cause) && w.Command == command }
	if !slices.ContainsFunc(warnings, isAboutFault) {
		t.Errorf("the status: %+v", warnings)
	}
	p := decode[api.Problem](t, r.request("GET", "nodes/nowhere", ""), 404)
	if p.Detail != p.Cause+". "+p.Advice || p.Command != "berth admin node ls" {
		t.Errorf("the error: %+v", p)
	}
}
