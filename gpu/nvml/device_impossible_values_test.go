package nvml

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/gpu"
	"berth/gpu/gputest"
	"berth/test/support/gpureport"
)

// impossibleDescriptions has lines for the stub that make the description of GPU 1 impossible, and what the fault says.
var impossibleDescriptions = map[string]string{
	"memory_bytes@1=18446744073709551615": "an invalid memory size",
	"memory_bytes@1=0":                    "an invalid memory size",
	"uuid@1=":                             "an invalid UUID",
	"uuid@1=GPU-\xff\xfe":                 "an invalid UUID",
	"uuid@1=GPU-1; reboot":                "an invalid UUID",
	"card@1=0":                            "a duplicate UUID",
	"card@1=2":                            "a duplicate UUID",
	"card@1=77":                           "a changed UUID or minor number",
	"model@1=":                            "an invalid name",
	"model@1=NVIDIA \x1b[2J":              "an invalid name",
	"minor@1=255":                         "an invalid minor number",
	"minor@1=2":                           "an invalid minor number",
}

// The list stays the same, and only the GPU with the impossible value has a fault.
func TestImpossibleDescription(t *testing.T) {
	s := newStub(t, "new")
	s.install()
	s.cfg.CallTimeout = time.Hour // so that each inventory is new
	s.control("gpus=3")
	d := s.open()
	want := inventoryOf(t, d)
	for line, cause := range impossibleDescriptions {
		s.control("gpus=3", line)
		got := inventoryOf(t, d)
		fault := got.Faults[gpuUUID(1)]
		if len(got.Faults) != 1 || fault.Reason != "impossible_value" || !strings.Contains(fault.Message, cause+" for GPU 1") {
			t.Errorf("%q: %+v", line, got.Faults)
		}
		got.Faults = nil
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%q (-want +got):\n%s", line, diff)
		}
		s.control("gpus=3")
		d.RetryFailed()
		if faults := inventoryOf(t, d).Faults; len(faults) > 0 {
			t.Fatalf("%q, after the repair: %+v", line, faults)
		}
	}
}

// Without an earlier description, a GPU is listed if its UUID is known.
func TestImpossibleFromTheStart(t *testing.T) {
	s := newStub(t, "new")
	s.install()
	s.cfg.KnownFile, s.cfg.CallTimeout = filepath.Join(s.dir, "known"), time.Hour
	s.control("gpus=3", "count=-1", "memory_bytes@1=-1", "uuid@2=")
	got := inventoryOf(t, s.open())
	if len(got.Devices) != 2 || got.Devices[1].MemoryMiB != 0 || len(got.Faults) != 1 || got.Faults[gpuUUID(1)].Reason != "impossible_value" ||
		!strings.HasPrefix(got.Message, "driver reports an invalid UUID for GPU 2") {
		t.Errorf("%+v", got)
	}
	s.control("gpus=3")
	inventoryOf(t, s.open())
	s.control("gpus=3", "memory_bytes@1=-1", "uuid@2=")
	if got = inventoryOf(t, s.open()); len(got.Devices) != 3 || got.Devices[1].MemoryMiB != 81920 || len(got.Faults) != 2 {
		t.Errorf("after a restart: %+v", got)
	}
}

// If JSON can't encode a value, the other values still arrive.
func TestNotANumber(t *testing.T) {
	s := newStub(t, "new")
	s.control("memory_temperature@0=nan", "utilization@0=-1")
	samples, err := s.open().Samples(t.Context())
	if err != nil || len(samples) != 2 {
		t.Fatalf("%v, %v", samples, err)
	}
	if bad, good := samples[0].Values, samples[1].Values; len(bad) != len(good)-2 || bad[gpu.Temperature] != 34 {
		t.Errorf("%v", bad)
	}
}

// randomControl returns lines that make the stub answer nonsense.
func randomControl(r *rand.Rand) []string {
	pick := func(texts ...string) string { return texts[r.IntN(len(texts))] }
	lines := []string{"gpus=4"}
	for range 1 + r.IntN(8) {
		at := pick("", "@0", "@1", "@2", "@3")
		number := pick("-1", "0", "1", "2", "255", "65535", "2147483647", "18446744073709551615", fmt.Sprint(r.Int32()))
		lines = append(lines, pick(
			pick("memory", "memory_bytes", "memory_used", "card", "minor", "count", "numa_node", "utilization", "temperature", "power",
				"ecc_corrected", "remapped", "remap_pending", "recovery_action")+at+"="+number,
			pick("uuid", "model", "driver")+at+"="+pick("", " ", "\xff\xc0", "GPU-1", "MIG-1", "$(reboot)", "a\tb", strings.Repeat("x", 120), gpuUUID(1), migUUID(100)),
			"mig"+at+"="+pick("0", "1", "3"),
			"process"+at+"="+number+","+pick("1", "-1", "17592186044415"),
			"memory_temperature"+at+"="+pick("nan", "inf", "-inf", "-300", "1e300"),
			"unsupported"+at+"="+pick("nvmlDeviceGetMemoryInfo", "nvmlDeviceGetMinorNumber", "nvmlDeviceGetName", "nvmlDeviceGetPciInfo_v3"),
		))
	}
	return lines
}

// Whatever the driver answers, the state accepts the report, and the measurements are possible. The report
// isn't made to fit by WithinLimits first.
func TestAnyAnswerIsAccepted(t *testing.T) {
	s := newStub(t, "new")
	s.install()
	s.cfg.KnownFile = filepath.Join(s.dir, "known")
	s.cfg.CallTimeout = time.Hour
	r := rand.New(rand.NewPCG(1, 2))
	report := gpureport.NewNode(t)
	var d *Driver
	for round := range 60 {
		if round%20 == 0 { // as after a restart of berthd
			d = s.open()
		}
		lines := randomControl(r)
		s.control(lines...)
		inventory := inventoryOf(t, d)
		seen := map[string]bool{}
		var problems []string
		for _, info := range inventory.Devices {
			if seen[info.UUID] || info.UUID == "" {
				problems = append(problems, fmt.Sprintf("the UUID %q is empty or is listed twice", info.UUID))
			}
			seen[info.UUID] = true
		}
		if err := report(&inventory); err != nil {
			problems = append(problems, err.Error())
		}
		samples, err := d.Samples(t.Context())
		if err != nil {
			problems = append(problems, err.Error())
		}
		for _, problem := range gputest.SampleProblems(inventory, samples, time.Now()) {
			// A value may be from the sample before, and a GPU with a wrong UUID has samples too.
			if !strings.Contains(problem, "used plus free") && !strings.Contains(problem, "isn't on this node") {
				problems = append(problems, problem)
			}
		}
		if len(problems) > 0 {
			t.Fatalf("round %d, %q:\n%s", round, lines, strings.Join(problems, "\n"))
		}
	}
}
