package nvml

import (
	"path/filepath"
	"strings"
	"testing"
)

// findingsOf returns severity and reason of the fault of the first GPU, the reasons of its notices, and all messages.
func findingsOf(t *testing.T, d *Driver) (reasons, messages string) {
	t.Helper()
	if _, err := d.Inventory(t.Context()); err != nil {
		t.Fatal(err)
	}
	samples, err := d.Samples(t.Context())
	if err != nil || len(samples) == 0 {
		t.Fatalf("%v, %v", samples, err)
	}
	r := samples[0]
	reasons, messages = string(r.Fault.Severity)+" "+r.Fault.Reason, r.Fault.Message
	for _, n := range r.Notices {
		reasons, messages = reasons+" +"+n.Reason, messages+"\n"+n.Message
	}
	return strings.TrimSpace(reasons), messages
}

func TestFindingsOfTheDriver(t *testing.T) {
	for _, c := range []struct{ keys, want, says string }{
		{"", "", ""},
		{"consumer=1 pstate=8 pcie_width=4 throttle=1", "", ""},
		{"capability=9 fabric_state=1", "fabric_down", "systemctl enable --now nvidia-fabricmanager"},
		{"capability=9 fabric_state=2 remap_pending=1 recovery_action=3", "fabric_down", "error 802"},
		{"capability=9 fabric_state=2 recovery_action=1", "broken recovery_action", ""},
		{"capability=9 fabric_state=3 fabric_health=426", "", ""},
		{"capability=9 fabric_state=3 fabric_status=3", "", ""}, // not supported
		{"capability=9 fabric_state=3 fabric_status=23", "worn fabric_unhealthy", "registration failure"},
		{"capability=10 fabric_state=3 fabric_health=425", "worn fabric_unhealthy", "degraded bandwidth"},
		{"capability=10 fabric_state=3 fabric_health=422", "worn fabric_unhealthy", "recovering a route"},
		{"capability=10 fabric_state=3 fabric_health=410", "worn fabric_unhealthy", "unhealthy route"},
		{"capability=10 fabric_state=3 fabric_health=362", "worn fabric_unhealthy", "recovering from a timeout"},
		{"capability=10 fabric_state=3 fabric_health=1194", "worn fabric_unhealthy", "misconfigured"},
		{"compute_mode=2", "compute_prohibited", "nvidia-smi -c DEFAULT -i 0"},
		{"compute_mode=3", "+exclusive_process", "nvidia-smi -c DEFAULT -i 0"},
		{"ecc_mode=0", "", ""},
		{"ecc_mode=1 next_ecc_mode=0", "worn ecc_mode_pending", "(nvidia-smi -e 1 -i 0) or reboot the node: berth admin device repair NODE/0 --reboot"},
		{"ecc_mode=0 next_ecc_mode=1", "worn ecc_mode_pending", "nvidia-smi -e 0 -i 0"},
		{"remap_pending=1 recovery_action=0", "worn row_remap_pending", "berth admin device repair"},
		{"retired_pending=1", "worn page_retirement_pending", "berth admin device repair"},
		{"retired_sbe=47 retired_dbe=15 retired_pending=0", "", ""},
		{"retired_sbe=48 retired_dbe=15", "worn retired_pages_limit", "replace"},
		{"retired_dbe=16", "+memory_wear", "field diagnostic"},
		{"remapped=511 unrepairable=0 tpc_repair=0", "", ""},
		{"remapped=512", "+memory_wear", ""},
		{"ecc_corrected=100", "", ""},
		{"ecc_uncorrected=1", "+memory_errors", ""},
		{"sram_exceeded=1", "worn sram_limit", "replace"},
		{"unrepairable=1", "worn memory_unrepairable", "replace"},
		{"channel_repair=1", "+spare_pending", "Drain and reboot the node"},
		{"tpc_repair=1", "+spare_pending", "Drain and reboot the node"},
		{"inforom_corrupt=1", "worn inforom_corrupt", "flash"},
		{"fail=nvmlDeviceValidateInforom", "", ""},
		{"throttle=8", "worn hardware_slowdown", "nvidia-smi -q -d PERFORMANCE -i 0"},
		{"throttle=136", "worn hardware_slowdown", "power brake"},
		{"throttle=104", "worn hardware_slowdown +too_hot", "hardware thermal slowdown"},
		{"throttle=32", "+too_hot", "fans"},
		{"pcie_width=8", "+pcie_narrow", "x8 instead of x16"},
		{"pcie_width=8 pcie_max_width=8", "", ""},
		{"model=T4 pcie_width=8", "", ""},
		{"model=RTX-3090 throttle=36 temperature=90", "", ""},
		{"model=RTX-3090 throttle=36 temperature=91", "+too_hot", ""},
		{"model=RTX-3090 throttle=9 pstate=8 inforom_corrupt=1 unsupported=nvmlDeviceGetEccMode", "", ""},
		{"model=RTX-3090 throttle=8", "worn hardware_slowdown", ""},
		{"pcie_width=1 c2c=1", "", ""},
	} {
		s := newStub(t, "new")
		s.control(append(strings.Fields(c.keys), "gpus=1")...)
		d := s.open()
		if got, messages := findingsOf(t, d); got != c.want || !strings.Contains(messages, c.says) || strings.Contains(messages, "INDEX") {
			t.Errorf("%s: %q, want %q with %q in:\n%s", c.keys, got, c.want, c.says, messages)
		}
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	}
}

// GPUs before Hopper have no fabric state, so that only the process of the fabric manager shows whether CUDA can start.
func TestFabricManagerOfOlderGPUs(t *testing.T) {
	s := newStub(t, "new")
	s.control()
	d := s.open()
	check := func(what, want string) {
		t.Helper()
		if got, _ := findingsOf(t, d); got != want {
			t.Errorf("%s: %q, want %q", what, got, want)
		}
	}
	s.write(filepath.Join(s.root, "proc/7/comm"), "berthd\n")
	check("no switches", "")
	s.write(filepath.Join(s.root, procSwitches, "0000:c1:00.0/information"), "")
	check("no fabric manager", "fabric_down")
	s.write(filepath.Join(s.root, "proc/900/comm"), "nv-fabricmanage\n")
	check("the fabric manager runs", "")
	s.write(filepath.Join(s.root, "proc/900/comm"), "bash\n")
	check("another process has its number", "fabric_down")
	s.control("capability=9")
	check("a newer GPU that uses no fabric", "")
}
