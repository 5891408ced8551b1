package realgpu

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/test/support/tier"
)

// step is a check of a host with GPUs. It returns details for people.
type step struct {
	name string
	run  func(*host) (string, error)
}

// steps are the checks in their order.
var steps = []step{
	{"berth lists all GPUs of the driver", (*host).checkList},
	{"a container has exactly one GPU, which computes", (*host).checkOneGPU},
	{"a container without a GPU has no driver", (*host).checkNoGPU},
	{"berth admin node check", (*host).checkGPUHealth},
	{"measurements show a load", (*host).checkLoad},
	{"a stopped run releases its GPU", (*host).checkRelease},
	{"a process outside of berth keeps runs off", (*host).checkForeignProcess},
	{"an error of a program leaves the GPU healthy", (*host).checkProgramError},
}

// stubSteps need GPUs that break on command.
var stubSteps = []step{
	{"a GPU that computes nonsense gets no runs", (*host).checkUnsoundGPU},
}

// onlyReal names what a stub can't show.
const onlyReal = "that the driver's compiler and all of its libraries work in a container, the speed of copies, heat and power, " +
	"the time that the driver needs to start and to release a GPU, and the Xid of a real error"

// TestHost prints a table with the result of each step.
func TestHost(t *testing.T) {
	tier.Gate(t)
	h := newHost(t)
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	all := steps
	if !*real {
		all = slices.Concat(steps, stubSteps)
	}
	for _, s := range all {
		began, result := time.Now(), "ok"
		details, err := s.run(h)
		if err != nil {
			result, details = "FAILED", strings.ReplaceAll(err.Error(), "\n", " | ")
			t.Errorf("%s: %v", s.name, err)
		}
		fmt.Fprintf(w, "%s\t%s\t%.1f s\t%s\n", result, s.name, time.Since(began).Seconds(), details)
	}
	if err := errors.Join(w.Flush(), h.record()); err != nil {
		t.Error(err)
	}
	text := table.String()
	if !*real {
		text += "The GPUs were a stub. Only a real GPU shows " + onlyReal + ".\n"
	}
	fmt.Print("\n", text)
}

func (h *host) devices() (all []gpu.Device, err error) {
	err = json.Unmarshal([]byte(h.berth("admin", "device", "ls", "-o", "json")), &all)
	return all, err
}

// checkList also checks that berth tests new GPUs before the first run.
func (h *host) checkList() (string, error) {
	if _, err := h.await(func(out string) bool { return !strings.Contains(out, gpu.ReasonChecking) }, "admin", "device", "ls", "-o", "json"); err != nil {
		return "", err
	}
	devices, err := h.devices()
	if err != nil || len(devices) == 0 {
		return "", fmt.Errorf("berth lists no GPU: %w", err)
	}
	var names []string
	for i := range devices {
		if devices[i].Health != gpu.Healthy || devices[i].HealthCheck == nil {
			return "", fmt.Errorf("%s is %s: %s; tested: %v", devices[i].UUID, devices[i].Health, devices[i].Message, devices[i].HealthCheck)
		}
		names = append(names, devices[i].NameOn(h.Name))
	}
	if *real {
		list, err := exec.CommandContext(h.t.Context(), "nvidia-smi", "--query-gpu=uuid", "--format=csv,noheader").Output()
		if err != nil {
			return "", fmt.Errorf("ask nvidia-smi for the GPUs: %w", err)
		}
		for uuid := range strings.FieldsSeq(string(list)) {
			if !strings.Contains(h.berth("admin", "device", "ls", "-o", "name"), uuid) {
				return "", fmt.Errorf("berth doesn't list %s", uuid)
			}
		}
	}
	return strings.Join(names, ", "), nil
}

func (h *host) checkOneGPU() (string, error) {
	out := h.job("one", 1, `ls /dev | grep -c '^nvidia[0-9]'; berthd check-gpus-compute $BERTH_GPU_UUIDS`)
	nodes, text, _ := strings.Cut(out, "\n")
	var results map[string]gpu.HealthCheck
	if err := json.Unmarshal([]byte(text), &results); err != nil || nodes != "1" || len(results) != 1 {
		return "", fmt.Errorf("the container has %s GPUs and says: %s", nodes, text)
	}
	for uuid, r := range results {
		if r.Failure != "" {
			return "", errors.New(r.Failure)
		}
		return fmt.Sprintf("%s, %.1f GB/s to the GPU", uuid, float64(r.ToDevice)/1e9), nil
	}
	return "", nil
}

func (h *host) checkNoGPU() (string, error) {
	if out := h.job("none", 0, `ls /dev /.berth | grep -E 'nvidia|driver' || echo nothing`); out != "nothing" {
		return "", fmt.Errorf("the container has: %s", out)
	}
	return "", nil
}

func (h *host) checkGPUHealth() (string, error) {
	var all []model.DeviceHealthCheck
	out := h.berth("admin", "node", "check", h.Name, "-o", "json")
	if err := json.Unmarshal([]byte(out), &all); err != nil {
		return "", errors.New(out)
	}
	for _, d := range all {
		if d.Result == nil || d.Result.Failure != "" {
			return "", errors.New(out)
		}
	}
	devices, err := h.devices()
	if err != nil || devices[0].HealthCheck == nil || devices[0].HealthCheck.At.IsZero() {
		return "", fmt.Errorf("the cluster doesn't know the result: %+v, %w", devices, err)
	}
	return fmt.Sprintf("%d GPUs", len(all)), nil
}

func (h *host) checkLoad() (string, error) {
	out := h.berth("run", "-d", "load", "--image", "gpu:1", "--gpus", "1", "--cpus", "1", "--memory", "4GiB", "--storage", "0",
		"--", "sh", "-c", "berthd check-gpus-compute --load 5m $BERTH_GPU_UUIDS")
	if !*real {
		if err := h.Driver().Control("utilization=90", "power=250"); err != nil {
			return "", err
		}
	}
	var busy string
	took, err := h.await(func(out string) bool {
		var all []struct {
			Values map[string]float64 `json:"values"`
			UUID   string             `json:"uuid"`
		}
		_ = json.Unmarshal([]byte(out), &all) // an incomplete answer is asked again
		for _, d := range all {
			if d.Values["utilization"] > 0.5 {
				busy = fmt.Sprintf("%.0f %%, %.0f W", 100*d.Values["utilization"], d.Values["power"])
			}
		}
		return busy != ""
	}, "top", "--once", "-o", "json")
	if err != nil {
		return "", fmt.Errorf("%w\nthe job: %s", err, out)
	}
	return fmt.Sprintf("%s after %s", busy, took), nil
}

func (h *host) checkRelease() (string, error) {
	if !*real {
		if err := h.Driver().Control(); err != nil {
			return "", err
		}
	}
	out := h.berth("stop", "load")
	took, err := h.await(func(out string) bool { return out == "" }, "admin", "device", "ls", "--state", "held", "-o", "name")
	if err == nil {
		var more time.Duration
		more, err = h.await(func(out string) bool { return out == "" }, "admin", "device", "ls", "--state", "releasing", "-o", "name")
		took += more
	}
	if err != nil {
		return "", fmt.Errorf("%w\nthe stop: %s", err, out)
	}
	return "after " + took.String(), nil
}

// checkNow makes the stub report an event after which berth looks at the GPUs at once.
func (h *host) checkNow() error {
	if *real {
		return nil
	}
	return h.Driver().SendXid(h.t.Context(), 0, 154)
}

// checkForeignProcess starts a process on the GPU that belongs to no run.
func (h *host) checkForeignProcess() (string, error) {
	devices, err := h.devices()
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithCancel(h.t.Context())
	defer cancel()
	foreign := h.NetworkCommand(ctx, "sleep", "300")
	if *real {
		foreign = h.NetworkCommand(ctx, h.program("berthd"), "check-gpus-compute", "--load", "5m", devices[0].UUID)
	}
	if err := foreign.Start(); err != nil {
		return "", err
	}
	defer func() { _ = foreign.Wait() }() // killed
	defer cancel()
	if !*real {
		if err := h.Driver().Control(fmt.Sprintf("compute_process@0=%d,500", foreign.Process.Pid)); err != nil {
			return "", err
		}
	}
	if err := h.checkNow(); err != nil {
		return "", err
	}
	noticed, err := h.await(func(out string) bool { return strings.Contains(out, "held by other") }, "admin", "device", "get", devices[0].UUID)
	if err != nil {
		return "", err
	}
	cancel()
	if !*real {
		if err := h.Driver().Control(); err != nil {
			return "", err
		}
	}
	if err := h.checkNow(); err != nil {
		return "", err
	}
	back, err := h.await(func(out string) bool { return !strings.Contains(out, "held by other") }, "admin", "device", "get", devices[0].UUID)
	return fmt.Sprintf("noticed after %s, free again after %s", noticed, back), err
}

// checkProgramError lets a program read a bad address on the GPU.
func (h *host) checkProgramError() (string, error) {
	out := h.job("fault", 1, "berthd check-gpus-compute-child fault 0s")
	if !*real {
		if err := h.Driver().SendXid(h.t.Context(), 0, 31); err != nil {
			return "", err
		}
	}
	if !strings.Contains(out, `"failure"`) {
		return "", fmt.Errorf("the program says: %s", out)
	}
	if out := h.job("after", 1, "berthd check-gpus-compute $BERTH_GPU_UUIDS"); strings.Contains(out, `"failure"`) || !strings.Contains(out, "bytes_per_second") {
		return "", fmt.Errorf("the next program on the GPU says: %s", out)
	}
	devices, err := h.devices()
	for i := range devices {
		if devices[i].Health != gpu.Healthy {
			err = errors.Join(err, errors.New(devices[i].Message))
		}
	}
	return "", err
}

// checkUnsoundGPU lets GPU 1 compute wrong results until its repair.
func (h *host) checkUnsoundGPU() (string, error) {
	devices, err := h.devices()
	if err != nil {
		return "", err
	}
	if err := h.Driver().BreakCUDA(h.t.Context(), "cuLaunchKernel@"+devices[1].UUID+"=wrong"); err != nil {
		return "", err
	}
	if out := h.berth("admin", "node", "check", h.Name); !strings.Contains(out, "1 of 2 GPUs failed") || !strings.Contains(out, "computed a wrong value") {
		return "", fmt.Errorf("berth admin node check says: %s", out)
	}
	if out := h.berth("admin", "placement", "dry-run", "--gpus", "2"); !strings.Contains(out, "can't be scheduled right now") {
		return "", fmt.Errorf("berth would start a run on both GPUs: %s", out)
	}
	if err := h.Driver().BreakCUDA(h.t.Context(), ""); err != nil {
		return "", err
	}
	if out := h.berth("admin", "node", "check", h.Name); strings.Contains(out, "failed") {
		return "", fmt.Errorf("after the repair, berth admin node check says: %s", out)
	}
	devices, err = h.devices()
	if err != nil || devices[1].Health != gpu.Healthy {
		return "", fmt.Errorf("after the repair: %s, %w", devices[1].Message, err)
	}
	return "", nil
}

// record writes what the driver and berth answer to the folder of the flag -out.
func (h *host) record() error {
	if *folder == "" {
		return nil
	}
	if err := os.MkdirAll(*folder, 0o755); err != nil {
		return err
	}
	var errs []error
	for name, args := range map[string][]string{
		"devices.json": {"admin", "device", "ls", "-o", "json"}, "readings.json": {"top", "--once", "-o", "json"}, "node.txt": {"admin", "node", "get", h.Name},
		"events.txt": {"events"}, "doctor.txt": {"admin", "doctor"}, "status.txt": {"status"},
	} {
		errs = append(errs, os.WriteFile(filepath.Join(*folder, name), []byte(h.berth(args...)+"\n"), 0o644))
	}
	for name, command := range map[string]string{
		"nvidia-smi.txt": "nvidia-smi -q", "topology.txt": "nvidia-smi topo -m", "kernel.txt": "dmesg | grep -iE 'nvrm|xid' | tail -n 100",
		"memory.txt": "grep -H MemTotal /proc/meminfo /sys/devices/system/node/node*/meminfo; " +
			"grep -H '' /sys/devices/system/node/node*/cpulist /proc/driver/nvidia/gpus/*/numa_status",
		"driver.txt": "cat /proc/driver/nvidia/version /proc/driver/nvidia/params /proc/driver/nvidia/gpus/*/information; " +
			"ls -lR /dev/nvidia*; ldconfig -p | grep -iE 'cuda|nvidia'; uname -a",
	} {
		said, _ := h.NetworkCommand(h.t.Context(), "sh", "-c", command).CombinedOutput() // a missing program or file is an answer too
		errs = append(errs, os.WriteFile(filepath.Join(*folder, name), said, 0o644))
	}
	errs = append(errs, os.WriteFile(filepath.Join(*folder, "berthd.log"), []byte(h.Log()), 0o644))
	return errors.Join(errs...)
}
