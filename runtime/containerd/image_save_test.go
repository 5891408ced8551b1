package containerd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/platforms"
	"golang.org/x/sys/unix"

	"berth/gpu"
	"berth/model/oci"
	"berth/model/process"
	"berth/runtime"
	"berth/runtime/containerd/layerdiff"
	"berth/runtime/containerd/registry"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

var (
	anna      = oci.Scope{Workspace: "lab", Owner: "anna"}
	savedName = anna.StoredName("docker.io/library/env:latest")
)

// newSaveFixture returns a fixture whose members have space for images. Nothing may be left in containerd at the end.
func newSaveFixture(t *testing.T, memberMiB int64, registries ...registry.Config) *fixture {
	return &fixture{t: t, Runtime: shared.openPulling(t, func(c *Config) {
		c.MaxWorkspaceBytes, c.MaxMemberBytes, c.Registries = 1<<30, memberMiB*mib, registries
		for _, allowed := range registries { // the name of a saved image has another registry
			c.Allowed = append(c.Allowed, allowed.Host)
		}
	})}
}

func (f *fixture) importDemo(options ociarchive.Options) {
	f.t.Helper()
	if _, err := f.Import(f.t.Context(), bytes.NewReader(demoArchive(f.t, options)), demoImage); err != nil {
		f.t.Fatal(err)
	}
}

// startOnDisk starts a container that waits.
func (f *fixture) startOnDisk(id, image string) runtime.Spec {
	f.t.Helper()
	spec := onDisk(id, newDisk(f.t, 64), "sleep 600")
	spec.Image = image
	f.start(spec)
	return spec
}

// shell runs a script in a running container, and returns the output.
func (f *fixture) shell(id, script string) string {
	f.t.Helper()
	var out bytes.Buffer
	if code, err := f.Exec(f.t.Context(), id, execSpec("sh", "-ec", "exec 2>&1;"+script), process.ExecStreams{Stdout: &out}); err != nil || code != 0 {
		f.t.Fatalf("%s: code %d, %v: %s", script, code, err, &out)
	}
	return out.String()
}

func (f *fixture) remove(id string) {
	f.t.Helper()
	err := f.Kill(f.t.Context(), id)
	_, waitErr := f.Wait(f.t.Context(), id)
	if err := errors.Join(err, waitErr, f.Delete(f.t.Context(), id)); err != nil {
		f.t.Fatal(err)
	}
}

// fileCapability returns the attribute for CAP_NET_RAW, as the kernel stores it when root of a container sets it.
func fileCapability(t *testing.T, pid int) []byte {
	root, err := strconv.Atoi(strings.Fields(readProcFile(t, pid, "uid_map"))[1])
	if err != nil {
		t.Fatal(err)
	}
	return []byte{1, 0, 0, 3, 0, 0x20, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, byte(root), byte(root >> 8), byte(root >> 16), byte(root >> 24)}
}

// TestSavedFiles checks which files of a container with a GPU a saved image has, and that they are unchanged.
func TestSavedFiles(t *testing.T) {
	f := newSaveFixture(t, 100)
	f.importDemo(ociarchive.Options{Files: map[string][]byte{"opt/old/file": nil, "opt/gone": nil, "usr/lib64/libc.so": nil, "root/.netrc": nil}})
	spec := onDisk("saved", newDisk(t, 64), "sleep 600")
	spec.Devices, spec.Env = []string{"GPU-1"}, []string{"TOKEN=secret"}
	if err := f.SetDevices(t.Context(), []gpu.ContainerDevice{{Name: "GPU-1", Files: []gpu.DriverFile{
		{Source: "/bin/true", Target: gpu.DriverLibDir + "/libcuda.so.1"}, {Source: "/bin/true", Target: "/opt/vendor/bin/smi"},
	}}}); err != nil {
		t.Fatal(err)
	}
	pid := f.start(spec).Pid
	f.shell(spec.ID, `until [ -L /usr/lib64/libcuda.so.1 ]; do sleep 0.01; done
		rm -r /opt/old /opt/gone /root/.netrc; mkdir /opt/old /opt/empty; cd /opt/old
		echo new >new; chown 1000:65535 new; chmod 4750 new; ln new hard; ln -s /etc/shadow link; mkfifo pipe; touch .wh.new; cp /bin/busybox cat
		mkdir -p /root/.ssh /root/.cache/huggingface /etc/ssh/berth /workspace/p/.venv /workspace/.local/lib/python3.12
		touch /root/.ssh/id /root/.cache/huggingface/token /root/.profile /etc/ssh/berth/key /tmp/file /workspace/p/.venv/pyvenv.cfg
		echo '# berth: the jobs of this gang' >/etc/ssh/ssh_config`)
	if err := unix.Setxattr(pathInContainer(pid, "/opt/old/cat"), "security.capability", fileCapability(t, pid), 0); err != nil {
		t.Fatal(err)
	}
	cache := "glibc-ld.so.cache1.1\x01" + strings.Repeat("\x00", 35) + "\x48" + strings.Repeat("\x00", 15) + "/lib64/libcuda.so.1\x00" // one entry
	if err := os.WriteFile(filepath.Join(spec.Disk, runtime.DiskRoot, runtime.LayerUpper, "etc/ld.so.cache"), []byte(cache), 0o644); err != nil {
		t.Fatal(err)
	}
	saved, err := f.Save(t.Context(), runtime.SaveSpec{Container: spec.ID, Base: demoImage, Name: savedName})
	if got := fmt.Sprint(saved.Logins, saved.Packages); err != nil || got != "[/root/.cache/huggingface/token /root/.ssh] [.local/lib p/.venv]" {
		t.Fatalf("Save reports %s, %v", got, err)
	}
	f.remove(spec.ID)
	if err := f.RemoveImage(t.Context(), demoImage); err != nil {
		t.Fatal(err)
	}
	next := shellSpec("next", `find /opt /root /tmp /usr/lib64 /etc/ssh /workspace /.berth/driver ! -type d 2>/dev/null | sort; ls /opt; cd /opt/old
		stat -c '%u:%g %a %h' new; cat hard; readlink link; echo "[$TOKEN]"; su berth -c './cat /proc/self/status' | grep CapEff
		od -An -j20 -N1 -tu1 /etc/ld.so.cache`)
	next.Image = savedName
	want := "/opt/old/cat /opt/old/hard /opt/old/link /opt/old/new /opt/old/pipe /root/.profile /usr/lib64/libc.so empty old " +
		"1000:65535 4750 2 new /etc/shadow [] CapEff: 0000000000002000 0"
	if got := strings.Join(strings.Fields(f.output(next)), " "); got != want {
		t.Errorf("the image has\n%s\nwant\n%s", got, want)
	}

	// Other nodes get their files from the blob. So does a repair.
	f.must(os.Truncate(f.storedFile("snapshots/*/fs/opt/old/new"), 0))
	f.must(f.CheckImage(t.Context(), savedName, runtime.CheckQuick))
	next.ID = "repaired"
	if got := strings.Join(strings.Fields(f.output(next)), " "); got != want {
		t.Errorf("the image's blob has\n%s\nwant\n%s", got, want)
	}
}

// TestSaveUnpacksWhileWriting checks that an image's files are the ones that were written along with its layer.
func TestSaveUnpacksWhileWriting(t *testing.T) {
	f := newSaveFixture(t, 100)
	f.importDemo(ociarchive.Options{})
	f.startOnDisk("once", demoImage)
	f.shell("once", "echo installed >/first; truncate -s 8M /second")

	// Keep the file open, so that a second copy can't get its inode number.
	var early *os.File
	openEarly := func(written int64) {
		if early == nil && written > 4*mib {
			found, _ := filepath.Glob(filepath.Join(shared.spawnConfig().Dir, "root/*/snapshots/*/fs/first"))
			early, _ = os.Open(strings.Join(found, ""))
		}
	}
	_, err := f.Save(t.Context(), runtime.SaveSpec{Container: "once", Base: demoImage, Name: savedName, Progress: openEarly})
	f.must(err)
	if early == nil {
		t.Fatal("nothing was unpacked while the layer was written")
	}
	defer early.Close()

	earlyInfo, err := early.Stat()
	f.must(err)
	finalInfo, err := os.Stat(f.storedFile("snapshots/*/fs/first"))
	f.must(err)
	if !os.SameFile(earlyInfo, finalInfo) {
		t.Error("the layer was unpacked a second time")
	}
}

// TestSaveWithDiscardedLayers checks that a saved image can be copied to an empty host although this host has discarded
// the layers of the base: with the layers of a private registry, and without the registry.
func TestSaveWithDiscardedLayers(t *testing.T) {
	server := newTestRegistry(t)
	f := newSaveFixture(t, 100, server.config())
	base := imageFromArchive(t, demoArchive(t, ociarchive.Options{}))
	server.push(t, "lab/base", "1", base)
	for _, password := range []string{"right", "revoked"} {
		server.setIntercept(func(w http.ResponseWriter, r *http.Request) bool {
			if _, sent, _ := r.BasicAuth(); sent == "right" {
				return false
			}
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			w.WriteHeader(http.StatusUnauthorized)
			return true
		})
		source := runtime.ImageSource{Reference: server.host + "/lab/base:1", Username: "anna", Password: "right"}
		if _, err := f.Pull(t.Context(), source, nil); err != nil {
			t.Fatal(err)
		}
		mustDiscard(t, f.Runtime)
		f.startOnDisk(password, source.Reference)
		f.shell(password, "echo installed >/new")
		source.Password = password
		saved, err := f.Save(t.Context(), runtime.SaveSpec{Container: password, Base: source.Reference, Source: source, Name: savedName})
		if err != nil {
			t.Fatal(err)
		}
		f.remove(password)
		mustDiscard(t, f.Runtime)
		blobs, layers := f.readBlobs(saved.Image)
		if shared := bytes.Contains(base.manifest, []byte(layers[0])); shared != (password == "right") {
			t.Errorf("%s password: the image has the layer of its base: %t", password, shared)
		}
		wantNoLeftovers(t, f.Runtime)
		peers := func(_ context.Context, name string, offset int64, _ int) (oci.BlobPart, error) {
			part := blobs[name]
			part.Data = part.Data[offset:]
			return part, nil
		}
		if _, err := f.Pull(t.Context(), runtime.ImageSource{Reference: "env", Digest: saved.Digest, Scope: anna, Peers: peers}, nil); err != nil {
			t.Fatal(err)
		}
		spec := shellSpec("copy", "cat /new")
		if spec.Image = savedName; f.output(spec) != "installed\n" {
			t.Errorf("%s password: the copy lacks the file", password)
		}
		wantNoLeftovers(t, f.Runtime)
	}
}

// readBlobs reads all blobs of an image as another host does.
func (f *fixture) readBlobs(image runtime.Image) (blobs map[string]oci.BlobPart, layers []string) {
	f.t.Helper()
	record, err := f.client.ImageService().Get(f.t.Context(), image.Reference)
	if err != nil {
		f.t.Fatal(err)
	}
	manifest, err := images.Manifest(f.t.Context(), f.client.ContentStore(), record.Target, platforms.Default())
	if err != nil {
		f.t.Fatal(err)
	}
	for _, layer := range manifest.Layers {
		layers = append(layers, layer.Digest.String())
	}
	blobs = map[string]oci.BlobPart{}
	for _, name := range append([]string{image.Digest, manifest.Config.Digest.String()}, layers...) {
		blobs[name] = readWhole(f.t, f.Runtime, oci.Blob{Image: image.Digest, Digest: name})
	}
	return blobs, layers
}

// TestSaveLimits checks that a failed save changes nothing, and that a given image counts once, for its publisher.
func TestSaveLimits(t *testing.T) {
	tier.Invariant(t)
	f := newSaveFixture(t, 10) // enough for one image
	f.importDemo(ociarchive.Options{})
	f.startOnDisk("limits", demoImage)
	save := func(name string) error {
		_, err := f.Save(t.Context(), runtime.SaveSpec{Container: "limits", Base: demoImage, Name: name})
		return err
	}
	if err := save(savedName); err != nil {
		t.Fatal(err)
	}
	before := slices.Sorted(slices.Values(storedObjects(t, f.Runtime)))
	for _, c := range []struct {
		script, text string
		class        error
	}{
		{"truncate -s 1000G sparse", "while adding /x/sparse", runtime.ErrNoSpace},
		{"head -c 4000000 /dev/urandom >random", "member_gib", runtime.ErrNoSpace}, // fits, but not stored and unpacked
		{"mkdir $(seq 5000)", "member_gib", runtime.ErrNoSpace},                    // a small layer, but 4 KiB each on disk
		{"n=$(printf %0200d 0); for i in $(seq 30); do mkdir -p a/$n t; mv t/* a/$n 2>/dev/null || true; rmdir t; mv a t; done", "too deeply", runtime.ErrInvalid},
	} {
		f.shell("limits", "mkdir /x; cd /x; "+c.script)
		if err := save(savedName); !errors.Is(err, c.class) || !strings.Contains(err.Error(), c.text) {
			t.Errorf("after %s: %v", c.script, err)
		}
		if after := slices.Sorted(slices.Values(storedObjects(t, f.Runtime))); !slices.Equal(before, after) {
			t.Errorf("after %s, containerd has %q, and had %q", c.script, after, before)
		}
		f.shell("limits", "mv /x /tmp/$$")
	}

	// Only one image with such a file fits.
	const addFile = "head -c 1500000 /dev/urandom >/random"
	f.shell("limits", addFile)
	if err := save(savedName); err != nil {
		t.Fatal(err)
	}
	given := oci.Scope{Workspace: anna.Workspace}.StoredName("anna.berth/env:latest")
	if _, err := f.PublishImage(t.Context(), savedName, given); err != nil {
		t.Fatal(err)
	}
	if err := f.RemoveImage(t.Context(), savedName); err != nil {
		t.Fatal(err)
	}
	f.shell("limits", addFile)
	if err := save(savedName); !errors.Is(err, runtime.ErrNoSpace) {
		t.Errorf("a member gets space by giving an image: %v", err)
	}
}

// interruptedLayer calls a function before it accepts the first bytes of a layer.
type interruptedLayer struct {
	content   bytes.Buffer
	once      sync.Once
	interrupt func()
}

func (l *interruptedLayer) Write(p []byte) (int, error) {
	l.once.Do(l.interrupt)
	return l.content.Write(p)
}

// TestSaveOfChangingFiles changes a container while the first file of a directory is read.
func TestSaveOfChangingFiles(t *testing.T) {
	tier.Invariant(t)
	f := newFixture(t, ociarchive.Options{})
	spec, host := f.startOnDisk("changing", demoImage), t.TempDir()
	if err := os.WriteFile(filepath.Join(host, "second"), []byte("secret of the node"), 0o600); err != nil {
		t.Fatal(err)
	}
	request := layerdiff.Request{Upper: filepath.Join(spec.Disk, runtime.DiskRoot, runtime.LayerUpper), MaxBytes: 1 << 30}
	f.shell(spec.ID, "mkdir /a; truncate -s 8M /a/first; touch /a/second")
	layer := &interruptedLayer{interrupt: func() { f.shell(spec.ID, "echo grows >>/a/first; mv /a /b; ln -s "+host+" /a") }}
	if report, err := f.writeLayer(t.Context(), spec.ID, request, layer); err != nil || report.Error != "" {
		t.Errorf("a file has grown, and a directory has become a link: %+v, %v", report, err)
	}
	if bytes.Contains(layer.content.Bytes(), []byte("secret of the node")) {
		t.Error("the layer has a file of the host")
	}
	layer = &interruptedLayer{interrupt: func() { f.remove(spec.ID) }}
	if _, err := f.writeLayer(t.Context(), spec.ID, request, layer); !errors.Is(err, runtime.ErrNotRunning) {
		t.Errorf("the container has ended: %v", err)
	}

	hanging := filepath.Join(host, "helper") // as after a file has become a pipe
	if err := os.WriteFile(hanging, []byte("#!/bin/sh\nexec /bin/sleep 6000"), 0o700); err != nil {
		t.Fatal(err)
	}
	if report, err := layerdiff.Write(t.Context(), hanging, request, time.Millisecond, io.Discard); err != nil || !strings.Contains(report.Error, "read stalled") {
		t.Errorf("a process that hangs: %+v, %v", report, err)
	}
}

// TestSharedLayersCountOnce saves many small changes to one large image, under a quota that fits it only once.
func TestSharedLayersCountOnce(t *testing.T) {
	tier.Invariant(t)
	const quotaMiB = 30
	f := newSaveFixture(t, quotaMiB)
	policy, err := Config{MaxWorkspaceBytes: quotaMiB * mib, MaxMemberBytes: quotaMiB * mib}.ImagePolicy()
	if err != nil {
		t.Fatal(err)
	}
	f.SetImagePolicy(policy)

	save := func(container, base, tag string) (string, error) {
		name := anna.StoredName("docker.io/library/env:" + tag)
		_, err := f.Save(t.Context(), runtime.SaveSpec{Container: container, Base: base, Name: name})
		return name, err
	}

	f.importDemo(ociarchive.Options{})
	f.startOnDisk("clean", demoImage)
	f.shell("clean", "head -c 8000000 /dev/urandom >/large")
	large, err := save("clean", demoImage, "large")
	if err != nil {
		t.Fatal(err)
	}

	// Other files fill the disk faster than the quota allows, so each save has to measure what it has unpacked itself.
	var checks atomic.Uint64
	f.Statfs = func(_ string, stat *unix.Statfs_t) error {
		*stat = unix.Statfs_t{Bsize: mib, Blocks: 1 << 20, Bavail: 1<<20 - quotaMiB*checks.Add(1)}
		return nil
	}

	f.startOnDisk("update", large)
	for i := range 10 {
		f.shell("update", fmt.Sprintf("echo %d >/small", i))
		if _, err := save("update", large, strconv.Itoa(i)); err != nil {
			t.Fatalf("update %d: %v", i, err)
		}
	}

	// The large layer still counts when only the updates have it.
	f.remove("update")
	if err := f.RemoveImage(t.Context(), large); err != nil {
		t.Fatal(err)
	}
	f.shell("clean", "head -c 8000000 /dev/urandom >/large")
	if _, err := save("clean", demoImage, "other"); !errors.Is(err, runtime.ErrNoSpace) {
		t.Errorf("a second large layer: %v", err)
	}
}

func TestSpaceForSave(t *testing.T) {
	f := newSaveFixture(t, 30)
	f.importDemo(ociarchive.Options{})
	f.startOnDisk("space", demoImage)
	f.shell("space", "truncate -s 10M /large")
	if _, err := f.Save(t.Context(), runtime.SaveSpec{Container: "space", Base: demoImage, Name: savedName}); err != nil {
		t.Fatal(err)
	}

	// A tenth of the disk, 100 GiB, has to stay free.
	const keepFreeMiB = 100 << 10
	spaceWith := func(spareMiB int64, evictable ...string) (oci.Space, error) {
		f.Statfs = func(_ string, stat *unix.Statfs_t) error {
			free := uint64(keepFreeMiB + spareMiB)
			*stat = unix.Statfs_t{Bsize: mib, Blocks: 10 * keepFreeMiB, Bfree: free, Bavail: free}
			return nil
		}
		return f.SpaceForSave(t.Context(), oci.SpaceRequest{Name: anna.StoredName("next:1"), Evictable: evictable})
	}

	if space, err := spaceWith(7); err != nil || space.DiskBytes != 7*mib || space.QuotaBytes > 20*mib {
		t.Errorf("without evictions: %+v, %v", space, err)
	}
	if _, err := spaceWith(-1); !errors.Is(err, runtime.ErrNoSpace) {
		t.Errorf("on a full disk: %v", err)
	}
	if space, err := spaceWith(-1, savedName); err != nil || space.DiskBytes < 9*mib || space.QuotaBytes != 30*mib {
		t.Errorf("with an eviction: %+v, %v", space, err)
	}

	policy, err := Config{MaxWorkspaceBytes: 1 << 30, MaxMemberBytes: 10 * mib}.ImagePolicy()
	if err != nil {
		t.Fatal(err)
	}
	f.SetImagePolicy(policy)
	if _, err := spaceWith(7); !errors.Is(err, runtime.ErrNoSpace) {
		t.Errorf("with a full quota: %v", err)
	}
}
