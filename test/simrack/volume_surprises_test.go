package simrack

import (
	"path/filepath"
	"strings"
	"testing"
)

// A server doesn't take a worker's volume, so the new instance could never start there.
func TestRecreateWhereTheVolumeCannotGo(t *testing.T) {
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		server, worker := r.Hosts[0], r.Hosts[1]
		anna := server.AddMember("anna")
		const up = "up box --image " + Image + " --storage 16MiB --on "
		anna.do(up + worker.Name)
		first, _ := anna.AwaitRunning("box", 1)

		recreate := strings.Fields(up + server.Name + " --recreate --yes --detach")
		wantRefusal(t, anna, "box left unchanged: waiting for node "+worker.Name, recreate...)
		if hasEnded(anna, first) {
			t.Error("the old instance was stopped")
		}
	})
}

// A restore doesn't take a volume back from its new owner, who may have put private files on it.
func TestRestoreNamesTransferredVolumes(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		anna := root.AddMember("anna")
		root.AddMember("bob")
		anna.do("up box --image " + Image + " --storage 16MiB")
		anna.do("stop box --wait")
		volume := instanceNamed(anna, "box").Volume

		snapshot := filepath.Join(t.TempDir(), "snapshot")
		root.do("admin cluster snapshot save " + snapshot)
		root.do("transfer anna/box --to bob")
		said := root.Berth("admin", "cluster", "snapshot", "restore", snapshot, "--yes")
		if !strings.Contains(said, "1 volume left with a new owner") || !strings.Contains(said, volume) {
			t.Errorf("the restore doesn't name volume %s:\n%s", volume, said)
		}

		root.do("transfer " + volume + " --to anna")
		anna.do("up again --image " + Image + " --storage 16MiB --volume " + volume)
	})
}
