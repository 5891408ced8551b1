package simrack

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/agent/caches"
	"berth/runtime/runtimetest"
	"berth/test/support/tier"
)

func enableCaches(t *testing.T, h *Host) {
	h.Stop()
	h.Caches = caches.Disk{Volumes: runtimetest.NewFakeVolumes(t.TempDir()), MaxMiB: 1 << 30,
		FreeMiB: func() (int64, error) { return 1 << 30, nil }, OfferedMiB: func(mib int64) int64 { return mib }}
	h.Start()
	time.Sleep(time.Minute)
}

func TestWhoSharesACache(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		host, one, two := r.Hosts[0], t.TempDir(), t.TempDir()
		enableCaches(t, host)
		anna, bob := host.AddMember("anna"), host.AddMember("bob")
		file := filepath.Join(two, "berth.yaml")
		r.Must(os.WriteFile(filepath.Join(one, "train.py"), nil, 0o600))
		r.Must(os.WriteFile(file, []byte("cache: models\n"), 0o600))
		names, isKnown := map[string]string{"": "none"}, map[string]bool{"none": true}
		// check gives a new cache the wanted name, unless another cache has that name.
		check := func(want string, u *User, args ...string) {
			t.Helper()
			before := len(host.Containers.Started())
			u.Berth(args...)
			time.Sleep(20 * time.Second)
			started := host.Containers.Started()[before:]
			dir := started[len(started)-1].Cache
			if names[dir] == "" && !isKnown[want] {
				names[dir], isKnown[want] = want, true
			}
			if names[dir] != want {
				t.Errorf("berth %v got cache %q, want %q", args, names[dir], want)
			}
		}
		run := func(want string, u *User, flags ...string) {
			t.Helper()
			check(want, u, append(append([]string{"run", "-d", "--image", Image}, flags...), "--", "true")...)
		}
		run("one", anna, "--upload", one)
		run("one", anna, "--upload", one, "--array=0-0")
		run("one", anna, "--upload", one, "--cache=repository")
		run("two", anna, "--upload", two)
		run("bob's one", bob, "--upload", one)
		run("none", anna, "--upload", one, "--cache=none")
		run("none", anna, "--upload", one, "--ports=80", "--access=web=members")
		run("none", anna)
		wantRefusal(t, anna, "must be repository, none or", "run", "--image", Image, "--cache=off", "--", "true")

		run("models", anna, "named", "--upload", one, "--cache=models")
		wantRefusal(t, anna, "cache shared with other repositories: models", "run", "-f", file, "--image", Image, "--", "true")
		run("models", anna, "-f", file, "--trust")
		check("none", host.User, "run", "-d", "--like", "anna/named")
		anna.Berth("stop", "named", "--wait")
		r.Hosts[0].Berth("transfer", "anna/named", "--to", "bob")
		check("none", bob, "start", "named")
		check("none", anna, "up", "-d", "box", "--image", Image)

		for name := range strings.FieldsSeq(anna.Berth("ps", "-o", "name")) {
			_, _ = anna.TryBerth(t.Context(), "stop", name) // some are other people's
		}
		time.Sleep(time.Minute)
		anna.Berth("cache", "clear")
		time.Sleep(time.Second)
		left, err := host.Caches.Volumes.List(t.Context())
		if err != nil || len(left) != 1 || names[left[0].Path] != "bob's one" {
			t.Errorf("want only bob's cache on the disk, got %v, %v", left, err)
		}
		run("cleared", anna, "--upload", one)
		run("bob's one", bob, "--upload", one)
		host.Berth("admin", "user", "rm", "bob")
		host.Berth("admin", "user", "reinstate", "bob")
		time.Sleep(time.Minute)
		run("bob's after his return", host.AddMember("bob"), "--upload", one)
	})
}

// A volume that needs the space of a cache in use waits in the queue, instead of failing on the node.
func TestSchedulerCountsCachesInUse(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		host := r.Hosts[0]
		enableCaches(t, host)
		submit(host.User, "first", "--gpus=1", "--storage=500GiB", "--cache=models", "--", "sleep", "3600")
		time.Sleep(time.Minute)
		submit(host.User, "large", "--gpus=1", "--storage=3000GiB", "--", "sleep", "3600")
		host.Await("waiting_for_storage", "get", "large", "-o", "json")
		host.Berth("stop", "first")
		host.AwaitRunning("large", 1)
	})
}

// The disk looks empty to the node, as it does before the node hears of a placement.
func TestCacheLeavesRoomForPlacedVolumes(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		host := r.Hosts[0]
		enableCaches(t, host)
		submit(host.User, "large", "--gpus=1", "--storage=3000GiB", "--", "sleep", "3600")
		host.AwaitRunning("large", 1)
		submit(host.User, "cached", "--gpus=1", "--storage=500GiB", "--cache=models", "--", "sleep", "3600")
		host.Await("won't be kept: the node is low on disk space", "get", "cached")
	})
}
