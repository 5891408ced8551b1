package e2e

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"berth/model"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/tier"
)

// TestProjectFile checks that the files of a project's instance stay when its settings change, also uploaded files that
// were edited in the instance.
func TestProjectFile(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	file := filepath.Join(t.TempDir(), "berth.yaml")
	const settings = "name: lab\nimage: " + testdaemon.ImageName + "\ngpus: 1\ncpus: 0.2\nmemory: 64MiB\nstorage: 64MiB\nupload: .\n"
	if err := os.WriteFile(file, []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	d.Run("up", "-f", file, "--trust")
	d.Run("exec", "lab", "--", "sh", "-c", "echo mine >~/note; echo edited >berth.yaml")
	d.StopInstance("lab")
	d.Run("set", "lab", "--storage", "200MiB") // more than the file asks for
	d.StartInstance("lab")
	d.Run("up", "-f", file, "--gpus", "2", "--recreate")
	equal(t, "the storage", testdaemon.RunJSON[model.Instance](d.Daemon, "get", "lab").Resources.StorageMiB, 200)
	equal(t, "the file after the change", d.Run("exec", "lab", "--", "sh", "-c", "cat ~/note"), "mine\n")
	equal(t, "the uploaded file after the change", d.Run("exec", "lab", "--", "cat", "berth.yaml"), "edited\n")
	equal(t, "the number of GPUs", testdaemon.RunJSON[model.Instance](d.Daemon, "get", "lab").Resources.GPUCount, 2)
	equal(t, "the output of a job", d.Run("run", "-f", file, "--gpus", "0", "--", "cat", "berth.yaml"), settings)
	d.Run("stop", "lab")
	d.WaitFor("lab", "stopped")
}

// person is a user of the cluster with an own home directory.
type person struct {
	*daemon
	home, key string
}

func (d *daemon) newPerson(name string) *person {
	d.T.Helper()
	if _, err := d.Client.Members("default").Create(d.T.Context(), model.AddMemberRequest{User: name, Role: model.RoleMember}); err != nil {
		d.T.Fatal(err)
	}
	key, err := d.Client.CreateKey(d.T.Context(), model.CreateKeyRequest{Kind: model.KeyUser, User: name})
	if err != nil {
		d.T.Fatal(err)
	}
	return &person{d, d.T.TempDir(), key.Secret}
}

// write creates a file below the home directory.
func (p *person) write(name, text string) {
	p.T.Helper()
	file := filepath.Join(p.home, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
		p.T.Fatal(err)
	}
}

// berth runs a command in a directory below the home directory, without a terminal.
func (p *person) berth(dir string, args ...string) testdaemon.Result {
	p.T.Helper()
	cmd := exec.CommandContext(p.T.Context(), testdaemon.Binary("berth"), args...)
	cmd.Dir = filepath.Join(p.home, dir)
	cmd.Env = append(os.Environ(), "HOME="+p.home, "XDG_CONFIG_HOME=", "XDG_STATE_HOME=",
		"BERTH_ADDR=http://"+p.HTTP, "BERTH_TOKEN="+p.key, "AWS_SECRET_ACCESS_KEY=hunter2")
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil && cmd.ProcessState == nil {
		p.T.Fatal(err)
	}
	return testdaemon.Result{Code: cmd.ProcessState.ExitCode(), Stdout: stdout.String(), Stderr: stderr.String()}
}

const cloned = "image: " + testdaemon.ImageName + "\ncpus: 0.2\nmemory: 64MiB\nstorage: 64MiB\nupload: .\n"

// TestProjectsArePersonal checks that two people with clones of one repository, and one person with two clones, have an
// instance for each clone, with its files.
func TestProjectsArePersonal(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	anna, ben := d.newPerson("anna"), d.newPerson("ben")
	for _, project := range []struct {
		*person
		dir, instance string
	}{{anna, "a/train", "train"}, {anna, "b/train", "train-2"}, {ben, "a/train", "train"}} {
		project.write(project.dir+"/berth.yaml", cloned)
		project.write(project.dir+"/code", project.home+project.instance)
		if r := project.berth(project.dir, "up", "--trust"); !strings.HasPrefix(r.Stdout, project.instance+" is running") {
			t.Fatalf("berth up for %s: %+v", project.instance, r)
		}
		equal(t, "the uploaded file", project.berth(project.dir, "exec", project.instance, "--", "cat", "code").Stdout, project.home+project.instance)
	}
	equal(t, "the exit code of berth stop", ben.berth("a/train", "stop", "train").Code, 0)
	equal(t, "the exit code of a second berth up", anna.berth("b/train", "up", "--recreate").Code, 0)
	d.WaitFor("ben/train", "stopped")
	for _, instance := range []string{"train", "train-2"} {
		equal(t, "the file of "+instance, anna.berth("", "exec", instance, "--", "cat", "code").Stdout, anna.home+instance)
	}
}

// TestClonedProject checks what a berth.yaml of a stranger can send from the machine of a person who runs berth up.
func TestClonedProject(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	anna := d.newPerson("anna")
	anna.write(".ssh/id", "private")
	anna.write("clone/berth.yaml", cloned+"env: AWS_SECRET_ACCESS_KEY\n")
	anna.write("clone/sub/code", "")
	for link, target := range map[string]string{"clone/data": "../.ssh", "clone/sub/id": "../../.ssh/id"} {
		if err := os.Symlink(target, filepath.Join(anna.home, link)); err != nil {
			t.Fatal(err)
		}
	}
	r := anna.berth("clone", "up", "--yes")
	equal(t, "the exit code without an agreement", r.Code, 2)
	wantText(t, r.Stderr, "files: 2 (", "AWS_SECRET_ACCESS_KEY", "nothing was uploaded")
	anna.write("clone/berth.yaml", strings.Replace(cloned, "upload: .", "upload: data", 1))
	r = anna.berth("clone/sub", "up", "--trust")
	equal(t, "the exit code for a link to the outside", r.Code, 2)
	wantText(t, r.Stderr, ".ssh is outside the directory")
	equal(t, "the instances", anna.berth("", "ps", "-o", "name").Stdout, "")

	anna.write("clone/berth.yaml", cloned)
	equal(t, "the exit code with an agreement", anna.berth("clone/sub", "up", "--trust").Code, 0)
	r = anna.berth("", "exec", "clone", "--", "sh", "-c", "find /workspace -type f | sort; grep -r private /workspace; env")
	wantText(t, r.Stdout, "/workspace/clone/berth.yaml\n/workspace/clone/sub/code\n")
	if strings.Contains(r.Stdout, "private") || strings.Contains(r.Stdout, "hunter2") {
		t.Errorf("the container has\n%s", r.Stdout)
	}
}

// TestProjectFileOfAnotherUser checks that a file of another user above the working directory isn't used, unless a
// person names the file.
func TestProjectFileOfAnotherUser(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	root := &person{d, t.TempDir(), ""}
	root.write("shared/berth.yaml", "image: demo:latest\n")
	root.write("shared/dir/file", "")
	file := filepath.Join(root.home, "shared/berth.yaml")
	if err := os.Chown(file, 12345, 12345); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"up", "run"} {
		r := root.berth("shared/dir", command)
		equal(t, "the exit code of "+command, r.Code, 2)
		wantText(t, r.Stderr, file+" is owned by another user (uid 12345)", "pass -f "+file)
	}
	if r := root.berth("shared/dir", "up", "--dry-run", "-f", file); strings.Contains(r.Stderr, "owned by another user") {
		t.Errorf("a file that a person has named is refused: %s", r.Stderr)
	}
}
