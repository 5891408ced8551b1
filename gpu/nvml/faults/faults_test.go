package faults

import (
	"fmt"
	"strings"
	"testing"

	"berth/gpu"
)

func TestJudgeEvent(t *testing.T) {
	for _, test := range []struct {
		event    gpu.Event
		reason   string
		say      string
		severity gpu.Severity
	}{
		{gpu.Event{Kind: gpu.EventDoubleBitECC}, "ecc_double_bit", "berth admin device repair NODE/3", gpu.Broken},
		{gpu.Event{Kind: gpu.EventSingleBitECC}, "", "", ""},
		{gpu.Event{UUID: "GPU-7", Kind: gpu.EventError, Code: 48}, "xid_48",
			"double-bit ECC error (Xid 48). To reset the GPU: berth admin device repair NODE/3", gpu.Broken},
		{gpu.Event{Kind: gpu.EventError, Code: 63}, "", "", ""},
		{gpu.Event{Kind: gpu.EventError, Code: 64}, "xid_64", "Replace the GPU", gpu.Broken},
		{gpu.Event{Kind: gpu.EventError, Code: 74}, "xid_74", "nvidia-smi nvlink", gpu.Worn},
		{gpu.Event{Kind: gpu.EventError, Code: 79}, "xid_79", "GPU 3 has fallen off the bus (Xid 79). Contact your hardware vendor if this happens again. To reboot", gpu.Broken},
		{gpu.Event{Kind: gpu.EventError, Code: 94}, "", "", ""},
		{gpu.Event{Kind: gpu.EventError, Code: 151}, "xid_151", "reboot the node", gpu.NodeDown},
		{gpu.Event{Kind: "news"}, "", "", ""},
	} {
		JudgeEvent(&test.event, 3)
		got := test.event.Fault
		checkFault(t, fmt.Sprintf("%+v", test.event), got, test.reason, test.say)
		if got.Severity != test.severity {
			t.Errorf("%+v: severity %q, want %q", test.event, got.Severity, test.severity)
		}
	}
}

// judge returns the event of an Xid error.
func judge(code uint64) gpu.Event {
	e := gpu.Event{Kind: gpu.EventError, Code: code}
	JudgeEvent(&e, 3)
	return e
}

// TestSeverityOfXids compares the severities with NVIDIA's Health Validation 0.4, which sorts the Xid errors of
// data-centre GPUs by their immediate action (github.com/dsx-ai-factory/health-validation, catalog/xid).
func TestSeverityOfXids(t *testing.T) {
	resetOrService := []uint64{46, 48, 54, 62, 64, 79, 95, 109, 110, 119, 120, 136, 140, 142, 143, 151, 155, 156, 158, 159}
	restartProgram := []uint64{8, 11, 13, 25, 31, 32, 39, 40, 41, 45, 60, 68, 69, 70, 71, 72, 75, 76, 77, 78, 80, 82, 83, 84, 85, 86, 88,
		89, 94, 96, 97, 98, 99, 100, 101, 102, 103, 104, 105, 126, 127, 128, 129, 130, 131, 132, 133, 134, 135, 139}
	for _, code := range resetOrService {
		if f := judge(code).Fault; !f.Severity.IsBroken() {
			t.Errorf("Xid %d needs a reset or service: %+v", code, f)
		}
	}
	for _, code := range restartProgram {
		if f := judge(code).Fault; f.Severity.IsBroken() {
			t.Errorf("Xid %d ends one program only: %+v", code, f)
		}
		isHardware := code == 78 // an old driver in a virtual machine
		if e := judge(code); (e.ProgramError == gpu.Fault{}) != isHardware {
			t.Errorf("Xid %d: the user of the program gets %q", code, e.ProgramError.Message)
		}
	}
	for _, code := range []uint64{144, 145, 146, 147, 148, 149, 150, newActionXid} { // the recovery action decides
		if e := judge(code); e.Fault != (gpu.Fault{}) || !e.IsHardwareError() || e.HasNewAction != (code == newActionXid) {
			t.Errorf("%+v", e)
		}
	}
}

func TestErrorsOfPrograms(t *testing.T) {
	for _, code := range []uint64{13, 31, 43, 45, 68, 69} {
		if e := judge(code); e.Fault != (gpu.Fault{}) || e.IsHardwareError() || !strings.HasSuffix(e.ProgramError.Message, fmt.Sprintf(" (Xid %d)", code)) {
			t.Errorf("%+v", e)
		}
	}
	for _, e := range []gpu.Event{{Kind: gpu.EventError, Code: 79}, {Kind: gpu.EventSingleBitECC, Code: 31}, {Kind: gpu.EventError, Code: 1000}} {
		if JudgeEvent(&e, 3); e.ProgramError != (gpu.Fault{}) {
			t.Errorf("%+v", e)
		}
	}
}

func TestFaultsOfSamples(t *testing.T) {
	for _, test := range []struct {
		name   string
		values map[gpu.Quantity]float64
		reason string
		say    string
		want   gpu.Severity
	}{
		{"nothing known", nil, "", "", ""},
		{"rows are fine, no recommendation", map[gpu.Quantity]float64{gpu.RemapFailed: 0, gpu.RemapPending: 0}, "", "", ""},
		{"row failed", map[gpu.Quantity]float64{gpu.RemapFailed: 1}, "row_remap_failed", "Replace the GPU", gpu.Broken},
		{"row failed, whatever is recommended", map[gpu.Quantity]float64{gpu.RemapFailed: 1, gpu.RecoveryAction: 0},
			"row_remap_failed", "Replace the GPU", gpu.Broken},
		{"row pending", map[gpu.Quantity]float64{gpu.RemapPending: 1}, "row_remap_pending", "convenient", gpu.Worn},
		{"row pending, nothing recommended", map[gpu.Quantity]float64{gpu.RemapPending: 1, gpu.RecoveryAction: 0}, "row_remap_pending", "convenient", gpu.Worn},
		{"nothing recommended", map[gpu.Quantity]float64{gpu.RecoveryAction: 0}, "", "", ""},
		{"reset", map[gpu.Quantity]float64{gpu.RecoveryAction: 1}, "recovery_action", "berth admin device repair NODE/3", gpu.Broken},
		{"reboot", map[gpu.Quantity]float64{gpu.RecoveryAction: 2}, "recovery_action", "reboot the node", gpu.Broken},
		{"drain of peers", map[gpu.Quantity]float64{gpu.RecoveryAction: 3}, "recovery_action", "NVLink", gpu.Worn},
		{"drain and reset", map[gpu.Quantity]float64{gpu.RecoveryAction: 4}, "recovery_action", "berth admin device repair NODE/3", gpu.Broken},
		{"a new action", map[gpu.Quantity]float64{gpu.RecoveryAction: 42}, "recovery_action", "action 42", gpu.Broken},
	} {
		fault := SampleFault(test.values, 3)
		checkFault(t, test.name, fault, test.reason, test.say)
		if fault.Severity != test.want {
			t.Errorf("%s: severity %q, want %q", test.name, fault.Severity, test.want)
		}
	}
}

func checkFault(t *testing.T, name string, got gpu.Fault, reason, say string) {
	t.Helper()
	if got.Reason != reason || !strings.Contains(got.Message, say) {
		t.Errorf("%s: %+v; want %q, a message with %q", name, got, reason, say)
	}
	if reason != "" && got.Advice == "" || strings.Contains(got.Message, "INDEX") || strings.Contains(got.Message, " it ") {
		t.Errorf("%s: message %q has no recommended action, or doesn't name the GPU", name, got.Message)
	}
}
