package nvml

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"berth/gpu"
)

// replay makes the stub answer like a host on which make gpu-test has written a report. The stub gets the values in
// its section nvidia-smi.txt, and the host gets the files in memory.txt.
func (s *stubDriver) replay(folder string) {
	s.t.Helper()
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join("testdata/recorded", folder, name))
		if err != nil {
			s.t.Fatal(err)
		}
		return string(text)
	}
	files := map[string]string{}
	for line := range strings.Lines(read("memory.txt")) {
		if path := regexp.MustCompile(`^/.*/[a-z_]+:`).FindString(line); path != "" {
			files[strings.TrimSuffix(path, ":")] += line[len(path):]
		}
	}
	for path, content := range files {
		s.write(filepath.Join(s.root, path), content)
	}
	sections := regexp.MustCompile(`(?m)^GPU [0-9A-F:.]+$`).Split(read("nvidia-smi.txt"), -1)[1:]
	lines := []string{fmt.Sprint("gpus=", len(sections))}
	for i, section := range sections {
		for key, pattern := range map[string]string{
			"model": `Product Name +: (.+)`, "memory": `FB Memory Usage\n +Total +: (.+)`, "memory_used": `FB Memory Usage\n(?:.*\n){1,2}? +Used +: (.+)`,
			"temperature": `GPU Current Temp +: (.+)`,
		} {
			switch found := regexp.MustCompile(pattern).FindStringSubmatch(section); {
			case found == nil:
				s.t.Fatalf("GPU %d of %s has no %s", i, folder, key)
			case found[1] != "N/A":
				lines = append(lines, fmt.Sprintf("%s@%d=%s", key, i, found[1]))
			case key == "memory":
				lines = append(lines, fmt.Sprintf("unsupported@%d=nvmlDeviceGetMemoryInfo", i), fmt.Sprintf("unsupported@%d=nvmlDeviceGetMemoryInfo_v2", i))
			}
		}
	}
	s.control(append(lines, "process=4242,300")...)
}

// GPUs that share memory with their host are healthy, and their memory in use keeps no run from its start or its release.
func TestRecordedHosts(t *testing.T) {
	for _, test := range []struct {
		folder, gpuType, request, other string
		gpus                            int
		memoryMiB, usedMiB, hostMiB     int64 // hostMiB 0: the kernel's total is right
	}{
		{"dgx-spark", "GB10", "gb10", "b10", 1, 124610, 300, 0},
		{"gh200", "GH200-480GB", "gh200", "h200", 1, 97871, 9320, 490037},
		{"gb200", "GB200", "gb200", "b200", 2, 189471, 20480, 489935 + 489795},
	} {
		t.Run(test.folder, func(t *testing.T) {
			s := newStub(t, "new")
			s.install()
			s.replay(test.folder)
			s.cfg.CallTimeout = time.Hour
			d := s.open()
			inventory := inventoryOf(t, d)
			if len(inventory.Devices) != test.gpus || len(inventory.Faults) > 0 || inventory.Message != "" {
				t.Fatalf("%+v", inventory)
			}
			info := &inventory.Devices[0]
			if info.Type != test.gpuType || info.MemoryMiB != test.memoryMiB ||
				info.Unusable != "" || !gpu.Matches(test.request, info) || gpu.Matches(test.other, info) {
				t.Errorf("%+v", info)
			}
			samples, err := d.Samples(t.Context())
			if err != nil || len(samples) != test.gpus {
				t.Fatalf("%v, %v", samples, err)
			}
			if r := samples[0]; r.Values[gpu.MemoryTotal] != float64(test.memoryMiB*mib) ||
				r.Values[gpu.MemoryUsed] != float64(test.usedMiB*mib) || r.Fault != (gpu.Fault{}) {
				t.Errorf("%+v", r)
			}
			if uses, err := d.UsedMemory(t.Context()); err != nil || len(uses) > 0 {
				t.Errorf("memory that programs may have left: %v, %v", uses, err)
			}
			if got := ProcessorMemoryMiB(s.root); got != test.hostMiB {
				t.Errorf("the host has %d MiB, want %d", got, test.hostMiB)
			}
		})
	}
}

// The answers of the driver decide too, not only known names.
func TestOtherGPUsWithMemoryOfTheHost(t *testing.T) {
	s := newStub(t, "new")
	s.cfg.CallTimeout = time.Hour
	s.write(s.root+"/proc/meminfo", "MemTotal:       65536000 kB\n")
	s.control("gpus=5", "numa_node@1=2", "unsupported@2=nvmlDeviceGetMemoryInfo", "model@3=NVIDIA GB10", "memory@3=0",
		"model@4=Orin (nvgpu)", "unsupported@4=nvmlDeviceGetMemoryInfo")
	d := s.open()
	var got []string
	for _, info := range inventoryOf(t, d).Devices {
		got = append(got, fmt.Sprint(info.MemoryMiB, info.UnifiedMemory, info.Unusable == ""))
	}
	if want := "81920 false true, 81920 false true, 64000 true true, 64000 true true, 64000 true false"; strings.Join(got, ", ") != want {
		t.Errorf("memory and usability: %q, want %s", got, want)
	}
	if uses, err := d.UsedMemory(t.Context()); err != nil || len(uses) != 1 || uses[0].UUID != gpuUUID(0) {
		t.Errorf("%v, %v", uses, err)
	}
}
