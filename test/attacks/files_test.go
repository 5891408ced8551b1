package attacks

import (
	"archive/tar"
	"bytes"
	"context"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"berth/api/client"
	"berth/model"
	"berth/model/process"
	"berth/test/support/daemon"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

// TestFiles attacks the host with the files of images and volumes, and with commands in a container.
func TestFiles(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := daemon.New(t)
	// A recursion in a deep directory tree fails with so few open files.
	d.Wrap = func(cmd *exec.Cmd) {
		cmd.Args = append([]string{"prlimit", "--nofile=1024:1024", cmd.Path}, cmd.Args[1:]...)
		cmd.Path, cmd.Err = exec.LookPath("prlimit")
	}
	if err := os.MkdirAll(d.Data(), 0o711); err != nil {
		t.Fatal(err)
	}
	d.Up()
	d.Prepare()
	for name, attack := range map[string]func(*testing.T, *daemon.Daemon){
		"links as mount points": attackMountPoints,
		"users of an image":     attackUserFiles,
		"deep directories":      attackDeepDirectories,
		"commands":              attackWithCommands,
		"users of the node":     attackFromHost,
	} {
		t.Run(name, func(t *testing.T) {
			here := *d
			here.T = t
			attack(t, &here)
		})
	}
}

func importImage(d *daemon.Daemon, options ociarchive.Options) {
	d.T.Helper()
	var archive bytes.Buffer
	if err := ociarchive.Write(&archive, options); err != nil {
		d.T.Fatal(err)
	}
	if _, err := d.Client.ImportImage(d.T.Context(), &archive, client.ImportOptions{}, nil); err != nil {
		d.T.Fatal(err)
	}
}

// attackMountPoints lets the data directory end in the files of the kernel: by a link in an image, and
// by a link that an earlier instance has left on the volume.
func attackMountPoints(t *testing.T, d *daemon.Daemon) {
	importImage(d, ociarchive.Options{Name: "linked:1", Entries: []tar.Header{{Typeflag: tar.TypeSymlink, Name: "workspace", Linkname: "/dev"}}})
	d.CreateTemplate(model.Template{Name: "linked", Spec: model.Spec{Image: "linked:1", VolumePath: "/workspace"}})
	d.CreateTemplate(model.Template{Name: "data", Spec: model.Spec{VolumePath: "/data"}})
	d.CreateTemplate(model.Template{Name: "workspace", Spec: model.Spec{VolumePath: "/workspace"}})
	d.CreateInstance("linked", "linked", nil)
	if inst := d.WaitStatus("linked", model.StatusFailed, "create_failed"); !strings.Contains(inst.Message, "/dev is reserved") {
		t.Errorf("an image with a link: %s", inst.Message)
	}

	d.CreateInstance("first", "data", nil)
	volume := d.WaitFor("first", "running").Volume
	d.Execute("first", "ln -s /proc/sys /workspace")
	d.StopInstance("first")
	d.Run("rm", "first")
	d.CreateInstance("second", "workspace", func(r *model.CreateInstanceRequest) { r.Volume = volume })
	if inst := d.WaitStatus("second", model.StatusFailed, "create_failed"); !strings.Contains(inst.Message, "/proc is reserved") {
		t.Errorf("a volume with a link: %s", inst.Message)
	}
}

// attackUserFiles blocks a reader of /etc/passwd with a pipe, in an image and in a running container.
func attackUserFiles(t *testing.T, d *daemon.Daemon) {
	importImage(d, ociarchive.Options{Name: "pipe:1", User: "daemon", Entries: []tar.Header{{Typeflag: tar.TypeFifo, Name: "etc/passwd"}}})
	d.CreateTemplate(model.Template{Name: "pipe", Spec: model.Spec{Image: "pipe:1"}})
	d.CreateInstance("pipe", "pipe", nil)
	if inst := d.WaitStatus("pipe", model.StatusFailed, ""); !strings.Contains(inst.Message, "/etc/passwd isn't a regular file") {
		t.Errorf("an image with a pipe: %s", inst.Message)
	}

	// runc must not read the file either, for a command or at the next start.
	d.CreateTemplate(model.Template{Name: "kept", Spec: model.Spec{VolumePath: "/data"}})
	d.CreateInstance("next", "kept", nil)
	d.WaitFor("next", "running")
	d.Execute("next", "rm /etc/passwd && mkfifo /etc/passwd")
	for range 2 {
		if _, err := d.Client.Exec(t.Context(), "next",
			process.ExecSpec{Command: []string{"true"}, Env: []process.EnvVar{{Name: "HOME"}}}, process.ExecStreams{}); err != nil {
			t.Errorf("a command beside a pipe: %v", err)
		}
		d.StopInstance("next")
		d.StartInstance("next")
	}
}

// attackDeepDirectories leaves directories on a volume that are nested deeper than a recursion can
// delete. With --fresh-root, the next attempt of the job must start with the files of the image.
func attackDeepDirectories(t *testing.T, d *daemon.Daemon) {
	d.CreateTemplate(model.Template{Name: "deep", Kind: model.KindJob, Spec: model.Spec{VolumePath: "/data", Command: daemon.Shell(
		`ls /deep; p=$(printf 'd/%.0s' $(seq 1000)); mkdir /deep; for i in 1 2 3; do mkdir -p /next/$p; mv /deep /next/$p; mv /next /deep; done; echo nested`)}})
	d.CreateInstance("deep", "deep", nil)
	for range 2 {
		d.Run("wait", "deep")
		if got := d.Run("logs", "deep"); !strings.Contains(got, "No such file") || !strings.HasSuffix(got, "nested\n") {
			t.Errorf("the job wrote %q", got)
		}
		d.Run("start", "deep", "--yes", "--fresh-root")
	}
	d.Run("wait", "deep")
}

// attackWithCommands runs more commands in a container than an instance may have at the same time.
func attackWithCommands(t *testing.T, d *daemon.Daemon) {
	d.CreateInstance("busy", "demo", nil)
	d.WaitFor("busy", "running")
	const limit, more = 32, 3
	ctx, cancel := context.WithTimeout(t.Context(), daemon.Patience)
	defer cancel()
	var refused atomic.Int32
	var commands sync.WaitGroup
	for range limit + more {
		commands.Go(func() {
			_, err := d.Client.Exec(ctx, "busy", process.ExecSpec{Command: []string{"sleep", "600"}}, process.ExecStreams{})
			if model.CodeOf(err) != model.CodeTooManyRequests {
				if ctx.Err() == nil {
					t.Errorf("a command ended: %v", err)
				}
			} else if refused.Add(1) == more {
				cancel()
			}
		})
	}
	commands.Wait()
	if refused.Load() != more {
		t.Errorf("%d of %d commands were refused", refused.Load(), limit+more)
	}
}

// attackFromHost looks for files that any user of the host can open, if the user knows their names.
func attackFromHost(t *testing.T, d *daemon.Daemon) {
	d.CreateInstance("private", "demo", nil)
	d.WaitFor("private", "running")
	for _, top := range []string{d.Data(), filepath.Join(d.Dir, "run")} {
		err := filepath.WalkDir(top, func(path string, entry fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			info, err := entry.Info()
			if err != nil || info.Mode().Type() == fs.ModeSymlink {
				return err
			}
			others := info.Sys().(*syscall.Stat_t).Mode & 0o007
			if entry.IsDir() && others&0o001 == 0 {
				return filepath.SkipDir
			}
			if !entry.IsDir() && others != 0 {
				t.Errorf("all users of the host can open %s, mode %s", path, info.Mode())
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	}
}
