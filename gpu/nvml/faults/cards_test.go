package faults

import (
	"slices"
	"strings"
	"testing"

	"berth/gpu"
)

// allFaults returns each fault that the package can find.
func allFaults() []gpu.Fault {
	all := []gpu.Fault{Lost(0, ""), Unresponsive(0, ""), Impossible(0, ""), OfSwitch(20034, "", 0, true), OfSwitch(12020, "", 0, false)}
	events := []gpu.Event{{Kind: gpu.EventDoubleBitECC}}
	for code := range uint64(256) {
		events = append(events, gpu.Event{Kind: gpu.EventError, Code: code})
	}
	for _, e := range events {
		JudgeEvent(&e, 0)
		JudgeDetails(&e, Details{IsFatal: true}, 0, "")
		all = append(all, e.Fault)
	}
	for _, v := range []values{{gpu.RemapFailed: 1}, {gpu.RecoveryAction: 1}, {gpu.SRAMLimitExceeded: 1}, {gpu.MemoryUnrepairable: 1},
		{gpu.RemapPending: 1}, {gpu.RetirementPending: 1}, {gpu.InfoROMCorrupt: 1}, {gpu.RetiredPagesCorrected: maxRetiredPages},
		{gpu.FabricReady: 0}, {gpu.ComputeMode: gpu.ComputeProhibited}, {gpu.ECCMode: 0, gpu.NextECCMode: 1}, {gpu.FabricError: 1},
		{gpu.ThrottleReasons: gpu.ThrottledByPowerSupply},
	} {
		all = append(all, OfSample(v, 0))
	}
	return slices.DeleteFunc(all, func(f gpu.Fault) bool { return f == gpu.Fault{} })
}

// A new or renamed fault fails this test until somebody has decided whether the fault counts against the card.
func TestFaultsInTheHistoryOfACard(t *testing.T) {
	var counted, uncounted, absent []string
	for _, f := range allFaults() {
		switch {
		case f.CountsAgainstCard():
			counted = append(counted, f.Reason)
		case f.IsInHistory():
			uncounted = append(uncounted, f.Reason)
		default:
			absent = append(absent, f.Reason)
		}
	}
	check := func(what string, got []string, want string) {
		if !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("%s: %v, want %s", what, got, want)
		}
	}
	check("counted", counted, `lost unresponsive ecc_double_bit xid_46 xid_48 xid_62 xid_64 xid_79 xid_95 xid_109 xid_110 xid_119 xid_120
		xid_140 xid_142 xid_143 xid_151 xid_156 xid_158 xid_159 xid_167 xid_169 xid_171 xid_172 xid_173 xid_182 row_remap_failed recovery_action
		sram_limit memory_unrepairable row_remap_pending page_retirement_pending inforom_corrupt retired_pages_limit`)
	check("not counted", uncounted, "xid_74 xid_136 xid_144 xid_145 xid_146 xid_147 xid_148 xid_149 xid_150 xid_155")
	check("not in the history", absent,
		"impossible_value sxid_20034 sxid_12020 xid_54 fabric_down compute_prohibited ecc_mode_pending fabric_unhealthy hardware_slowdown")
	for name, f := range map[string]gpu.Fault{
		"the action for peers":      OfSample(values{gpu.RecoveryAction: 3}, 0),
		"the action for the domain": OfSample(values{gpu.RecoveryAction: 5}, 0),
		"an unknown reason":         {Reason: "new", Severity: gpu.Broken},
	} {
		if !f.IsInHistory() || f.CountsAgainstCard() {
			t.Errorf("%s counts, or isn't in the history", name)
		}
	}
}
