package faults

import (
	"fmt"
	"strings"
	"testing"

	"berth/gpu"
)

// verdict describes what an event means for operators.
func verdict(e *gpu.Event) string {
	return strings.Join(strings.Fields(fmt.Sprint(e.Fault.Severity, " ", e.Fault.Repair, " ", e.Notice.Reason)), " ")
}

func TestVerdictsOfXids(t *testing.T) {
	for want, codes := range map[string][]uint64{
		"":              {13, 14, 16, 31, 44, 45, 56, 106, 137, 145, 154, 162, 163},
		"notice":        {63, 92, 94, 157, 160, 161, 176, 78, 186, 999},
		"worn reset":    {74},
		"broken reset":  {46, 48, 62, 64, 95, 109, 110, 119, 120, 136, 140, 143, 155, 156, 158, 159, 167, 169},
		"broken reboot": {79, 173, 182},
		"broken":        {54},
		"node reboot":   {151},
		// The notice tells which memory has failed, also beside the fault of Xid 48.
		"broken reset notice": {171, 172},
	} {
		for _, code := range codes {
			e := judge(code)
			if got := strings.Replace(verdict(&e), xidReason(code), "notice", 1); got != want {
				t.Errorf("Xid %d: %q, want %q", code, got, want)
			}
			if text := e.Notice.Message; text != "" &&
				(strings.Contains(text, "INDEX") || !strings.Contains(text, fmt.Sprintf("(Xid %d). ", code)) || !e.IsHardwareError()) {
				t.Errorf("%+v", e)
			}
			if mayBeHardware := code == 13 || code == 31 || code == 45; (e.IfRepeated != gpu.Notice{}) != mayBeHardware {
				t.Errorf("Xid %d, repeated: %+v", code, e.IfRepeated)
			}
		}
	}
	if dram, sram := judge(171).Notice.Message, judge(172).Notice.Message; !strings.Contains(dram, "DRAM") || !strings.Contains(sram, "SRAM") {
		t.Errorf("171: %s; 172: %s", dram, sram)
	}
}

func TestDetailsOfNVLinkErrors(t *testing.T) {
	registers := func(r ...uint32) (d Details) {
		copy(d.LinkRegisters[:], r)
		return d
	}
	for name, test := range map[string]struct {
		code       uint64
		details    Details
		capability string
		want       string
	}{
		"harmless":              {74, registers(1<<0 | 1<<23), "9.0", ""},
		"corrected":             {74, registers(0, 0, 0, 0, 1<<20), "9.0", ""},
		"only if it returns":    {74, registers(0, 0, 1<<16), "9.0", "xid_74"},
		"an unknown bit":        {74, registers(0, 1), "9.0", "xid_74"},
		"a bad contact":         {74, registers(1<<0 | 1<<8), "9.0", "worn reset"},
		"parity":                {74, registers(0, 0, 0, 0, 1<<18), "9.0", "worn reset"},
		"the fabric":            {74, registers(1<<8, 0, 0, 1<<18), "9.0", "broken reboot"},
		"no registers":          {74, Details{}, "9.0", "worn reset"},
		"other bits on an A100": {74, registers(1), "8.0", "worn reset"},
		"fatal":                 {149, Details{IsFatal: true}, "10.0", "broken reset"},
		"not fatal":             {145, Details{}, "10.0", ""},
		"no NVLink error":       {31, Details{IsFatal: true}, "10.0", ""},
	} {
		e := judge(test.code)
		if JudgeDetails(&e, test.details, 3, test.capability); verdict(&e) != test.want {
			t.Errorf("%s: %q, want %q", name, verdict(&e), test.want)
		}
	}
}
