package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/pkg/cio"
	"github.com/containerd/containerd/v2/pkg/oci"
	"golang.org/x/sync/errgroup"

	"berth/model"
)

var (
	idleContainers   = sized(20, 2)
	containersSettle = sized(35*time.Second, 0) // the shim returns unused memory to the kernel every 30 s
)

// idleCommand is a program that waits and uses little memory.
var idleCommand = []string{"/bin/sleep", "1000000"}

// measureIdleContainers measures the memory of the processes that belong to an idle container: the
// shim, its logger, PID 1 and the program. The container for comparison has only the shim and the program.
func (h *host) measureIdleContainers(ctx context.Context) ([]result, error) {
	runs, err := h.startIdle(ctx)
	if err != nil {
		return nil, err
	}
	a, err := h.openPlainContainerd(ctx)
	if err != nil {
		return nil, err
	}
	if err := a.copySpec(ctx, runs[0]); err != nil {
		return nil, err
	}
	plain := make([]string, idleContainers)
	containers, tasks := make([]containerd.Container, idleContainers), make([]containerd.Task, idleContainers)
	for i := range idleContainers {
		plain[i] = fmt.Sprintf("idle-%d", i)
		containers[i], tasks[i], err = a.create(ctx, plain[i], cio.NullIO, a.sameSpec(attachments{}), oci.WithProcessArgs(idleCommand...))
		if err != nil {
			return nil, err
		}
		if err := tasks[i].Start(ctx); err != nil {
			return nil, err
		}
	}
	if err := h.leaveAlone(ctx, containersSettle); err != nil {
		return nil, err
	}
	ours, err := containerMemory(runs)
	base, err2 := containerMemory(plain)
	if err := errors.Join(err, err2); err != nil {
		return nil, err
	}
	for i := range idleContainers {
		if err := a.remove(ctx, containers[i], tasks[i]); err != nil {
			return nil, err
		}
		if _, err := h.client.DeleteInstance(ctx, fmt.Sprintf("idle-%d", i)); err != nil {
			return nil, err
		}
		if err := h.runIsOver(ctx, runs[i]); err != nil {
			return nil, err
		}
	}
	return []result{newResult("Memory overhead per idle container", ours, "MiB").beside(base).atMost(4)}, nil
}

// startIdle starts idle instances and returns their runs.
func (h *host) startIdle(ctx context.Context) (runs []string, err error) {
	_, err = h.client.PutTemplate(ctx, model.Template{
		Name: "idle", Spec: model.Spec{Image: imageName, Command: idleCommand, StopGrace: new(int64(5))}, Kind: model.KindInteractive,
	})
	if err != nil {
		return nil, err
	}
	if err := h.allowRuns(ctx, idleContainers); err != nil {
		return nil, err
	}
	runs = make([]string, idleContainers)
	var all errgroup.Group
	for i := range runs {
		all.Go(func() error {
			request, none, cpu, memory := newInstance(fmt.Sprintf("idle-%d", i), true), 0, int64(50), int64(64)
			request.Template.Name = "idle"
			request.Resources.GPUCount, request.Resources.CPUMilli, request.Resources.MemoryMiB = &none, &cpu, &memory
			inst, err := h.client.Instances.Create(ctx, request)
			if err != nil {
				return err
			}
			runs[i] = inst.Run
			_, err = h.client.Wait(ctx, inst.ID, "running", 4*waitTimeout, nil)
			return err
		})
	}
	return runs, all.Wait()
}

// containerMemory returns the average memory in MiB of the processes that belong to a container: the shim
// and all processes below the shim.
func containerMemory(ids []string) (float64, error) {
	children, shims, err := readProcessTree(ids)
	if err != nil {
		return 0, err
	}
	if len(shims) != len(ids) {
		return 0, fmt.Errorf("%d containers have %d shims", len(ids), len(shims))
	}
	sum := 0.0
	for len(shims) > 0 {
		pid := shims[0]
		mib, err := memory(pid)
		if err != nil {
			return 0, err
		}
		sum += mib
		shims = append(shims[1:], children[pid]...)
	}
	return sum / float64(len(ids)), nil
}

// readProcessTree returns all processes of the host by their parent, and the shims of the containers.
func readProcessTree(containers []string) (children map[int][]int, shims []int, err error) {
	dirs, err := filepath.Glob("/proc/[0-9]*")
	if err != nil {
		return nil, nil, err
	}
	children = map[int][]int{}
	for _, dir := range dirs {
		stat, err := os.ReadFile(filepath.Join(dir, "stat"))
		command, err2 := os.ReadFile(filepath.Join(dir, "cmdline"))
		if err := errors.Join(err, err2); errors.Is(err, fs.ErrNotExist) {
			continue // the process has ended
		} else if err != nil {
			return nil, nil, err
		}
		var pid, parent int
		if _, err := fmt.Sscan(filepath.Base(dir), &pid); err != nil {
			return nil, nil, err
		}
		after := string(stat[strings.LastIndexByte(string(stat), ')')+1:])
		if _, err := fmt.Sscan(strings.Fields(after)[1], &parent); err != nil {
			return nil, nil, err
		}
		children[parent] = append(children[parent], pid)
		args := strings.Split(string(command), "\x00")
		id := slices.Index(args, "-id")
		if strings.HasSuffix(args[0], "containerd-shim-runc-v2") && id > 0 && slices.Contains(containers, args[id+1]) {
			shims = append(shims, pid)
		}
	}
	return children, shims, nil
}
