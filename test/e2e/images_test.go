package e2e

import (
	"testing"

	"berth/model"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/images"
)

// TestImagesOfUsers runs commands in images with unusual settings. The wanted output is the output of
// docker run with the same arguments.
func TestImagesOfUsers(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	for _, test := range []struct {
		image, name string
		args        []string // flags, and the command after --
		want        string
	}{
		{images.OwnInit, "init", []string{"--", "echo", "hello"}, "init runs\nhello\n"},
		{images.Environment, "entry", []string{"--", "sh", "-c", "echo $ACTIVATED"}, "yes\n"},
		{images.Environment, "entry-line", []string{"--", "echo $ACTIVATED | cat"}, "yes\n"},
		{images.Environment, "no-entry", []string{"--entrypoint", "", "--", "echo $ACTIVATED"}, "\n"},
		{images.Program, "program", []string{"--", "train.py"}, "program train.py\n"},
		{images.Program, "other-program", []string{"--entrypoint", "/bin/basename", "--", "/a/b"}, "b\n"},
		{images.NoHome, "no-home", []string{"--", "echo $HOME; pwd"}, "/no/such/home\n/tmp\n"},
		{images.UserName, "user-name", []string{"--", "id -un; echo $HOME; su -c 'id -u'"}, "berth\n/tmp\n0\n"},
		{images.UserNumber, "user-number", []string{"--", "id -u; id -g; touch /workspace/x && stat -c %u /workspace/x; echo $USER"}, "4321\n44\n4321\n4321\n"},
		{images.NoDir, "no-dir", []string{"--", "pwd"}, "/not/there\n"},
		{images.Volume, "volume", []string{"--", "cat /data/model; chown -R 33:33 /data /workspace && stat -c %u /data/model /workspace"}, "weights33\n33\n"},
		{images.UserNumber, "low-port", []string{"--", "nc -l -p 80 -e true & sleep 0.2; nc 127.0.0.1 80 </dev/null && echo connected"}, "connected\n"},
	} {
		d.importImage(test.image)
		d.submitSmall(test.name, test.image, append([]string{"--detach=false"}, test.args...)...)
		equal(t, test.name, d.Run("logs", test.name), test.want)
	}
}

func TestImageInUse(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.Create("box", "demo")
	d.WaitFor("box", "running")
	err := d.Client.RemoveImage(t.Context(), testdaemon.ImageName, "", "")
	if model.CodeOf(err) != model.CodeConflict {
		t.Fatalf("the removal of an image in use: %v", err)
	}
	wantText(t, err.Error(), testdaemon.ImageName)
	if err := d.Client.RemoveImage(t.Context(), "nowhere:1", "", ""); model.CodeOf(err) != model.CodeNotFound {
		t.Errorf("the removal of a missing image: %v", err)
	}
}

// TestSavedImage saves a running instance, a stopped instance and an ended job, and runs jobs from the images.
func TestSavedImage(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.Run("up", "dev", "--image", testdaemon.ImageName, "-e", "TOKEN=secret", "--cpus", "0.2", "--memory", "64MiB", "--storage", "64MiB", "--", "sleep", "6000")
	d.Execute("dev", "echo tool >/bin/tool; rm /bin/yes; mkdir -p /root /workspace/venv; echo $TOKEN >/root/.netrc; touch /workspace/venv/pyvenv.cfg")
	said, err := d.Berth("image", "save", "dev", "env")
	if err != nil {
		t.Fatal(said)
	}
	wantText(t, said, "packages in /workspace/venv weren't saved")
	wantText(t, said, "credentials: /root/.netrc")
	const show = `cat /bin/tool; ls -A /bin/yes /root /workspace 2>/dev/null; echo "[$TOKEN]"; echo job >>/bin/tool`
	d.submitSmall("first", "env", "--detach=false", "--", show)
	equal(t, "the first job", d.Run("logs", "first"), "tool\n/root:\n\n/workspace:\n[]\n")

	d.Run("image", "save", "first", "env")
	d.submitSmall("second", "env", "--detach=false", "--", "cat /bin/tool")
	equal(t, "the second job", d.Run("logs", "second"), "tool\njob\n")

	d.Execute("dev", "echo stopped >/bin/tool")
	d.StopInstance("dev")
	d.Run("image", "save", "dev", "env")
	d.submitSmall("third", "env", "--detach=false", "--", "cat /bin/tool")
	equal(t, "the third job", d.Run("logs", "third"), "stopped\n")
}
