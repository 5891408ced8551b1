package containerd

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	tasks "github.com/containerd/containerd/api/services/tasks/v1"
	"github.com/google/uuid"
	"golang.org/x/sys/unix"

	"berth/internal/retry"
	"berth/runtime/containerd/connection"
)

// execDir is the directory that holds the pipes of an exec, an additional process in a running container. It exists for
// as long as containerd knows about the process, and is named after the container and exec IDs.
//
// The berthd that serves the process holds a lock on the directory, which the kernel releases if that berthd dies. An
// unlocked directory therefore marks an "abandoned" exec, which the next berthd kills when it starts.
type execDir struct {
	path            string
	container, exec string
	lock            *os.File
}

// makeExecDir creates and locks a new directory in parent. It locks parent in the meantime, or lockAbandonedExecs could
// find the new directory still unlocked and mistake it for an abandoned one.
func makeExecDir(parent, container string) (*execDir, error) {
	parentLock, err := lockDir(parent, 0)
	if err != nil {
		return nil, err
	}
	defer parentLock.Close()

	d := &execDir{container: container, exec: uuid.NewString()}
	d.path = filepath.Join(parent, container+"-"+d.exec)
	if err := os.Mkdir(d.path, 0o700); err != nil {
		return nil, err
	}

	d.lock, err = lockDir(d.path, unix.LOCK_NB)
	if err != nil {
		return nil, errors.Join(err, os.Remove(d.path))
	}
	return d, nil
}

// lockDir locks a directory until the returned file is closed. If flags includes unix.LOCK_NB and the directory is
// already locked, it returns unix.EWOULDBLOCK instead of waiting.
func lockDir(path string, flags int) (*os.File, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(file.Fd()), unix.LOCK_EX|flags); err != nil {
		file.Close()
		return nil, &os.PathError{Op: "lock", Path: path, Err: err}
	}
	return file, nil
}

// unlock releases the lock but keeps the directory, so that berthd cleans it up the next time it starts.
func (d *execDir) unlock() { d.lock.Close() }

func (d *execDir) remove() error {
	defer d.lock.Close()
	return os.RemoveAll(d.path)
}

// lockAbandonedExecs locks and returns the directories in parent that no berthd has locked. It creates parent if
// necessary.
func lockAbandonedExecs(parent string) ([]*execDir, error) {
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return nil, err
	}

	parentLock, err := lockDir(parent, 0)
	if err != nil {
		return nil, err
	}
	defer parentLock.Close()

	entries, err := os.ReadDir(parent)
	if err != nil {
		return nil, err
	}

	var abandoned []*execDir
	for _, entry := range entries {
		d, ok := parseExecDir(parent, entry.Name())
		if !ok {
			continue
		}

		d.lock, err = lockDir(d.path, unix.LOCK_NB)
		if errors.Is(err, unix.EWOULDBLOCK) || errors.Is(err, os.ErrNotExist) {
			continue // it's in use, or was just removed
		}
		if err != nil {
			return nil, err
		}
		abandoned = append(abandoned, d)
	}
	return abandoned, nil
}

// parseExecDir parses a name of the form CONTAINER-UUID.
func parseExecDir(parent, name string) (d *execDir, ok bool) {
	separator := len(name) - len(uuid.Nil.String()) - 1
	if separator < 1 || name[separator] != '-' {
		return nil, false
	}

	container := name[:separator]
	exec := name[separator+1:]
	if !validID.MatchString(container) || uuid.Validate(exec) != nil {
		return nil, false
	}
	return &execDir{path: filepath.Join(parent, name), container: container, exec: exec}, true
}

// killAbandonedExecs terminates the exec processes that a dead berthd left behind, because nothing is reading their
// output anymore. It retries until ctx is done.
func (r *Runtime) killAbandonedExecs(ctx context.Context, abandoned []*execDir) {
	for _, d := range abandoned {
		for failures := 1; ; failures++ {
			err := r.killAbandonedExec(ctx, d)
			if err == nil {
				err = d.remove()
			}
			if err == nil {
				break
			}

			retry.Warn(r.cfg.Log, "failed to kill orphaned exec process; will retry", err, "container", d.container)
			if !retry.Sleep(ctx, retry.Backoff(failures), nil) {
				d.unlock()
				break
			}
		}
	}
}

// killAbandonedExec makes one attempt to kill an abandoned process and delete it from containerd.
func (r *Runtime) killAbandonedExec(ctx context.Context, d *execDir) error {
	path, err := r.findCgroupPath(ctx, d.container)
	if err != nil {
		return err
	}

	response, err := r.client.TaskService().Get(ctx, &tasks.GetRequest{ContainerID: d.container, ExecID: d.exec})
	if err != nil {
		return r.client.WrapError(connection.IgnoreNotFound(err), "exec in container %s", d.container)
	}

	// Drain the output, because a full pipe would block the shim, the containerd process that writes to it.
	for _, name := range []string{stdoutName, stderrName} {
		if output, err := os.OpenFile(filepath.Join(d.path, name), os.O_RDONLY|unix.O_NONBLOCK, 0); err == nil {
			defer output.Close()
			go discard(output)
		}
	}

	e := &execution{r: r, dir: d, cgroup: path, pid: int(response.GetProcess().GetPid())}
	e.kill(ctx)
	return e.deleteProcess(ctx)
}
