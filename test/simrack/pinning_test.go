package simrack

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"berth/api/client"
	"berth/cluster/notify/send"
	"berth/runtime"
	"berth/runtime/runtimetest"
)

const tag = "registry.test/lab/py:3"

// rebuild moves the tag to a new image. The registry of the host drops the old one.
func rebuild(h *Host) (digest string) { return h.Containers.Offer(runtimetest.Remote{Reference: tag}) }

func wantDigest(t *testing.T, u *User, instance, want string) {
	t.Helper()
	run, err := u.LatestRun(t.Context(), instance)
	u.rack.Must(err)
	if run.Spec.ImageDigest != want {
		t.Errorf("run %d of %s has image %.19s, want %.19s", run.Attempt, instance, run.Spec.ImageDigest, want)
	}
}

func TestInstancesKeepTheirImage(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		host := r.Hosts[0]
		anna, bob, first := host.AddMember("anna"), host.AddMember("bob"), rebuild(host)
		anna.Berth("up", "box", "--image", tag, "--storage", "16MiB")
		anna.Berth("stop", "box", "--wait")
		anna.Berth("run", "job", "--image", tag, "--", "sleep", "1")

		second := rebuild(host)
		time.Sleep(5 * time.Minute)
		anna.Await("a newer "+tag+" .* berth start box --pull", "get", "box")
		bob.Berth("run", "other", "--image", tag, "--", "sleep", "1")
		wantDigest(t, bob, "other", second)
		host.Containers.SetImageDisk(runtime.DiskUse{Used: 99, Total: 100})
		time.Sleep(6 * time.Minute) // for the garbage collection
		for _, command := range []string{"start box --wait", "restart box --wait", "up box --recreate --storage 16MiB --image " + tag, "start job --wait --yes"} {
			args := strings.Fields(command)
			anna.Berth(args...)
			wantDigest(t, anna, args[1], first)
		}
		wantRefusal(t, anna, "berth restart box --pull", "start", "box", "--pull")
		anna.Berth("restart", "box", "--pull", "--wait")
		wantDigest(t, anna, "box", second)
		if text := anna.Berth("get", "box"); strings.Contains(text, "--pull") {
			t.Errorf("an update is offered after the update:\n%s", text)
		}

		// Neither the node nor the registry has the image.
		anna.Berth("stop", "box", "--wait")
		third := rebuild(host)
		host.Berth("image", "rm", tag)
		wantRefusal(t, anna, "berth start box --pull", "start", "box", "--wait")
		host.Containers.FailNext("Resolve", runtime.ErrRegistry)
		wantRefusal(t, anna, tag, "up", "box", "--pull")
		anna.Berth("up", "box", "--pull")
		wantDigest(t, anna, "box", third)
	})
}

func TestBackupBringsItsImageBack(t *testing.T) {
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		host := r.Hosts[0]
		first := rebuild(host)
		host.Berth("up", "box", "--image", tag, "--storage", "16MiB", "--on", host.Name)
		host.Berth("stop", "box", "--wait")
		host.Berth("volume", "backup", "box")
		backups, err := host.Client().VolumeBackups("box").List(t.Context(), client.ListOptions{})
		r.Must(err)
		backup := backups.Items[0].ID
		second := rebuild(host)
		host.Berth("start", "box", "--pull", "--wait")
		wantDigest(t, host.User, "box", second)
		host.Berth("stop", "box", "--wait")

		host.Berth("up", "twin", "--image", tag, "--volume", backup)
		wantDigest(t, host.User, "twin", first)
		host.Berth("volume", "restore", "box@"+backup, "--start")
		wantDigest(t, host.User, "box", first)
	})
}

func TestSaveDoesNotChangeInstances(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		anna, bob := r.Hosts[0].AddMember("anna"), r.Hosts[0].AddMember("bob")
		save := func() string {
			anna.Berth("image", "save", "dev", "env")
			image, err := anna.Client().Images.Get(t.Context(), "env")
			r.Must(err)
			return image.Digest
		}
		anna.Berth("up", "dev", "--image", Image)
		first := save()
		anna.Berth("up", "nb", "--image", "env", "--storage", "16MiB")
		anna.Berth("stop", "nb", "--wait")
		second := save()
		anna.Await("a newer env", "get", "nb")
		anna.Berth("up", "nb")
		wantDigest(t, anna, "nb", first)
		anna.Berth("up", "nb", "--recreate", "--pull", "--image", "env", "--storage", "16MiB")
		wantDigest(t, anna, "nb", second)

		// A volume brings its image along, but never under a name that the new owner might mean otherwise.
		nb, err := anna.Client().Instances.Get(t.Context(), "nb")
		r.Must(err)
		anna.Berth("rm", "nb", "--yes", "--wait")
		image := "anna.berth/env:" + second[len("sha256:"):][:12]
		wantResponse(t, r.Hosts[0].Berth("transfer", nb.Volume, "--to", "bob"), image)
		wantRefusal(t, bob, "image env", "up", "other", "--image", "env", "--no-start")
		bob.Berth("up", "taken", "--image", image, "--volume", nb.Volume, "--storage", "16MiB")
		wantDigest(t, bob, "taken", second)
	})
}

func TestWithdrawnImage(t *testing.T) {
	var told atomic.Bool
	notify := func(_ context.Context, m send.Message) error {
		told.CompareAndSwap(false, strings.Contains(m.Title+m.Text, "berth start box --pull"))
		return nil
	}
	Run(t, Config{Servers: 1, Notify: notify}, func(t *testing.T, r *Rack) {
		root, snapshot := r.Hosts[0], t.TempDir()+"/snapshot"
		anna, bad := root.AddMember("anna"), rebuild(root)
		anna.Berth("notify", "add", "https://chat.example.org/anna")
		anna.Berth("up", "box", "--image", tag, "--storage", "16MiB")
		anna.Berth("stop", "box", "--wait")
		anna.Berth("up", "service", "--image", tag, "--gpus", "2", "--restart", "always", "--", "sleep", "120")
		for _, job := range []string{"single", "sweep --array=1-20", "gang --gang=2", "next --after=single"} {
			anna.Berth(strings.Fields("run -d " + job + " --gpus 1 --image " + tag + " -- sleep 1")...)
		}
		root.Berth("admin", "cluster", "snapshot", "save", snapshot)
		started := len(root.Containers.Started())

		wantRefusal(t, anna, "admin", "image", "withdraw", bad, "--reason", "spite")
		wantRefusal(t, root.User, "full digest", "image", "withdraw", bad[:19], "--reason", "CVE-1")
		root.Await("still in use by \\S*anna/service\\)$", "image", "withdraw", bad, "--reason", "CVE-1")
		anna.Await("withdrawn .*CVE-1.* berth start box --pull", "get", "box")
		for _, command := range []string{"start box", "start box --pull", "restart service", "start single", "start gang", "start sweep", "start sweep_3",
			"up new --no-start --image " + tag, "run --like single", "image pull " + tag, "image save service env"} {
			wantRefusal(t, anna, "CVE-1", strings.Fields(command)...)
		}
		anna.AwaitRunning("service", 1)
		time.Sleep(4 * time.Minute)
		anna.Await("STOPPED .*CVE-1", "get", "service")
		if list := root.Berth("image", "ls"); strings.Contains(list, bad[:19]) {
			t.Errorf("the node keeps the image:\n%s", list)
		}
		if !told.Load() {
			t.Error("the owner wasn't notified")
		}
		root.Berth("admin", "cluster", "snapshot", "restore", snapshot, "--yes")
		time.Sleep(2 * time.Minute)
		root.Await("CVE-1", "image", "withdrawn")
		if n := len(root.Containers.Started()) - started; n > 0 {
			t.Errorf("%d containers have started after the withdrawal", n)
		}

		root.Berth("image", "reinstate", bad)
		anna.Berth("start", "box", "--wait")
		wantDigest(t, anna, "box", bad)
		root.Berth("image", "withdraw", bad, "--reason", "CVE-2")
		fixed := rebuild(root)
		anna.Berth("restart", "box", "--pull", "--wait")
		wantDigest(t, anna, "box", fixed)
		anna.Berth("start", "sweep", "--pull")
		anna.Berth("wait", "sweep")
	})
}
