package containerd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	tasks "github.com/containerd/containerd/api/services/tasks/v1"
	"github.com/containerd/containerd/api/types"
	"github.com/containerd/containerd/api/types/runc/options"
	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/typeurl/v2"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/runtime/containerd/connection"
	"berth/runtime/containerd/imagestore"
	"berth/runtime/inodes"
)

// containerd splits a container into three objects, which Create makes in this order: a record with the labels and the
// OCI spec, a snapshot with the root filesystem, and a task, which is the container's process. Each task is supervised
// by a shim, a separate process that calls runc.

const (
	runcRuntime = "io.containerd.runc.v2"

	// taskTimeout limits creating a task, and cleanupTimeout limits the rollback after a failed Create. Both operations
	// ignore cancellation of the caller's context, because their outcome must be known.
	taskTimeout    = time.Minute
	cleanupTimeout = 30 * time.Second

	// shimCleanupTimeout is how long containerd may need to clean up after a dead shim.
	shimCleanupTimeout = 10 * time.Second
	// deleteRetryInterval is the delay between attempts to delete an exited process from containerd.
	deleteRetryInterval = 20 * time.Millisecond
)

// creation holds the state that the steps of Create share.
type creation struct {
	spec    runtime.Spec
	image   images.Image
	details *imageDetails
	ids     idMapping // zero if the container has no user namespace
	record  containers.Container
	layers  []mount.Mount // the mounts of the container's snapshot
	// view is true if the root filesystem is read-only and shows only the changes that earlier containers left on the
	// disk, without the image underneath. See chooseView.
	view bool
	// cudaMajor is the result of imageCUDAMajor.
	cudaMajor int

	hostFiles *hostFiles
	// cacheProblem explains why the cache couldn't be mounted. It's empty if there was no problem.
	cacheProblem string
}

// Create implements runtime.Runtime. It creates the container record first. The record reserves the ID, protects the
// snapshot from containerd's garbage collector, and lets List and Delete find whatever a crash leaves behind. That's
// why Create doesn't need a containerd lease.
func (r *Runtime) Create(ctx context.Context, spec runtime.Spec) (runtime.Created, error) {
	if err := validateSpec(spec); err != nil {
		return runtime.Created{}, err
	}
	if _, err := r.Info(ctx); err != nil {
		return runtime.Created{}, err
	}

	// A container with a disk can see the files that were set aside from its earlier root filesystems.
	previous := filepath.Join(spec.Disk, runtime.DiskPrevious)
	if spec.Disk != "" {
		spec.Mounts = append(slices.Clone(spec.Mounts), runtime.Mount{Source: previous, Target: runtime.PreviousPath})
	}

	c := &creation{spec: spec, hostFiles: r.newHostFiles(spec.ID)}
	if err := r.createRecord(ctx, c); err != nil {
		return runtime.Created{}, err
	}

	pid, err := r.createTaskWithReserve(ctx, c)
	if err != nil {
		cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		cleanupErr := r.removeContainer(cleanup, c.record)
		return runtime.Created{}, errors.Join(r.client.WrapError(err, "create container %s", spec.ID), cleanupErr)
	}

	if err := r.cgroups.LimitAllProcesses(r.cfg.CgroupParent, "/proc/sys"); err != nil {
		r.cfg.Log.Warn("failed to set overall PID limit; containers can exhaust this node's PIDs", "error", err)
	}

	return runtime.Created{
		CgroupPath:       r.recordedCgroupPath(c.record),
		Pid:              int(pid),
		StopSignal:       recordedStopSignal(c.record),
		Dir:              recordedDir(c.record),
		HasPreviousFiles: spec.Disk != "" && hasEntries(previous),
		CacheProblem:     c.cacheProblem,
	}, nil
}

// createRecord finds the image, reserves host IDs for the container's user namespace, and creates the container's
// record. Once the record exists, RemoveImage refuses to remove the image.
func (r *Runtime) createRecord(ctx context.Context, c *creation) (err error) {
	releaseImages := r.KeepImages()
	defer releaseImages()

	c.image, c.details, err = r.findImage(ctx, c.spec.Image, c.spec.Digest)
	if err != nil {
		return err
	}
	c.chooseView()

	c.cudaMajor, err = r.imageCUDAMajor(ctx, c)
	if err != nil {
		return r.client.WrapError(err, "read image %s", c.spec.Image)
	}

	hasNewIDs := false
	if r.ids != nil { // containers get user namespaces
		c.ids, hasNewIDs, err = r.ids.reserve(ctx, c.spec.ID, r.client.ContainerService().List)
		if err != nil {
			return r.client.WrapError(err, "create container %s", c.spec.ID)
		}
	}

	if err := r.storeRecord(ctx, c); err != nil {
		// IDs that were already reserved belong to an existing container with the same ID, so keep those.
		if hasNewIDs {
			r.ids.release(c.spec.ID)
		}
		return r.client.WrapError(err, "create container %s", c.spec.ID)
	}
	return nil
}

// storeRecord builds a container's OCI spec and record, and stores the record in containerd.
func (r *Runtime) storeRecord(ctx context.Context, c *creation) error {
	oci, err := r.ociSpec(ctx, c)
	if err != nil {
		return err
	}

	encoded, err := typeurl.MarshalAny(oci)
	if err != nil {
		return fmt.Errorf("encode container spec: %w", err)
	}

	c.record = containers.Container{
		ID:          c.spec.ID,
		Labels:      c.labels(),
		Image:       c.spec.Image,
		Runtime:     containers.RuntimeInfo{Name: runcRuntime},
		Spec:        encoded,
		Snapshotter: imagestore.Snapshotter,
		SnapshotKey: c.spec.ID,
	}
	_, err = r.client.ContainerService().Create(ctx, c.record)
	return err
}

// labels returns the labels for the container's record: the caller's, plus those of internalLabels that apply.
func (c *creation) labels() map[string]string {
	labels := map[string]string{}
	maps.Copy(labels, c.spec.Labels)
	labels[imagestore.DigestLabel] = c.image.Target.Digest.String()

	if c.ids.isUsed() {
		labels[idLabel] = strconv.FormatInt(c.ids.first, 10)
	}
	if c.spec.Disk != "" {
		labels[diskLabel] = c.spec.Disk
	}
	if c.spec.Code != "" {
		labels[codeLabel] = c.spec.Code
	}
	if c.spec.Limits.CPUMilli > 0 {
		labels[cpuLabel] = strconv.FormatInt(c.spec.Limits.CPUMilli, 10)
	}
	if c.spec.OwnCores {
		nodes, _ := json.Marshal(c.spec.NUMANodes) // numbers can always be encoded
		labels[coresLabel] = string(nodes)
	}
	if slices.ContainsFunc(c.spec.Mounts, func(m runtime.Mount) bool { return m.Share }) {
		labels[sharesLabel] = "true"
	}
	if len(c.spec.Devices) > 0 {
		labels[cudaLabel] = strconv.Itoa(c.cudaMajor)
	}

	// berth-helper translates SIGTERM to the stop signal, so the label is only needed if PID 1 is another program.
	stopSignal := stopSignalOf(c.spec, c.details.config)
	if stopSignal != unix.SIGTERM && !isHelperPID1(c.spec, c.details.config) {
		labels[stopSignalLabel] = strconv.Itoa(int(stopSignal))
	}
	return labels
}

// createTaskWithReserve calls createTask, and lets it use the inodes that the container's disk keeps for that. A user
// has to be able to read and delete files even after creating too many.
func (r *Runtime) createTaskWithReserve(ctx context.Context, c *creation) (pid uint32, err error) {
	disk := c.spec.Disk
	if disk == "" {
		return r.createTask(ctx, c)
	}

	released := inodes.ForSetup.Release(disk)
	if released || c.spec.Root != runtime.RootInspect {
		defer inodes.ForSetup.Fill(disk)
	}

	pid, err = r.createTask(ctx, c)
	if err != nil && connection.IsDiskFull(err) && pressureOn(disk) != runtime.DiskHasSpace {
		// The error leaves out the cause, whose text would be taken to mean that the host's disk is full.
		r.cfg.Log.Warn("failed to create a container on a full volume", "container", c.spec.ID, "error", err)
		return 0, runtime.ErrVolumeFull
	}
	return pid, err
}

// createTask mounts a container's files and has runc create its process, which then waits for Start. The mounts are
// only needed while runc sets up the container, so createTask removes them before it returns.
func (r *Runtime) createTask(ctx context.Context, c *creation) (pid uint32, err error) {
	output, err := r.logAddress(c.spec)
	if err != nil {
		return 0, err
	}

	files, err := r.rootFS(ctx, c)
	if err != nil {
		return 0, err
	}

	var oci specs.Spec // the spec as runc will read it
	if err := json.Unmarshal(c.record.Spec.GetValue(), &oci); err != nil {
		return 0, fmt.Errorf("read container spec: %w", err)
	}

	root, unmountRoot, err := r.mountRoot(c.spec.ID, files)
	if err != nil {
		return 0, err
	}
	defer unmountRoot()

	// The root filesystem is untrusted, so check it while nothing on it can be executed.
	if err := checkMountPoints(root, &oci); err != nil {
		return 0, err
	}

	missingMountPoints := findMissingMountPoints(root, &oci) // runc will create these
	if err := allowPrograms(root); err != nil {
		return 0, err
	}

	// runc can only mount the file that lists the container's cores if it exists. Start writes the final list.
	if c.spec.OwnCores {
		if err := r.writeCores(c.spec.ID, offeredCores()); err != nil {
			return 0, err
		}
	}

	defer c.hostFiles.unmount()
	if err := c.hostFiles.mount(); err != nil {
		return 0, err
	}

	unmountShares, err := r.mountShares(ctx, c.spec, oci.Process.User, c.ids)
	if err != nil {
		return 0, err
	}
	defer unmountShares()

	unmountData, err := r.mountData(c)
	defer unmountData() // needed even after an error
	if err != nil {
		return 0, err
	}

	unmountCache, err := r.mountCache(ctx, c, root, oci)
	defer unmountCache() // needed even after an error
	if err != nil {
		return 0, err
	}

	response, err := r.requestTask(ctx, c, root, output)
	if err != nil {
		return 0, err
	}

	if !c.view { // a view leaves the disk unchanged
		markMountPoints(c.spec.Disk, missingMountPoints)
	}

	// If ctx was canceled in the meantime, Create must fail and remove the task.
	return response.Pid, ctx.Err()
}

// requestTask asks containerd to create the task. It waits for the response even if ctx is canceled, because the
// outcome must be known.
func (r *Runtime) requestTask(
	ctx context.Context, c *creation, root, output string,
) (*tasks.CreateTaskResponse, error) {
	// The container's root user must own the pipes of exec processes, or those processes couldn't open /dev/stdout.
	owner := uint32(c.ids.first) // #nosec G115 -- a host UID
	shimOptions, err := typeurl.MarshalAnyToProto(&options.Options{IoUid: owner, IoGid: owner})
	if err != nil {
		return nil, err
	}

	if err := r.reloadProfile(); err != nil {
		return nil, err
	}

	bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), taskTimeout)
	defer cancel()

	return r.client.TaskService().Create(bounded, &tasks.CreateTaskRequest{
		ContainerID: c.spec.ID,
		Stdout:      output,
		Stderr:      output,
		Options:     shimOptions,
		Rootfs:      []*types.Mount{{Type: "bind", Source: root, Options: []string{"rbind", "rw"}}},
	})
}

// logAddress returns the binary:// URI that tells the shim to start berth-helper as the container's logger. The shim
// passes query parameters to the logger in random order, so the size limit and the path share one parameter.
func (r *Runtime) logAddress(spec runtime.Spec) (string, error) {
	if spec.LogPath == "" {
		return "", nil
	}
	if err := os.MkdirAll(filepath.Dir(spec.LogPath), 0o750); err != nil {
		return "", fmt.Errorf("create log directory: %w", err)
	}

	maxBytes := cmp.Or(spec.Limits.LogBytes, defaultLogBytes)
	query := url.Values{"log": {strconv.FormatInt(maxBytes, 10) + ":" + spec.LogPath}}
	logger := url.URL{Scheme: "binary", Path: r.cfg.Helper, RawQuery: query.Encode()}
	return logger.String(), nil
}
