package containerd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	tasks "github.com/containerd/containerd/api/services/tasks/v1"
	tasktypes "github.com/containerd/containerd/api/types/task"
	"github.com/containerd/containerd/v2/core/containers"
	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/runtime/containerd/connection"
	"berth/runtime/containerd/imagestore"
)

// Inspect implements runtime.Runtime.
func (r *Runtime) Inspect(ctx context.Context, id string) (runtime.Container, error) {
	record, process, err := r.getContainer(ctx, id)
	if err != nil {
		return runtime.Container{}, r.client.WrapError(err, "container %s", id)
	}
	return r.describeContainer(record, process), nil
}

// getContainer returns containerd's record of a container, and the container's main process. The process is nil if the
// container has no task, containerd's object for a created or running process.
func (r *Runtime) getContainer(ctx context.Context, id string) (containers.Container, *tasktypes.Process, error) {
	record, err := r.client.ContainerService().Get(ctx, id)
	if err != nil {
		return record, nil, err
	}
	response, err := r.client.TaskService().Get(ctx, &tasks.GetRequest{ContainerID: id})
	return record, response.GetProcess(), connection.IgnoreNotFound(err)
}

// List implements runtime.Runtime. It also unmounts the disks of containers that were deleted outside of berthd.
func (r *Runtime) List(ctx context.Context) ([]runtime.Container, error) {
	// Read the disk mounts before the records, or the disk of a container created in between would look unused.
	diskMounts, err := os.ReadDir(r.cfg.disksDir())
	if ignoreNotExist(err) != nil {
		return nil, fmt.Errorf("list container volume mounts: %w", err)
	}

	// List the records before the tasks. The other way around, a container created between the two calls would appear
	// to have lost its task.
	records, err := r.client.ContainerService().List(ctx)
	if err != nil {
		return nil, r.client.WrapError(err, "list containers")
	}
	r.unmapUnusedDisks(diskMounts, records)

	response, err := r.client.TaskService().List(ctx, &tasks.ListTasksRequest{})
	if err != nil {
		return nil, r.client.WrapError(err, "list tasks")
	}

	processes := make(map[string]*tasktypes.Process, len(response.Tasks))
	for _, process := range response.Tasks {
		processes[process.ID] = process
	}

	list := make([]runtime.Container, len(records))
	for i, record := range records {
		list[i] = r.describeContainer(record, processes[record.ID])
	}
	return list, nil
}

// internalLabels are the labels that this package adds to a container. Callers don't see them.
var internalLabels = []string{
	startedLabel, idLabel, stopSignalLabel, diskLabel, codeLabel, cpuLabel, coresLabel, sharesLabel,
	cudaLabel, cacheLabel, imagestore.DigestLabel,
}

// describeContainer combines a container's record with its task's process, which is nil if there is no task. Without a
// task, the cgroup determines the state: a started container that has live processes is still running.
func (r *Runtime) describeContainer(record containers.Container, process *tasktypes.Process) runtime.Container {
	path := r.recordedCgroupPath(record)
	startedAt, _ := time.Parse(time.RFC3339Nano, record.Labels[startedLabel]) // zero if it hasn't started
	c := runtime.Container{
		ID:         record.ID,
		Image:      record.Image,
		Labels:     map[string]string{},
		CgroupPath: path,
		CreatedAt:  record.CreatedAt,
		StartedAt:  startedAt,
		StopSignal: recordedStopSignal(record),
		Dir:        recordedDir(record),
	}

	for key, value := range record.Labels {
		if !slices.Contains(internalLabels, key) {
			c.Labels[key] = value
		}
	}

	switch process.GetStatus() {
	case tasktypes.Status_CREATED:
		c.State = runtime.StateCreated
		c.Pid = int(process.Pid)

		// If containerd was killed during the start, the status can be stale even though the command is running.
		if hasExecuted(process.Pid) {
			c.State = runtime.StateRunning
		}
	case tasktypes.Status_RUNNING, tasktypes.Status_PAUSED, tasktypes.Status_PAUSING:
		c.State = runtime.StateRunning
		c.Pid = int(process.Pid)
	case tasktypes.Status_STOPPED:
		c.State = runtime.StateExited
		c.Exit = r.describeExit(record.ID, path, process.ExitStatus, process.ExitedAt.AsTime())
	default: // no task, or an unknown status
		_, started := record.Labels[startedLabel]
		switch {
		case started && len(r.cgroups.Processes(path)) > 0:
			c.State = runtime.StateRunning
		case started:
			c.State = runtime.StateExited
		default:
			c.State = runtime.StateCreated
		}
	}
	return c
}

// hasExecuted reports whether a process has called exec since it was forked. A created container's process doesn't call
// exec until the container is started.
func hasExecuted(pid uint32) bool {
	const (
		flagsIndex        = 6    // the ninth field of /proc/PID/stat, counting from the third
		forkedWithoutExec = 0x40 // PF_FORKNOEXEC
	)

	// The second field is the command name in parentheses. It can contain spaces, so start after it.
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	nameEnd := bytes.LastIndexByte(stat, ')')
	fields := bytes.Fields(stat[nameEnd+1:])
	if len(fields) <= flagsIndex {
		return false // the process is gone, and containerd will soon report the exit
	}

	flags, err := strconv.ParseUint(string(fields[flagsIndex]), 10, 64)
	return err == nil && flags&forkedWithoutExec == 0
}

// recordedStopSignal returns the signal in the container's stopSignalLabel, or SIGTERM if it has none.
func recordedStopSignal(record containers.Container) int {
	stop, _ := strconv.Atoi(record.Labels[stopSignalLabel])
	return cmp.Or(stop, int(unix.SIGTERM))
}

// recordedDir returns a container's working directory, or "" if its record has no spec.
func recordedDir(record containers.Container) string {
	var spec struct{ Process struct{ Cwd string } }
	_ = json.Unmarshal(record.Spec.GetValue(), &spec) // leaves Cwd empty
	return spec.Process.Cwd
}
