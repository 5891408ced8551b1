package containerd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	tasks "github.com/containerd/containerd/api/services/tasks/v1"
	tasktypes "github.com/containerd/containerd/api/types/task"
	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/containerd/v2/core/sandbox"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/runtime/containerd/connection"
)

// startedLabel is the container label with the start time of the process. A container can lose its
// task if the process ends while containerd is down, or if the host is switched off. The label
// distinguishes such a container from a container that was never started.
const startedLabel = "berth.dev/started"

// Start implements runtime.Runtime.
func (r *Runtime) Start(ctx context.Context, id string) (runtime.Process, error) {
	record, err := r.client.ContainerService().Get(ctx, id)
	if err == nil {
		err = r.limitCPU(record)
	}
	if err == nil {
		err = r.filterSockets(record)
	}
	if err != nil {
		return runtime.Process{}, r.client.WrapError(err, "start container %s", id)
	}
	response, err := r.client.TaskService().Start(ctx, &tasks.StartRequest{ContainerID: id})
	if err != nil {
		return runtime.Process{}, r.client.WrapError(err, "start container %s", id)
	}
	process := runtime.Process{Pid: int(response.Pid), StartedAt: time.Now().UTC()}
	if err := r.recordStart(ctx, id, process.StartedAt); err != nil {
		r.cfg.Log.Warn("the start of a container wasn't recorded; after a crash its exit code may be unknown", "container", id, "error", err)
	}
	return process, nil
}

// recordStart stores startedLabel, and a sandbox record with the id of the container. When containerd starts, it
// deletes the tasks that ended while containerd was down, with their exit codes. containerd keeps only the tasks of
// sandboxes, so the sandbox record preserves the exit code.
func (r *Runtime) recordStart(ctx context.Context, id string, at time.Time) error {
	var group errgroup.Group
	group.Go(func() error {
		_, err := r.client.SandboxStore().Create(ctx, sandbox.Sandbox{ID: id, Runtime: sandbox.RuntimeOpts{Name: runcRuntime}})
		return err
	})
	marked := containers.Container{ID: id, Labels: map[string]string{startedLabel: at.Format(time.RFC3339Nano)}}
	_, err := r.client.ContainerService().Update(ctx, marked, "labels."+startedLabel)
	return errors.Join(err, group.Wait())
}

// Signal implements runtime.Runtime.
func (r *Runtime) Signal(ctx context.Context, id string, signal int) error {
	_, err := r.client.TaskService().Kill(ctx, &tasks.KillRequest{ContainerID: id, Signal: uint32(signal)})
	if connection.IsNotFound(err) { // no container, no task, or an ended process
		if _, err = r.client.ContainerService().Get(ctx, id); err == nil {
			err = runtime.ErrNotRunning
		}
	}
	return r.client.WrapError(err, "signal container %s", id)
}

// Kill implements runtime.Runtime. Kill doesn't need containerd if this Runtime has created or seen
// the container.
func (r *Runtime) Kill(ctx context.Context, id string) error {
	path, err := r.findCgroupPath(ctx, id)
	if err != nil {
		return fmt.Errorf("kill container %s: %w", id, err)
	}
	return r.cgroups.Kill(ctx, path)
}

// Wait implements runtime.Runtime. The error is runtime.ErrUnavailable if containerd ends during
// the call. The container may continue.
func (r *Runtime) Wait(ctx context.Context, id string) (runtime.Exit, error) {
	response, err := r.client.TaskService().Wait(ctx, &tasks.WaitRequest{ContainerID: id})
	if err == nil {
		path, _ := r.findCgroupPath(ctx, id)
		return r.describeExit(id, path, response.ExitStatus, response.ExitedAt.AsTime()), nil
	}
	if connection.IsUnavailable(err) || ctx.Err() != nil {
		return runtime.Exit{}, r.client.WrapError(err, "wait for container %s", id)
	}
	// containerd has no task, or the shim that knew the exit code is dead.
	c, inspectErr := r.Inspect(ctx, id)
	if inspectErr != nil {
		return runtime.Exit{}, inspectErr
	}
	if c.State == runtime.StateRunning {
		return runtime.Exit{}, r.client.WrapError(err, "wait for container %s", id)
	}
	return c.Exit, nil
}

// describeExit combines an exit code with the state of the container's disk and the counters of its cgroup. An empty
// path means that the cgroup is unknown.
func (r *Runtime) describeExit(id, path string, code uint32, at time.Time) runtime.Exit {
	exit := runtime.Exit{Known: true, Code: int(code), At: at, Disk: r.diskShortage(id)}
	if path != "" {
		exit.OOM, exit.PidsExceeded = r.cgroups.OOMKills(path) > 0, r.cgroups.RefusedProcesses(path) > 0
	}
	return exit
}

// Delete implements runtime.Runtime.
func (r *Runtime) Delete(ctx context.Context, id string) error {
	record, process, err := r.getContainer(ctx, id)
	if err != nil {
		return r.client.WrapError(connection.IgnoreNotFound(err), "delete container %s", id)
	}
	// containerd may not have noticed yet that the last process is dead.
	c := r.describeContainer(record, process)
	if c.State == runtime.StateRunning && len(r.cgroups.Processes(c.CgroupPath)) > 0 {
		return fmt.Errorf("delete container %s: it runs; stop it first: %w", id, runtime.ErrInUse)
	}
	return r.removeContainer(ctx, record)
}

// Inspect implements runtime.Runtime.
func (r *Runtime) Inspect(ctx context.Context, id string) (runtime.Container, error) {
	record, process, err := r.getContainer(ctx, id)
	if err != nil {
		return runtime.Container{}, r.client.WrapError(err, "container %s", id)
	}
	return r.describeContainer(record, process), nil
}

// getContainer returns the record of a container and the process of its task. The process is nil if there is no task.
func (r *Runtime) getContainer(ctx context.Context, id string) (containers.Container, *tasktypes.Process, error) {
	record, err := r.client.ContainerService().Get(ctx, id)
	if err != nil {
		return record, nil, err
	}
	response, err := r.client.TaskService().Get(ctx, &tasks.GetRequest{ContainerID: id})
	return record, response.GetProcess(), connection.IgnoreNotFound(err)
}

// List implements runtime.Runtime.
func (r *Runtime) List(ctx context.Context) ([]runtime.Container, error) {
	mapped, err := os.ReadDir(r.cfg.disksDir())
	if ignoreNotExist(err) != nil {
		return nil, fmt.Errorf("list the mounted disks of containers: %w", err)
	}
	// The tasks are listed after the records. In the opposite order, a container that is created
	// between the two calls would look like a container whose task is gone.
	records, err := r.client.ContainerService().List(ctx)
	if err != nil {
		return nil, r.client.WrapError(err, "list containers")
	}
	r.unmapUnused(mapped, records)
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

// describeContainer combines the record of a container with the process of its task; process is nil
// if there is no task. Without a task, the cgroup decides: a started container with live processes
// is still running.
func (r *Runtime) describeContainer(record containers.Container, process *tasktypes.Process) runtime.Container {
	path := r.recordedCgroupPath(record)
	c := runtime.Container{
		ID:         record.ID,
		Image:      record.Image,
		Labels:     map[string]string{},
		CgroupPath: path,
		CreatedAt:  record.CreatedAt,
		StartedAt:  parseStartTime(record.Labels[startedLabel]),
		StopSignal: recordedStopSignal(record),
	}
	for key, value := range record.Labels {
		if !slices.Contains([]string{startedLabel, idLabel, stopSignalLabel, diskLabel, cpuLabel, coresLabel, sharesLabel}, key) {
			c.Labels[key] = value
		}
	}
	switch process.GetStatus() {
	case tasktypes.Status_CREATED:
		c.State, c.Pid = runtime.StateCreated, int(process.Pid)
	case tasktypes.Status_RUNNING, tasktypes.Status_PAUSED, tasktypes.Status_PAUSING:
		c.State, c.Pid = runtime.StateRunning, int(process.Pid)
	case tasktypes.Status_STOPPED:
		c.State = runtime.StateExited
		c.Exit = r.describeExit(record.ID, path, process.ExitStatus, process.ExitedAt.AsTime())
	default:
		switch _, started := record.Labels[startedLabel]; {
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

// recordedStopSignal returns the signal of stopSignalLabel, or SIGTERM.
func recordedStopSignal(record containers.Container) int {
	stop, _ := strconv.Atoi(record.Labels[stopSignalLabel])
	return cmp.Or(stop, int(unix.SIGTERM))
}

// parseStartTime returns the time of a startedLabel, or the zero time if the label is missing.
// Earlier versions of berth stored only whole seconds; then the result is the end of that second.
func parseStartTime(label string) time.Time {
	at, err := time.Parse(time.RFC3339Nano, label)
	switch {
	case err != nil:
		return time.Time{}
	case at.Nanosecond() == 0:
		return at.Add(time.Second)
	}
	return at
}
