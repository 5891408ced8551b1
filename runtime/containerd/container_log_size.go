package containerd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	tasks "github.com/containerd/containerd/api/services/tasks/v1"
)

// Size limits, in bytes, for logs that users' requests can grow.
const (
	maxDaemonLog = 16 << 20 // containerd's log, which also has one rotated file
	maxRuncLog   = 64 << 10 // runc's log for one container, which takes up host memory
)

// rotateLog keeps the log of the containerd that berthd starts in dir below maxDaemonLog. containerd never reopens its
// log, so rotateLog copies and truncates the file instead of renaming it.
func rotateLog(dir string) error {
	path := filepath.Join(dir, logName)
	info, err := os.Stat(path)
	if err != nil || info.Size() < maxDaemonLog {
		return ignoreNotExist(err) // berth-containerd.service logs to the journal and has no such file
	}

	log, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}

	rotated, err := os.OpenFile(path+".1", os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o640)
	if err == nil {
		_, err = io.Copy(rotated, log)
		err = errors.Join(err, rotated.Close())
	}

	// Truncate the log even if the copy failed, since the disk may be full.
	return errors.Join(err, log.Truncate(0), log.Close())
}

func ignoreNotExist(err error) error {
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

// emptyRuncLog truncates a container's runc log if it has grown large. runc logs every failed exec there, including the
// user's command.
func (r *Runtime) emptyRuncLog(ctx context.Context, container string) error {
	response, err := r.client.TaskService().Get(ctx, &tasks.GetRequest{ContainerID: container})
	if err != nil {
		return err
	}

	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", response.GetProcess().GetPid()))
	if err != nil {
		return ignoreNotExist(err)
	}

	// The log is in the working directory of the shim, which is the parent of the container's process.
	_, rest, _ := strings.Cut(string(status), "\nPPid:\t")
	shimPID, _, _ := strings.Cut(rest, "\n")
	log := filepath.Join("/proc", shimPID, "cwd", "log.json")

	info, err := os.Stat(log)
	if err != nil || info.Size() < maxRuncLog {
		return ignoreNotExist(err)
	}
	return os.Truncate(log, 0)
}
