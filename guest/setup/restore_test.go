package setup

import (
	"os"
	"path/filepath"
	"testing"

	"berth/runtime"
	"berth/runtime/outputs"
)

func TestRestoredFilesAreNotResults(t *testing.T) {
	root := t.TempDir()
	newBuild(t, root, "echo 1 >uv.lock; echo 2 >>deps.txt; echo 3 >a.so; ln -s a.so a.so.1").mustRun(t)

	volume := t.TempDir()
	workDir := filepath.Join(volume, runtime.DiskData, "code")
	must(t, os.Mkdir(filepath.Join(volume, runtime.DiskResults), 0o755))
	must(t, os.CopyFS(workDir, os.DirFS(upload(t, nil))))

	must(t, outputs.Begin(volume, outputs.Job{DataDir: "/workspace", WorkDir: "/workspace/code"}))
	must(t, newLayout(root, workDir).restore())
	shell(t, workDir, "cat uv.lock a.so.1 >model.pt")
	_, err := outputs.Link(t.Context(), volume)
	must(t, err)

	if got := shell(t, filepath.Join(volume, runtime.DiskResults), "ls"); got != "model.pt" {
		t.Errorf("got results %q", got)
	}
}
