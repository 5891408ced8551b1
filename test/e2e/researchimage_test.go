package e2e

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"berth/api/client"
	"berth/model"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

// TestHabits does what people do who know Docker and SSH, with an image like one made FROM pytorch/pytorch with USER
// me: /workspace belongs to root, the user's home directory doesn't exist, and sh isn't bash.
func TestHabits(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.importResearchImage("me:1", "me")
	project := filepath.Join(t.TempDir(), "project")
	if err := errors.Join(os.Mkdir(project, 0o700), os.WriteFile(filepath.Join(project, "train.sh"), []byte("#!/bin/sh\r\ntrue\r\n"), 0o700)); err != nil {
		t.Fatal(err)
	}
	r := d.submitJob("save", `echo >>/workspace/base && touch ~/x && echo $BASH $HOME $PYTHONUNBUFFERED && ./train.sh`, "--image", "me:1", "--upload", project)
	wantText(t, r.Stdout, "/bin/bash /workspace 1\n", "berth: train.sh has Windows (CRLF) line endings")
	equal(t, "the start directory of an ended job", d.Run("ls", "save:", "-o", "name"), "train.sh\n")

	d.Run("up", "nb", "-t", "shell", "--image", "me:1", "--gpus", "1",
		"--cpus", "1", "--memory", "128MiB", "--storage", "16MiB", "--shm-size", "4MiB")
	d.Run("cp", filepath.Join(project, "train.sh"), "nb:")
	equal(t, "the start directory", d.Run("ls", "nb:", "-o", "name"), "base\ntrain.sh\n")
	d.checkScripts()
	d.checkExecUser()
	d.checkPressure()

	d.importResearchImage("typo:1", "nobody-has-this-name")
	wantText(t, d.submitJob("typo", "true", "--image", "typo:1").Stderr, "typo failed: ", "nobody-has-this-name")
	equal(t, "the volume of a job that has never started", testdaemon.RunJSON[model.Instance](d.Daemon, "get", "typo").Volume, "")
}

// importResearchImage imports an image with the bash of this host.
func (d *daemon) importResearchImage(name, user string) {
	d.T.Helper()
	files := map[string][]byte{"workspace/base": nil, "etc/passwd": []byte("root:x:0:0::/root:/bin/sh\nme:x:1000:1000::/home/me:/bin/sh\n")}
	libraries, err := exec.Command("ldd", "/bin/bash").Output()
	for _, path := range append(regexp.MustCompile(`/\S+`).FindAllString(string(libraries), -1), "/bin/bash") {
		if err == nil {
			files[path[1:]], err = os.ReadFile(path)
		}
	}
	var archive bytes.Buffer
	if err == nil {
		err = ociarchive.Write(&archive, ociarchive.Options{Name: name, User: user, Files: files, Config: func(c *v1.Config) {
			c.Entrypoint, c.WorkingDir = nil, "/workspace"
		}})
	}
	if err == nil {
		_, err = d.Client.ImportImage(d.T.Context(), &archive, client.ImportOptions{}, nil)
	}
	if err != nil {
		d.T.Fatal(err)
	}
}

// checkScripts checks the shell, the start directory and the explanation of broken scripts for exec and ssh.
func (d *daemon) checkScripts() {
	d.T.Helper()
	equal(d.T, "the shell of exec", d.Run("exec", "nb", "--", "echo $BASH $PWD"), "/bin/bash /workspace\n")
	wantText(d.T, d.RunWithInput("", "exec", "nb", "./train.sh").Stderr, "train.sh has Windows (CRLF) line endings")
	d.Execute("nb", "echo true >plain.sh")
	wantText(d.T, d.RunWithInput("", "exec", "nb", "./plain.sh").Stderr, "chmod +x plain.sh")
	said, _ := d.newSSHUser().command("ssh", "nb.berth", "echo $BASH $PWD; ./train.sh").CombinedOutput() // the script fails
	wantText(d.T, string(said), "/bin/bash /workspace\n", "berth: train.sh has Windows (CRLF) line endings")
}

func (d *daemon) checkExecUser() {
	d.T.Helper()
	d.Run("exec", "--user", "root", "nb", "--", "echo late:x:77:44::/tmp:/bin/sh >>/etc/passwd")
	for user, want := range map[string]string{"root": "0 0 /root", "late": "77 44 /tmp", "1000": "1000 1000 /workspace", "5:video": "5 44 /"} {
		got := d.Run("exec", "-u", user, "nb", "--", "echo $(id -u) $(id -G) $HOME")
		equal(d.T, "ids and HOME of "+user, strings.TrimSpace(got), want)
	}
	wantText(d.T, d.RunWithInput("", "exec", "-u", "none", "nb", "id").Stderr, "unable to find user none")
	wantText(d.T, d.RunWithInput("", "exec", "-u", "65536", "nb", "id").Stderr, "0-65535")
}

// checkPressure checks that the status of a running instance names the exhausted resource, and that the reason of a
// failed job names the full disk.
func (d *daemon) checkPressure() {
	d.T.Helper()
	d.Inside("nb", "dd if=/dev/zero of=/dev/null bs=300M count=1")
	d.WaitStatus("nb", model.StatusRunning, "child_oom_killed")
	wantText(d.T, d.Run("ps"), "child out of memory")
	wantText(d.T, d.Run("top", "--instances"), "child out of memory")
	wantText(d.T, d.Run("top"), "[child out of memory]")
	wantText(d.T, d.Run("get", "nb"), "limit 128 MiB")
	d.Inside("nb", "cat /dev/zero >/dev/shm/fill")
	d.WaitStatus("nb", model.StatusRunning, "shm_full")
	d.Inside("nb", "i=0; while true >file$i; do i=$((i+1)); done")
	wantText(d.T, d.WaitStatus("nb", model.StatusRunning, "storage_full").Message, "out of inodes")
	r := d.submitJob("full", "yes >model", "--image", "me:1", "--storage", "16MiB")
	wantText(d.T, r.Stderr, "full failed", "16 MiB volume is full")
}
