package faults

import (
	"bytes"
	"context"
	"crypto/md5"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"berth/agent"
	"berth/api/client"
	"berth/backupstore"
	"berth/cluster/keyring"
	"berth/model"
	"berth/test/support/hosts"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

// volumeTest is a cluster whose first host is the only server. All hosts run containers.
type volumeTest struct {
	*faultTest
	server *hosts.Host
	sums   string // of the files of instance nb
}

// startNotebook forms the cluster, and starts the instance nb on a host. Only the server has the image.
func startNotebook(tr *faultTest, home *hosts.Host) *volumeTest {
	v := &volumeTest{faultTest: tr, server: tr.rack.Hosts[0]}
	v.must(nil, v.rack.FormCluster(v.Context(), 1))
	v.awaitReady(v.server)
	var image bytes.Buffer
	v.must(nil, ociarchive.Write(&image, ociarchive.Options{}))
	v.must(v.server.Client().ImportImage(v.Context(), &image, client.ImportOptions{Node: v.server.Name}, nil))
	v.must(v.server.Client().PutTemplate(v.Context(), model.Template{Name: "lab", Kind: model.KindInteractive,
		Spec:      model.Spec{Image: "demo:latest", VolumePath: "/data", StopGrace: new(int64(1))},
		Resources: model.Resources{CPUMilli: 500, MemoryMiB: 128, StorageMiB: 128}}))
	onOthers := func(action string) {
		for _, h := range v.rack.Hosts {
			if h != home {
				v.berth("admin node", action, h.Name)
			}
		}
	}
	onOthers("cordon")
	v.berth("up nb --template lab --gpus 1")
	onOthers("uncordon")
	v.shell("nb", "echo tool >/etc/tool; chown 33:33 /etc/tool; ln /etc/tool /etc/twin; rm /bin/vi")
	v.write(2)
	return v
}

// berth splits its arguments at spaces.
func (v *volumeTest) berth(args ...string) string {
	v.Helper()
	text, err := v.server.Berth(v.Context(), strings.Fields(strings.Join(args, " "))...)
	v.must(nil, err)
	return text
}

func (v *volumeTest) await(pattern string, args ...string) {
	v.Helper()
	v.eventually(func(ctx context.Context) error {
		text, err := v.server.Berth(ctx, args...)
		if err == nil && !regexp.MustCompile(pattern).MatchString(text) {
			err = fmt.Errorf("berth %v doesn't print %q: %s", args, pattern, text)
		}
		return err
	})
}

func (v *volumeTest) shell(instance, script string) string {
	v.Helper()
	text, err := v.server.Berth(v.Context(), "exec", instance, "--", "sh", "-ec", script)
	v.must(nil, err)
	return text
}

const printSums = "md5sum /data/model /etc/tool; stat -c '%u %h' /etc/twin; ls /bin | md5sum"

// write gives nb new data, without a sync.
func (v *volumeTest) write(mib int) {
	v.Helper()
	v.sums = v.shell("nb", fmt.Sprintf("dd if=/dev/urandom of=/data/model bs=1M count=%d; %s", mib, printSums))
}

// wantFiles checks that an instance runs with certain files, and returns its host.
func (v *volumeTest) wantFiles(instance, sums string) *hosts.Host {
	v.Helper()
	if got := v.shell(instance, printSums); got != sums {
		tier.Invariant(v.T)
		v.Fatalf("%s has\n%s\nbut should have\n%s", instance, got, sums)
	}
	_, host, err := v.rack.RunOf(v.Context(), instance)
	v.must(nil, err)
	return host
}

func volumeFiles(h *hosts.Host, pattern string) []string {
	files, _ := filepath.Glob(filepath.Join(h.Data(), "volumes", pattern))
	return files
}

// awaitImages waits until a host has a number of images, complete or not.
func (v *volumeTest) awaitImages(h *hosts.Host, want int) {
	v.Helper()
	v.eventually(func(context.Context) error {
		if files := volumeFiles(h, "images/*"); len(files) != want {
			return fmt.Errorf("want %d images on %s: %q", want, h.Name, files)
		}
		return nil
	})
}

func TestDiskFollowsItsNotebook(t *testing.T) {
	tier.Gate(t)
	tr := newHosts(t, 0, 2)
	v := startNotebook(tr, tr.rack.Hosts[0])
	v.berth("stop nb --wait")
	v.berth("up colleague --template lab --gpus 2 --on", v.server.Name)
	v.berth("start nb --wait")
	if v.wantFiles("nb", v.sums) == v.server {
		t.Error("the notebook runs on the full host")
	}
	v.awaitImages(v.server, 1)
}

func TestBackupsAndDrain(t *testing.T) {
	tr := newHosts(t, 0, 2)
	v := startNotebook(tr, tr.rack.Hosts[0])
	ofRunning, first := v.berth("volume backup nb -o name"), v.sums
	v.write(3)
	v.berth("stop nb --wait")
	v.berth("volume backup nb")
	v.berth("up clone --template lab --volume nb@" + ofRunning)
	v.wantFiles("clone", first)
	dir := t.TempDir()
	v.berth("cp nb@latest:/data/model nb@latest:/etc/tool", dir)
	data, _ := os.ReadFile(filepath.Join(dir, "model"))
	if tool, err := os.ReadFile(filepath.Join(dir, "tool")); string(tool) != "tool\n" || !strings.HasPrefix(v.sums, fmt.Sprintf("%x", md5.Sum(data))) {
		t.Errorf("the files of the backup are wrong: %q, %v", tool, err)
	}
	v.berth("admin node drain --now --volumes --wait --timeout 5m", v.server.Name)
	v.awaitImages(v.server, 0)
	v.berth("start nb --wait")
	v.wantFiles("nb", v.sums)
}

func TestFilesOfAMovedDiskNeedNoStart(t *testing.T) {
	tr := newHosts(t, 0, 2)
	v := startNotebook(tr, tr.rack.Hosts[0])
	v.berth("stop nb --wait")
	v.berth("volume move nb") // to a host without the image
	v.berth("cp nb:/etc/tool nb:/data/model", t.TempDir())
	v.berth("start nb --wait")
	v.wantFiles("nb", v.sums)
}

func TestNotebookOutlivesItsHost(t *testing.T) {
	tr := newHosts(t, 0, 3)
	lost := tr.rack.Hosts[2]
	v := startNotebook(tr, lost)
	v.berth("volume backup nb")
	old, backedUp := v.volume().ID, v.sums
	v.write(3)
	lost.Kill()
	v.await(`"reachable": false`, "admin", "node", "get", lost.Name, "-o", "json")
	v.berth("volume restore nb --start --yes")
	v.wantFiles("nb", backedUp)
	v.must(nil, lost.Start())
	v.await("is back; the old volume.*"+old, "events", "--last", "0", "-o", "json")
	v.berth("up newer --template lab --volume", old)
	v.wantFiles("newer", v.sums)
	v.wantFiles("nb", backedUp)
}

func TestJobOutlivesItsHost(t *testing.T) {
	tr := newHosts(t, 0, 2)
	lost := tr.rack.Hosts[1]
	v := startNotebook(tr, lost)
	v.must(v.server.Berth(v.Context(), "run", "train", "--image", "demo:latest", "--on", lost.Name, "--storage", "128MiB", "--", "sh", "-c",
		`cd $BERTH_RESULTS; head -c 3000000 /dev/urandom >model.pt; echo '{"loss":0.125}' >metrics.json; md5sum model.pt`))
	download := func() string {
		out := v.berth("job results train -")
		return regexp.MustCompile(`^Downloading .*\n`).ReplaceAllString(out, "") // a backup's size includes its headers
	}
	log, results := v.berth("logs train --timestamps"), download()
	v.await("results backed up", "get", "train")
	v.awaitBackups(v.server, model.SubjectLog, "train", 1)
	v.awaitBackups(v.server, model.SubjectResults, "train", 1)
	lost.Kill()
	v.await("0.125", "job", "metrics", "train")
	if len(results) < 3000000 || v.berth("logs train --timestamps") != log || download() != results {
		t.Errorf("the log or the results differ from those on the host: %s", log)
	}
}

// The image was saved on a worker, and no other node has ever run it.
func TestSavedImageOutlivesItsHost(t *testing.T) {
	tr := newHosts(t, 0, 3)
	lost := tr.rack.Hosts[1]
	v := startNotebook(tr, lost)
	v.berth("image save nb env")
	v.berth("admin node cordon", v.server.Name)
	v.berth("admin node cordon", tr.rack.Hosts[2].Name)
	v.berth("up box --template lab --image env")
	v.berth("admin node uncordon", tr.rack.Hosts[2].Name)
	sums := v.shell("box", "echo notes >/data/model; "+printSums)
	v.berth("stop box --wait")
	v.berth("volume backup box")
	v.awaitBackups(v.server, model.SubjectBlob, "docker.io/library/env:latest", 4) // manifest, configuration and two layers
	if list := v.berth("image ls"); strings.Contains(list, "(backup)") {
		t.Errorf("all images are on nodes:\n%s", list)
	}
	v.must(nil, lost.PowerOff(v.Context()))
	v.await(`\(backup\)`, "image", "ls")
	v.berth("volume restore box --start --yes")
	v.wantFiles("box", sums)
}

// awaitBackups waits until the hosts have stored a number of streams of one kind and name. server has the key.
func (tr *faultTest) awaitBackups(server *hosts.Host, kind model.SubjectKind, name string, want int) {
	tr.Helper()
	keys, err := keyring.Open(filepath.Join(server.Data(), "secret.key"))
	tr.must(nil, err)
	tr.must(nil, hosts.Eventually(tr.Context(), func(ctx context.Context) error {
		count := 0
		for _, h := range tr.rack.Hosts {
			found, _ := backupstore.FindOutputs(ctx, backupstore.NewDir(agent.BackupsDir(h.Data())), keys) // the next try reads again
			for _, stream := range found.Items {
				if stream.Kind == kind && stream.Name == name {
					count++
				}
			}
		}
		if count < want {
			return fmt.Errorf("%s has %d backups of kind %s, want %d", name, count, kind, want)
		}
		return nil
	}))
}

// volume returns the volume of nb.
func (v *volumeTest) volume() *model.Volume {
	v.Helper()
	volume, err := v.server.Client().Volumes.Get(v.Context(), "nb")
	v.must(nil, err)
	return volume
}
