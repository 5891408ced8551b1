package nvml

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/gpu"
	"berth/gpu/nvml/faults"
	"berth/gpu/nvml/kernellog"
)

// describe returns a line for each event, with the end of the UUID.
func describe(events ...gpu.Event) string {
	var lines []string
	for _, e := range events {
		line := fmt.Sprint(e.UUID[len(e.UUID)-1:], " ", e.Kind, " ", e.Code, " ", e.Fault.Severity)
		for i, isSet := range []bool{e.ProgramError != gpu.Fault{}, e.IsOld, e.IsDuplicate, e.Repeats > 0} {
			if isSet {
				line += " " + []string{"program", "old", "duplicate", fmt.Sprint("+", e.Repeats)}[i]
			}
		}
		lines = append(lines, strings.Join(strings.Fields(line), " "))
	}
	return strings.Join(lines, ", ")
}

func TestMerge(t *testing.T) {
	host := &gpu.Inventory{Devices: []gpu.Info{{UUID: "0"}, {UUID: "s", Parent: "0"}, {UUID: "1"}}}
	xids := func(device string, codes ...uint64) (events []gpu.Event) {
		for _, code := range codes {
			events = append(events, gpu.Event{UUID: device, Kind: gpu.EventError, Code: code})
			faults.JudgeEvent(&events[len(events)-1], 0)
		}
		return events
	}
	harmless, old := xids("0", 74), xids("0", 62)
	harmless[0].Fault, old[0].IsOld = gpu.Fault{}, true
	m, now := newMerger(), time.Unix(1e9, 0)
	for _, test := range []struct {
		name              string
		after             time.Duration
		fromLog, fromNVML []gpu.Event
		want              string
	}{
		{"both sources", 0, xids("0", 31), xids("s", 31), "0 xid 31 program, s xid 31 program duplicate"},
		{"a consequence", time.Second, nil, xids("s", 45), "s xid 45"},
		{"alone on another GPU", 0, nil, xids("1", 45), "1 xid 45 program"},
		{"the log is later", time.Second, xids("1", 45, 45), nil, "1 xid 45 program duplicate, 1 xid 45 program"},
		{"much later", time.Hour, nil, xids("1", 45), "1 xid 45 program"},
		{"before its cause", time.Hour, nil, xids("1", 45, 48), "1 xid 45, 1 xid 48 broken"},
		{"the details decide", 0, harmless, xids("0", 74), "0 xid 74"},
		{"no details", 0, nil, xids("0", 74), "0 xid 74 worn"},
		{"an old record is another error", 0, old, xids("0", 62), "0 xid 62 broken old, 0 xid 62 broken"},
		{"a storm", 0, xids("0", slices.Repeat([]uint64{13, 119}, 500)...), nil, "0 xid 13 program +499, 0 xid 119 broken +499"},
	} {
		now = now.Add(test.after)
		if got := describe(m.merge(test.fromLog, test.fromNVML, host, now)...); got != test.want {
			t.Errorf("%s: %s, want %s", test.name, got, test.want)
		}
	}
}

func TestGPUsOfASwitch(t *testing.T) {
	gpus := gpu.Inventory{Devices: []gpu.Info{{UUID: "0"}, {UUID: "s", Parent: "0"}, {UUID: "1"}, {UUID: "2"}}}
	ports := switchPorts{"a/32": "0", "a/33": "1", "a/34": "a card that was replaced"}
	for name, test := range map[string]struct {
		ports switchPorts
		code  uint64
		port  int
		want  string
	}{
		"the port of a GPU":   {ports, 20034, 33, "1 sxid 20034 broken"},
		"another port":        {ports, 20034, 8, "0 sxid 20034 node, 1 sxid 20034 node"},
		"an outdated port":    {ports, 20034, 34, "0 sxid 20034 node, 1 sxid 20034 node"},
		"no port":             {ports, 10003, kernellog.None, "0 sxid 10003 node, 1 sxid 10003 node"},
		"fatal to the fabric": {ports, 12020, 33, "0 sxid 12020 node, 1 sxid 12020 node"},
		"no ports are known":  {nil, 20034, 33, "0 sxid 20034 node, 1 sxid 20034 node, 2 sxid 20034 node"},
	} {
		host := &hostDevices{Inventory: gpus, switchPorts: test.ports}
		if got := describe(host.eventsOf(kernellog.Report{Kind: kernellog.FatalSXid, Address: "a", Code: test.code, Port: test.port})...); got != test.want {
			t.Errorf("%s: %s, want %s", name, got, test.want)
		}
	}
}

// The links of a GPU come up one after the other while the fabric manager starts.
func TestPortsOfLateLinks(t *testing.T) {
	s := newStub(t, "new")
	s.control("nvswitch=1", "nvlinks_up=1")
	d := s.open()
	inventoryOf(t, d)
	s.control("nvswitch=1")
	inventoryOf(t, d)
	report := kernellog.Report{Kind: kernellog.FatalSXid, Address: "00000000:CB:00.0", Code: 20034, Port: 33}
	if got := describe(d.copyDevices().eventsOf(report)...); got != "1 sxid 20034 broken" {
		t.Error(got)
	}
}

func TestMIGDevicesOfAReport(t *testing.T) {
	host := &hostDevices{
		Inventory:    gpu.Inventory{Devices: []gpu.Info{{UUID: "0"}, {UUID: "a", Parent: "0"}, {UUID: "b", Parent: "0"}, {UUID: "c", Parent: "0"}}},
		migInstances: map[string]migInstance{"a": {1, 0}, "b": {1, 1}, "c": {2, 0}},
	}
	for want, report := range map[string]kernellog.Report{
		"b xid 31 program":                   {Code: 31, GPUInstance: 1, ComputeInstance: 1},
		"a xid 94 program, b xid 94 program": {Code: 94, GPUInstance: 1, ComputeInstance: kernellog.None},
		"0 xid 95 broken":                    {Code: 95, GPUInstance: 1, ComputeInstance: kernellog.None},
		"0 xid 13 program":                   {Code: 13, GPUInstance: kernellog.None, ComputeInstance: kernellog.None},
	} {
		if got := describe(host.eventsOf(report)...); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

// eventsAtStart starts a Driver, and returns its events before an event of NVML. logs has the texts that the
// kernel logs before the start.
func (s *stubDriver) eventsAtStart(logs ...string) string {
	s.t.Helper()
	if len(logs) > 0 {
		path := filepath.Join(s.root, kernelLogPath)
		text, _ := os.ReadFile(path)
		for _, log := range logs {
			text = fmt.Appendf(text, "4,%d,1,c;%s\n", bytes.Count(text, []byte("\n")), log)
		}
		s.write(path, string(text))
	}
	d := s.open()
	inventoryOf(s.t, d)
	s.sendEvent("1 0 1 0 0")
	ctx, cancel := context.WithTimeout(s.t.Context(), testTimeout)
	defer cancel()
	var events []gpu.Event
	_ = d.Events(ctx, func(e gpu.Event) {
		if e.Kind == gpu.EventSingleBitECC {
			cancel()
		} else {
			events = append(events, e)
		}
	})
	if err := d.Close(); err != nil {
		s.t.Error(err)
	}
	return describe(events...)
}

func TestEventsOfTheKernelLog(t *testing.T) {
	s := newStub(t, "new")
	var warnings bytes.Buffer // read only while no Driver runs
	s.cfg.Log = slog.New(slog.NewTextHandler(&warnings, nil))
	s.cfg.KnownFile, s.cfg.LogPositionFile = filepath.Join(s.dir, "known"), filepath.Join(s.dir, "position")
	s.write(filepath.Join(s.root, bootIDPath), "1\n")
	expect := func(what, want string, logs ...string) {
		t.Helper()
		if got := s.eventsAtStart(logs...); got != want {
			t.Errorf("%s: %s, want %s", what, got, want)
		}
	}
	const xid48, unlisted = "NVRM: Xid (PCI:0000:0f:00): 48, a", "NVRM: Xid (PCI:0000:99:00): 79, a"
	s.control("mig@0=2", "nvswitch=1", "capability=9")
	expect("the first start", "1 xid 48 broken old, 1 xid 31 program old, 0 xid 79 broken old duplicate, 0 xid 74 old",
		xid48, "NVRM: Xid (PCI:0000:07:00 GPU-I:02 GPU-CI:00): 31, a", "NVRM: GPU 0000:07:00.0: GPU has fallen off the bus.", unlisted, unlisted,
		"NVRM: Xid (PCI:0000:07:00): 74, NVLink: fatal error detected on link 3(0x1, 0x0, 0x0, 0x0, 0x0, 0x0, 0x0)")
	s.control() // the driver names no ports any more
	expect("a restart", "1 sxid 20034 broken old", "nvidia-nvswitch1: SXid (PCI:0000:c9:00.0): 20034, Fatal, Link 33 LTSSM Fault Up")

	if err := os.Remove(filepath.Join(s.root, kernelLogPath)); err != nil {
		t.Fatal(err)
	}
	expect("without a log", "")
	expect("after a berthd that couldn't read the log", "", slices.Repeat([]string{xid48}, 20)...)
	for _, text := range []string{"00000000:99:00.0", "can't read the kernel log"} {
		if strings.Count(warnings.String(), text) != 1 {
			t.Errorf("not one warning with %q:\n%s", text, &warnings)
		}
	}
}
