package live

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"berth/internal/chunks"
	"berth/test/support/need"
)

// rig has a mounted disk, and the image of a receiver.
type rig struct {
	*testing.T
	copier  *Copier
	disk    Disk
	freezer sync.RWMutex // writers hold it for reading during each system call
	log     bytes.Buffer

	onSend   io.Writer // gets a copy of what send sends
	backup   *os.File
	received chunks.List
}

func newRig(t *testing.T, size string, loopFlags ...string) *rig {
	need.Root(t)
	need.Programs(t, "mkfs.ext4", "e2fsck", "debugfs", "losetup")
	dir, r := t.TempDir(), &rig{T: t, onSend: io.Discard}
	r.copier = New(slog.New(slog.NewTextHandler(io.MultiWriter(&r.log, t.Output()), nil)))
	r.disk = Disk{ID: "disk", Image: dir + "/image", Mount: t.TempDir(), Reserve: func() error { return nil }}
	r.setSpare(1 << 20)
	r.beforePause(func() {})
	r.run("mkfs.ext4", "-q", "-b", "4096", "-E", "discard,lazy_itable_init=1,lazy_journal_init=1", r.disk.Image, size)
	r.mount(loopFlags...)
	t.Cleanup(func() {
		r.copier.Forget(r.disk.ID)
		unix.Unmount(r.disk.Mount, unix.MNT_DETACH)
		r.backup.Close()
	})
	var err error
	r.backup, err = os.Create(dir + "/backup")
	r.want(err, nil)
	return r
}

func (r *rig) mount(loopFlags ...string) {
	device := strings.TrimSpace(r.run("losetup", append(loopFlags, "--find", "--show", r.disk.Image)...))
	defer r.run("losetup", "--detach", device) // takes effect at the unmount
	r.want(unix.Mount(device, r.disk.Mount, "ext4", 0, ""), nil)
}

// setSpare sets the spare space that the disk has while nothing is staged.
func (r *rig) setSpare(mib int64) {
	r.disk.SpareMiB = func() int64 { return mib - r.copier.StagedMiB() }
}

func (r *rig) beforePause(f func()) {
	r.disk.Pause = func(context.Context) (func(), error) {
		f()
		r.freezer.Lock()
		return r.freezer.Unlock, nil
	}
}

func (r *rig) want(got, want error) {
	r.Helper()
	if !errors.Is(got, want) {
		r.Fatalf("got the error %v, want %v", got, want)
	}
}

func (r *rig) run(program string, args ...string) string {
	r.Helper()
	out, err := exec.Command(program, args...).Output()
	if err != nil {
		r.Fatalf("%s %q: %v\n%s", program, args, err, out)
	}
	return string(out)
}

func (r *rig) path(name string) string { return filepath.Join(r.disk.Mount, name) }

func (r *rig) write(name, content string) {
	if err := os.WriteFile(r.path(name), []byte(content), 0o600); err != nil {
		r.Error(err)
	}
}

func (r *rig) sendTo(to io.Writer) error {
	var base chunks.List
	for index, sum := range r.received.All() {
		base.Set(index, sum)
	}
	return r.copier.Send(r.Context(), r.disk, &base, to)
}

// send updates the backup.
func (r *rig) send() error {
	from, to := io.Pipe()
	go func() { to.CloseWithError(r.sendTo(io.MultiWriter(to, r.onSend))) }()
	defer io.Copy(io.Discard, from)
	stream, err := chunks.NewReader(from, &r.received, 1<<30)
	if err != nil {
		return err
	}
	r.want(r.backup.Truncate(stream.Chunks*chunks.Size), nil)
	for buffer := make([]byte, chunks.Size); ; clear(buffer) {
		index, _, err := stream.Next(buffer)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		_, err = r.backup.WriteAt(buffer, index*chunks.Size)
		r.want(err, nil)
	}
}

// restore checks the file system of the backup, and returns the content of a file.
func (r *rig) restore(name string) string {
	r.Helper()
	image := r.backup.Name() + ".restored"
	r.run("cp", r.backup.Name(), image)
	r.run("e2fsck", "-p", "-E", "journal_only", image)
	r.run("e2fsck", "-fn", image)
	return r.run("debugfs", "-R", "cat "+name, image)
}

// wantCopy updates the backup, and checks a file in it.
func (r *rig) wantCopy(name, content string) {
	r.Helper()
	r.want(r.send(), nil)
	if got := r.restore(name); got != content {
		r.Fatalf("%s has %.20q in the backup, want %.20q", name, got, content)
	}
}

// scatter returns a function that writes a text into each of some chunks of the file "scattered", which is cheap.
func (r *rig) scatter(count int64) func(text string) {
	file, err := os.Create(r.path("scattered"))
	r.want(err, nil)
	r.Cleanup(func() { file.Close() })
	r.want(unix.Fallocate(int(file.Fd()), 0, 0, count*chunks.Size), nil)
	return func(text string) {
		for index := range count {
			r.unlessPaused(func() error { _, err := file.WriteAt([]byte(text), index*chunks.Size); return err })
		}
	}
}

func (r *rig) unlessPaused(call func() error) {
	r.freezer.RLock()
	defer r.freezer.RUnlock()
	if err := call(); err != nil {
		r.Error(err)
	}
}

type writerFunc func(data []byte) error

func (f writerFunc) Write(data []byte) (int, error) { return len(data), f(data) }
