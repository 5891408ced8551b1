package e2e

import (
	"bytes"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"testing"

	"berth/model"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/images"
	"berth/test/support/ociarchive"
)

// importSSHImage imports a busybox image with the OpenSSH client of this host. The user of the image has no name, and
// its ssh_config has no Include, but another port.
func (d *daemon) importSSHImage(t *testing.T, name string) {
	t.Helper()
	program, err := exec.LookPath("ssh")
	if err != nil {
		t.Fatal(err)
	}
	libraries, err := exec.Command("ldd", program).Output()
	if err != nil {
		t.Fatal(err)
	}
	files := map[string][]byte{"etc/ssh/ssh_config": []byte("Port 2222\n")}
	for _, path := range append(regexp.MustCompile(`/\S+`).FindAllString(string(libraries), -1), program) {
		target := path[1:]
		if path == program {
			target = "bin/ssh"
		}
		if files[target], err = os.ReadFile(path); err != nil {
			t.Fatal(err)
		}
	}
	var archive bytes.Buffer
	if err := ociarchive.Write(&archive, ociarchive.Options{Name: name, User: "4321:44", Files: files}); err != nil {
		t.Fatal(err)
	}
	if r := d.RunWithInput(archive.String(), "image", "import", "-"); r.Code != 0 {
		t.Fatal(r.Stderr)
	}
}

// TestSSHBetweenRanks checks with OpenSSH's client that the launcher of a gang reaches the other rank and is reached
// from there, and that the gang ends with the launcher.
func TestSSHBetweenRanks(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.importSSHImage(t, "ssh:1")
	submit := func(name, line string, flags ...string) {
		d.Run(slices.Concat([]string{"run", "-d", name, "--gang", "2", "--launcher", "--image", "ssh:1", "--gpus", "0",
			"--cpus", "0.5", "--memory", "128MiB", "--storage", "64MiB"}, flags, []string{"--", line})...)
	}
	submit("train", `ssh train-1 'hostname; echo $PET_NODE_RANK; id -u; grep CapEff /proc/self/status; ssh $MASTER_ADDR hostname' &&
		cat /job/hostfile && echo "secret: $BERTH_GANG_SECRET"`)
	d.RunWithInput("", "wait", "train-0")
	equal(t, "the output of the launcher", d.Run("logs", "train-0"),
		"train-1\n1\n4321\nCapEff:\t0000000000000000\ntrain-0\ntrain-0 slots=1\ntrain-1 slots=1\nsecret: \n")
	d.Run("wait", "train-1")
	other := testdaemon.RunJSON[model.Instance](d.Daemon, "get", "train-1")
	equal(t, "the end of the other member", other.JobStatus()+" "+other.Reason, "SUCCEEDED launcher_ended")
	equal(t, "the output of the other member", d.Run("logs", "train-1"), "berth: serving SSH until the command in train-0 exits\n")

	// Port 22 stays free for a server of the image. A command that is PID 1 gets no capabilities either.
	plain := model.Template{Name: "plain", Kind: model.KindJob}
	plain.Init = new(false)
	d.CreateTemplate(plain)
	submit("own", `ssh own-1 'netstat -ltn | grep -o ":2[0-9] "'; echo $$; grep CapEff /proc/self/status; exit 3`, "-t", "plain", "--ports", "ssh:22/tcp")
	equal(t, "the exit code of the launcher", d.RunWithInput("", "wait", "own-0").Code, 3)
	equal(t, "the ports of the other member, and the launcher's process", d.Run("logs", "own-0"), ":23 \n1\nCapEff:\t0000000000000000\n")
	d.WaitStatus("own-1", model.StatusStopped, model.ReasonGangRankEnded)

	// The init of an image is PID 1 in a gang too.
	archive, err := images.Archive(images.OwnInit)
	if err != nil {
		t.Fatal(err)
	}
	equal(t, "the exit code of the import", d.RunWithInput(string(archive), "image", "import", "-").Code, 0)
	submit("init", "netstat -ltn | grep -o ':22 '", "--image", images.OwnInit)
	d.Run("wait", "init")
	equal(t, "the output below the init of the image", d.Run("logs", "init-0"), "init runs\n:22 \n")
}
