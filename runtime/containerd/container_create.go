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
	"berth/runtime/containerd/imagestore"
)

const (
	runcRuntime = "io.containerd.runc.v2"

	// taskTimeout limits the creation of a task, and cleanupTimeout the removal after a failed
	// Create. Both continue after the end of the caller's context, because their outcome must be
	// known.
	taskTimeout    = time.Minute
	cleanupTimeout = 30 * time.Second

	// shimCleanupTimeout is how long containerd may need to clean up after a dead shim.
	shimCleanupTimeout = 10 * time.Second
	// deleteRetryInterval is the time between two attempts to delete an ended process in containerd.
	deleteRetryInterval = 20 * time.Millisecond
)

// creation has the values that the steps of Create share.
type creation struct {
	spec    runtime.Spec
	image   images.Image
	details *imageDetails
	ids     idMapping // zero: the container has no user namespace
	record  containers.Container
	layers  []mount.Mount // of the container's snapshot
	isView  bool          // see chooseView

	hostFiles    *hostFiles
	cacheProblem string // see mountCache
}

// Create implements runtime.Runtime. The container record is created first: the record reserves the id, protects the
// snapshot from containerd's garbage collector, and makes the leftovers of a crash visible to List and Delete. Therefore
// Create needs no containerd lease.
func (r *Runtime) Create(ctx context.Context, spec runtime.Spec) (runtime.Created, error) {
	if err := validateSpec(spec); err != nil {
		return runtime.Created{}, err
	}
	if _, err := r.Info(ctx); err != nil {
		return runtime.Created{}, err
	}

	previous := filepath.Join(spec.Disk, runtime.DiskPrevious)
	if spec.Disk != "" {
		spec.Mounts = append(slices.Clone(spec.Mounts), runtime.Mount{Source: previous, Target: runtime.PreviousPath})
	}

	c := &creation{spec: spec, hostFiles: r.newHostFiles(spec.ID)}
	if err := r.createRecord(ctx, c); err != nil {
		return runtime.Created{}, err
	}

	pid, err := r.createTask(ctx, c)
	if err != nil {
		cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		return runtime.Created{}, errors.Join(r.client.WrapError(err, "create container %s", spec.ID), r.removeContainer(cleanup, c.record))
	}

	if err := r.cgroups.LimitAllProcesses(r.cfg.CgroupParent, "/proc/sys"); err != nil {
		r.cfg.Log.Warn("failed to set overall PID limit; containers can exhaust this node's PIDs", "error", err)
	}

	return runtime.Created{
		CgroupPath:       r.recordedCgroupPath(c.record),
		Pid:              int(pid),
		StopSignal:       recordedStopSignal(c.record),
		HasPreviousFiles: spec.Disk != "" && len(firstNames(previous, 1)) > 0,
		CacheProblem:     c.cacheProblem,
	}, nil
}

// createRecord finds the image, reserves host user ids for the container's user namespace, and creates the container's
// record. From then on, RemoveImage refuses to remove the image.
func (r *Runtime) createRecord(ctx context.Context, c *creation) (err error) {
	defer r.KeepImages()()
	if c.image, c.details, err = r.findImage(ctx, c.spec.Image, c.spec.Digest); err != nil {
		return err
	}

	c.chooseView()
	hasNewIDs := false
	if r.ids != nil {
		c.ids, hasNewIDs, err = r.ids.reserve(ctx, c.spec.ID, r.client.ContainerService().List)
	}
	if err == nil {
		err = r.storeRecord(ctx, c)
	}
	if err != nil && hasNewIDs {
		r.ids.release(c.spec.ID)
	}
	return r.client.WrapError(err, "create container %s", c.spec.ID)
}

// storeRecord makes the OCI spec and the record of a container, and stores the record in containerd.
func (r *Runtime) storeRecord(ctx context.Context, c *creation) error {
	oci, err := r.ociSpec(ctx, c)
	if err != nil {
		return err
	}

	encoded, err := typeurl.MarshalAny(oci)
	if err != nil {
		return fmt.Errorf("encode container spec: %w", err)
	}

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
	if stop := stopSignalOf(c.spec, c.details.config); stop != unix.SIGTERM && !isHelperPID1(c.spec, c.details.config) {
		labels[stopSignalLabel] = strconv.Itoa(int(stop))
	}

	c.record = containers.Container{
		ID:          c.spec.ID,
		Labels:      labels,
		Image:       c.spec.Image,
		Runtime:     containers.RuntimeInfo{Name: runcRuntime},
		Spec:        encoded,
		Snapshotter: imagestore.Snapshotter,
		SnapshotKey: c.spec.ID,
	}

	_, err = r.client.ContainerService().Create(ctx, c.record)
	return err
}

// createTask mounts the files of a container and lets runc create the process, which waits for Start.
func (r *Runtime) createTask(ctx context.Context, c *creation) (pid uint32, err error) {
	output, err := r.logAddress(c.spec)
	if err != nil {
		return 0, err
	}

	files, err := r.rootFS(ctx, c)
	if err != nil {
		return 0, err
	}

	var oci specs.Spec // as runc will read it
	if err := json.Unmarshal(c.record.Spec.GetValue(), &oci); err != nil {
		return 0, fmt.Errorf("read container spec: %w", err)
	}

	root, unmountRoot, err := r.mountRoot(c.spec.ID, files)
	if err != nil {
		return 0, err
	}
	defer unmountRoot()

	if err := checkMountPoints(root, &oci); err != nil {
		return 0, err
	}

	missing := findMissingMountPoints(root, &oci)
	if err := allowPrograms(root); err != nil {
		return 0, err
	}

	if c.spec.OwnCores { // runc needs the file; Start writes the chosen cores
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
	defer unmountData()

	if err != nil {
		return 0, err
	}

	unmountCache, err := r.mountCache(ctx, c, root, oci)
	defer unmountCache()

	if err != nil {
		return 0, err
	}

	response, err := r.requestTask(ctx, c, root, output)
	if err != nil {
		return 0, err
	}

	if !c.isView {
		markMountPoints(c.spec.Disk, missing)
	}

	// If ctx has ended meanwhile, Create must fail and remove the task.
	return response.Pid, ctx.Err()
}

// requestTask waits for containerd's answer even if ctx ends; see taskTimeout.
func (r *Runtime) requestTask(ctx context.Context, c *creation, root, output string) (*tasks.CreateTaskResponse, error) {
	// Container root owns the pipes of exec processes, or they couldn't open /dev/stdout.
	owner := uint32(c.ids.first) // #nosec G115 -- a host UID
	shimOptions, err := typeurl.MarshalAnyToProto(&options.Options{IoUid: owner, IoGid: owner})
	if err != nil {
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

// logAddress returns the binary:// URI with which the shim starts berth-helper as the container's logger. The shim
// passes query parameters to the logger in random order; therefore one parameter has both the size limit and the path.
func (r *Runtime) logAddress(spec runtime.Spec) (string, error) {
	if spec.LogPath == "" {
		return "", nil
	}
	if err := os.MkdirAll(filepath.Dir(spec.LogPath), 0o750); err != nil {
		return "", fmt.Errorf("create log directory: %w", err)
	}
	target := strconv.FormatInt(cmp.Or(spec.Limits.LogBytes, defaultLogBytes), 10) + ":" + spec.LogPath
	logger := url.URL{Scheme: "binary", Path: r.cfg.Helper, RawQuery: url.Values{"log": {target}}.Encode()}
	return logger.String(), nil
}
