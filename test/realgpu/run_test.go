package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"berth/gpu"
	"berth/test/support/hosts"
	"berth/test/support/need"
	"berth/test/support/programs"
	"berth/test/support/tier"
)

func stubOptions(t *testing.T, driver *stub, steps ...step) options {
	t.Helper()
	bin := t.TempDir()
	if err := programs.Build(bin, programs.All); err != nil {
		t.Fatal(err)
	}
	t.Setenv("BERTH_ADDR", "https://root:"+secret+"@production.invalid")
	return options{report: filepath.Join(bin, "report.txt"), installedSocket: filepath.Join(bin, "installed.sock"), steps: steps,
		rack: hosts.Config{Bin: bin, WithDriver: true}, onHost: driver.attach, stepTimeout: 4 * time.Minute, timeout: 12 * time.Minute}
}

// runToEnd checks what holds for every run, and returns the report.
func runToEnd(t *testing.T, o options, driver *stub, shouldPass bool) string {
	t.Helper()
	var out strings.Builder
	o.out = io.MultiWriter(&out, t.Output())
	passed := run(o)
	content, err := os.ReadFile(o.report)
	if err != nil {
		t.Fatal(err)
	}
	report := string(content)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(report)
		}
	})
	if passed != shouldPass {
		t.Errorf("passed: %t, want %t", passed, shouldPass)
	}
	if !strings.HasSuffix(out.String(), " "+o.report+"\n") {
		t.Error("the output doesn't end with the report's path")
	}
	wantAll(t, report, "PASS  Clean up", "550.54.15", "-- nvidia-smi.txt --", "-- memory.txt --")
	for _, text := range []string{secret, keySecret, stubSerial} {
		if strings.Contains(report+out.String(), text) {
			t.Errorf("%s isn't redacted", text)
		}
	}
	if _, err := os.Stat(driver.host.Data()); err == nil || len(driver.findProcesses()) > 0 {
		t.Errorf("left behind: %s or processes %v", driver.host.Data(), driver.findProcesses())
	}
	return report
}

func wantAll(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("missing: %q", part)
		}
	}
}

func stepsNamed(t *testing.T, parts ...string) (found []step) {
	for _, part := range parts {
		i := slices.IndexFunc(steps, func(s step) bool { return strings.Contains(s.name, part) })
		if i < 0 {
			t.Fatal("no step ", part)
		}
		found = append(found, steps[i])
	}
	return found
}

// TestAllSteps has two free GPUs, one in MIG mode, and one that somebody else uses.
func TestAllSteps(t *testing.T) {
	tier.Gate(t)
	need.Containers(t)
	driver := newStub(t, 4, 3, "mig@2=1", "nvlinks=0", "nvlinks_up=0")
	report := runToEnd(t, stubOptions(t, driver, append(slices.Clone(steps), step{"wrong results", checkWrongResults})...), driver, true)
	wantAll(t, report, "0 failed, 0 not applicable, 0 not run", "left alone: in use by process 4242", "-- berthd.log --", "berth_device_utilization_ratio")
	if strings.Contains(report, "not applicable:") {
		t.Error("part of a step didn't run")
	}
	if !driver.hasUsed(0) || driver.hasUsed(3) {
		t.Errorf("used the free GPU: %t; used the busy GPU: %t", driver.hasUsed(0), driver.hasUsed(3))
	}
}

// checkWrongResults needs a GPU that breaks on command. The steps notice it, and berth keeps runs off it until its repair.
func checkWrongResults(s *suite, ctx context.Context) (string, error) {
	if err := s.host.Driver().BreakCUDA(ctx, "cuLaunchKernel@"+stubUUID(1)+"=wrong"); err != nil {
		return "", err
	}
	if _, err := s.checkSeveralGPUs(ctx); !strings.Contains(fmt.Sprint(err), "computed a wrong value") {
		return "", fmt.Errorf("the step with several GPUs says: %w", err)
	}
	if err := s.awaitRelease(ctx); err != nil {
		return "", err
	}
	out, err := s.berth(ctx, "admin", "node", "check", s.host.Name)
	want := fmt.Sprintf("1 of %d GPUs failed", 5-strings.Count(out, " skipped "))
	if !strings.Contains(fmt.Sprint(err), want) || !strings.Contains(out, "computed a wrong value") {
		return "", fmt.Errorf("berth admin node check says: %s, %w", out, err)
	}
	if out, err := s.launch(ctx, "run", "plan", []string{"--dry-run", "--gpus", "2"}, "true"); !strings.Contains(fmt.Sprint(out, err), "can't be scheduled right now") {
		return "", fmt.Errorf("berth would start a run on both GPUs: %s", out)
	}
	if err := s.host.Driver().BreakCUDA(ctx, ""); err != nil {
		return "", err
	}
	if _, err := s.berth(ctx, "admin", "node", "check", s.host.Name); err != nil {
		return "", err
	}
	return "", s.awaitDevice(ctx, stubUUID(1), isFree)
}

// TestBadEnds has one GPU with a desktop, steps that fail in every way, and Ctrl-C while a job holds the GPU.
func TestBadEnds(t *testing.T) {
	tier.Gate(t)
	need.Containers(t)
	driver := newStub(t, 1, -1, "consumer=1", fmt.Sprintf("graphics_process=%d,300", os.Getpid()))
	seesDesktop := step{"sees the desktop", func(s *suite, ctx context.Context) (string, error) {
		return "", await(ctx, func() error {
			if sharers, err := s.findSharers(ctx); sharers == "" {
				return errors.Join(errors.New("not yet"), err)
			}
			return nil
		})
	}}
	all := append(slices.Insert(stepsNamed(t, "lists the GPUs", "several GPUs", "MIG", "Xid"), 1, seesDesktop),
		step{"fails", needGPUs(1, func(s *suite, ctx context.Context) (string, error) {
			return s.launch(ctx, "run", "bad", []string{"--gpus", "0"}, "echo berth_7bguap5yktgr_"+keySecret+"; exit 3")
		})},
		step{"panics", func(*suite, context.Context) (string, error) { panic("bug") }},
		step{"hangs", func(s *suite, ctx context.Context) (string, error) {
			ctx, cancel := context.WithTimeoutCause(ctx, time.Millisecond, errors.New("timed out"))
			defer cancel()
			return "", interruptibly(ctx, func() error { <-t.Context().Done(); return nil })
		}},
		step{"Ctrl-C", needGPUs(1, func(s *suite, ctx context.Context) (string, error) {
			if _, err := s.startLoad(ctx, "load", s.gpus(1)); err != nil {
				return "", err
			}
			if saved, _ := os.ReadFile(s.report.path); !strings.Contains(string(saved), "...   Ctrl-C") {
				t.Errorf("after a crash now, the report would be:\n%s", saved)
			}
			_ = syscall.Kill(os.Getpid(), syscall.SIGINT)
			return s.berth(ctx, "wait", "load")
		})},
		step{"later", nil})
	wantAll(t, runToEnd(t, stubOptions(t, driver, all...), driver, false),
		"STOPPED (interrupted): 6 passed, 3 failed, 3 not applicable, 2 not run", "needs 2 usable GPUs", "no MIG slices", "causes no errors",
		"$ berth get bad", "panic: bug", "timed out", "-- berthd.log --")
}

func TestInstalledBerthIsLeftAlone(t *testing.T) {
	tier.Gate(t)
	need.Containers(t)
	driver := newStub(t, 1, -1)
	o := stubOptions(t, driver, steps...)
	installed, err := net.Listen("unix", o.installedSocket)
	if err != nil {
		t.Fatal(err)
	}
	defer installed.Close()
	wantAll(t, runToEnd(t, o, driver, false), "berthd is running on this machine", "-     Start a private berthd", "-- berthd.log --\n(empty)")
}

func TestStopsIfTheNodeIsNotReady(t *testing.T) {
	tier.Gate(t)
	need.Containers(t)

	// The node can't add its firewall rules. It can still list them, which the cleanup needs.
	driver := newStub(t, 1, -1)
	if err := driver.write("iptables-restore", "#!/bin/sh\necho no conntrack module >&2; exit 1\n"); err != nil {
		t.Fatal(err)
	}

	later := step{"later", func(*suite, context.Context) (string, error) { return "", nil }}
	report := runToEnd(t, stubOptions(t, driver, later), driver, false)

	summary, _, _ := strings.Cut(report, "-- commands.txt --")
	wantAll(t, summary, "FAIL  Start a private berthd", "the node isn't ready", "no conntrack module", "-     later")
}

func TestSelectCards(t *testing.T) {
	rows := [][]string{{"0", "GPU-a", "T4"}, {"1", "GPU-b", "T4"}}
	for _, test := range []struct{ busy, chosen, want string }{
		{"", "", "01"}, {"GPU-a", "", "1"}, {"GPU-a GPU-b", "", "no unused GPUs"},
		{"", "1", "1"}, {"GPU-a", "GPU-a", "0"}, {"", "0 2", "GPU 2 not found"},
	} {
		var users [][]string
		for uuid := range strings.FieldsSeq(test.busy) {
			users = append(users, []string{uuid, "42"})
		}
		cards, _, err := selectCards(rows, users, strings.Fields(test.chosen))
		got := ""
		for _, c := range cards {
			got += c.index
		}
		if err != nil {
			got, _, _ = strings.Cut(err.Error(), "\n")
		}
		if got != test.want {
			t.Errorf("%+v: got %q", test, got)
		}
	}
}

func TestCompareValues(t *testing.T) {
	values := map[gpu.Quantity]float64{gpu.Utilization: 0.97, gpu.MemoryUsed: 8 << 30, gpu.Temperature: 60}
	for answers, want := range map[string]string{
		"100 8400 62 [N/A]": "utilization 97%, memory used 8192 MiB, temperature 60 °C, power not reported",
		"100 8400 62 250.5": "berth has no power, but nvidia-smi says 250 W",
		"100 840 62 [N/A]":  "memory_used is 8192 MiB in berth, but 840 MiB in nvidia-smi",
	} {
		got, err := compareValues(values, strings.Fields(answers))
		if err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", answers, got, want)
		}
	}
}

// The stub of libcuda needs only libc, so no step would notice these missing.
func TestImageHasTheLibrariesThatTheDriverNeeds(t *testing.T) {
	files, err := readLibraries("/usr/bin/env")
	if err != nil {
		t.Fatal(err)
	}
	var names string
	for path := range files {
		names += " " + filepath.Base(path)
	}
	wantAll(t, names, " ld-linux", " libc.so.6", " libm.so.6", " libdl.so.2", " libpthread.so.0", " librt.so.1")
}

func TestFailedBuildEndsWithAReport(t *testing.T) {
	dir := t.TempDir()
	script, err := os.ReadFile("run.sh")
	if err == nil {
		err = errors.Join(os.Mkdir(filepath.Join(dir, "packaging"), 0o700),
			os.WriteFile(filepath.Join(dir, "packaging", "prepare.sh"), []byte("echo no route to https://me:"+secret+"@proxy; false"), 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "bash", "-c", string(script))
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	path := filepath.Join(dir, "build", "gpu-test.txt")
	report, _ := os.ReadFile(path)
	if err == nil || !strings.HasSuffix(string(out), " "+path+"\n") || !strings.Contains(string(report), "no route to https://[redacted]@proxy") {
		t.Errorf("%v\noutput:\n%s\nreport:\n%s", err, out, report)
	}
}
