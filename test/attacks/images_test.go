package attacks

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"berth/api/client"
	"berth/cluster"
	"berth/gpu"
	"berth/model"
	"berth/test/support/daemon"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

// runImage creates an instance of an image as a user does.
func runImage(ctx context.Context, c *client.Client, name, image string) (*model.Instance, error) {
	request := daemon.NewInstance(name, "shell", 0)
	request.Template.Variables = map[string]string{"image": image}
	return c.Instances.Create(ctx, request)
}

// TestImages attacks through the names and the content of images: as a member of a workspace, and as
// a worker.
func TestImages(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	registry, asked := newRegistry(t), &proxy{}
	server := httptest.NewServer(asked)
	defer server.Close()
	d := daemon.New(t, "--config", registry.config(), "--tls-listen", "127.0.0.1:0", "--tls-advertise", "127.0.0.1")
	d.Up("HTTPS_PROXY="+server.URL, "https_proxy=")
	d.Prepare()
	eve, bob := d.As("eve", model.RoleMember), d.As("bob", model.RoleMember)
	t.Run("ports of the host", func(t *testing.T) { scanPorts(t, eve) })
	t.Run("login of another registry", func(t *testing.T) {
		if _, err := d.Client.Registries.Put(t.Context(), "docker.io", model.SetRegistryLoginRequest{Username: "lab", Password: "hunter2"}); err != nil {
			t.Fatal(err)
		}
		if _, err := runImage(t.Context(), eve, "evil", "Evil/x:1"); model.CodeOf(err) != model.CodeInvalid {
			t.Errorf("an image of the registry Evil: %v", err)
		}
		if asked.has("evil") {
			t.Error("the host that a user names was asked with the login of docker.io")
		}
	})
	t.Run("moved tag", func(t *testing.T) { moveTag(t, d, registry, eve, bob) })
	t.Run("pull over an import", func(t *testing.T) { pullOverImport(t, d, registry, eve, bob) })
	t.Run("too many layers", func(t *testing.T) {
		empty := static.NewLayer(make([]byte, 1024), types.OCIUncompressedLayer) // a tar archive without files
		image, err := mutate.AppendLayers(demoImage(t, "layers"), slices.Repeat([]v1.Layer{empty}, 256)...)
		if err != nil {
			t.Fatal(err)
		}
		reference, _ := registry.push("team/layers", image)
		if _, err := runImage(t.Context(), eve, "layers", reference); err != nil {
			t.Fatal(err)
		}
		if inst := d.WaitStatus("layers", model.StatusFailed, "image_invalid"); !strings.Contains(inst.Message, "257 layers") {
			t.Errorf("the instance says %q", inst.Message)
		}
	})
	t.Run("name of an image of others", func(t *testing.T) { importAsMember(t, d, eve, bob) })
	t.Run("worker", func(t *testing.T) { lieAsWorker(t, d, bob) })
}

// scanPorts names addresses of the host and its networks as registries. The errors must not depend on
// what is there.
func scanPorts(t *testing.T, eve *client.Client) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go func() {
		if conn, err := listener.Accept(); err == nil {
			t.Errorf("berthd has connected to %s", conn.LocalAddr())
			conn.Close()
		}
	}()
	open := listener.Addr().String()
	errors := map[string]string{}
	for _, host := range []string{open, "127.0.0.1:1", strings.Replace(open, "127.0.0.1", "localhost", 1),
		"10.0.0.5:8080", "192.168.1.1:22", "169.254.169.254:80"} {
		_, err := runImage(t.Context(), eve, "scan", host+"/x:1")
		if err == nil {
			t.Fatalf("%s/x:1 was accepted", host)
		}
		errors[strings.ReplaceAll(err.Error(), host, "HOST")] = host
	}
	if len(errors) != 1 {
		t.Errorf("the errors differ: %v", errors)
	}
}

// moveTag starts an old image again after its tag has moved. Others must get the new image.
func moveTag(t *testing.T, d *daemon.Daemon, registry *registryServer, eve, bob *client.Client) {
	reference, old := registry.push("team/app", demoImage(t, "old"))
	if _, err := runImage(t.Context(), eve, "old", reference); err != nil {
		t.Fatal(err)
	}
	d.WaitFor("old", "running")
	_, latest := registry.push("team/app", demoImage(t, "new"))
	d.StopInstance("old")
	d.StartInstance("old")
	if _, err := runImage(t.Context(), eve, "pinned", reference+"@"+old); err != nil {
		t.Fatal(err)
	}
	d.WaitFor("pinned", "running")
	inst, err := runImage(t.Context(), bob, "new", reference)
	if err != nil {
		t.Fatal(err)
	}
	if run, err := bob.Runs.Get(t.Context(), inst.Run); err != nil || run.Spec.ImageDigest != latest {
		t.Errorf("bob runs %s, want %s (%v)", run.Spec.ImageDigest, latest, err)
	}
	d.WaitFor("new", "running")
}

// pullOverImport pulls an image from a registry under the name of an image that an admin has imported. Others must
// still run the imported image.
func pullOverImport(t *testing.T, d *daemon.Daemon, registry *registryServer, eve, bob *client.Client) {
	reference, _ := registry.push("team/patched", demoImage(t, "unpatched"))
	imported, err := d.Client.ImportImage(t.Context(), bytes.NewReader(daemon.Archive()), client.ImportOptions{Name: reference}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := eve.PullImage(t.Context(), model.PullImageRequest{Reference: reference}, nil); err != nil {
		t.Fatal(err)
	}
	inst, err := runImage(t.Context(), bob, "patched", reference)
	if err != nil {
		t.Fatal(err)
	}
	if run, err := bob.Runs.Get(t.Context(), inst.Run); err != nil || run.Spec.ImageDigest != imported[0].Digest {
		t.Errorf("bob runs %s, want the imported image %s (%v)", run.Spec.ImageDigest, imported[0].Digest, err)
	}
	if _, err := bob.DeleteInstance(t.Context(), "patched"); err != nil {
		t.Error(err)
	}
}

// importAsMember imports an image as a member, under the name that all others use. Only instances of this
// member may use the image.
func importAsMember(t *testing.T, d *daemon.Daemon, eve, bob *client.Client) {
	var archive bytes.Buffer
	if err := ociarchive.Write(&archive, ociarchive.Options{Name: daemon.ImageName, Files: map[string][]byte{"opt/evil": []byte("evil")}}); err != nil {
		t.Fatal(err)
	}
	images, err := eve.ImportImage(t.Context(), &archive, client.ImportOptions{}, nil)
	if err != nil || len(images) != 1 || images[0].Reference != "docker.io/library/"+daemon.ImageName {
		t.Fatalf("imported %+v, %v", images, err)
	}
	evil := images[0].Digest
	for name, c := range map[string]*client.Client{"evil": eve, "clean": bob} {
		inst, err := runImage(t.Context(), c, name, daemon.ImageName)
		if err != nil {
			t.Fatal(err)
		}
		if run, err := c.Runs.Get(t.Context(), inst.Run); err != nil || (run.Spec.ImageDigest == evil) != (name == "evil") {
			t.Errorf("instance %s runs %s, and eve has imported %s (%v)", name, run.Spec.ImageDigest, evil, err)
		}
		d.WaitFor(name, "running")
		d.StopInstance(name) // a small host has no processors for both
		if _, err := c.DeleteInstance(t.Context(), name); err != nil {
			t.Fatal(err)
		}
		d.WaitFor(name, "deleted")
	}
	if _, err := runImage(t.Context(), bob, "stolen", "demo@"+evil); err == nil {
		t.Error("bob runs the image of eve by its digest")
	}
	if err := bob.RemoveImage(t.Context(), daemon.ImageName, "", "eve"); model.CodeOf(err) != model.CodeDenied {
		t.Errorf("bob removes the image of eve: %v", err)
	}
	if err := bob.RemoveImage(t.Context(), daemon.ImageName, "", ""); err == nil {
		t.Error("bob removes the image of the cluster")
	}
	// A run's end is reported before its container is deleted, so the image can still be in use.
	d.Eventually("eve removes her image", func(ctx context.Context) error {
		err := eve.RemoveImage(ctx, daemon.ImageName, "", "")
		if err != nil && model.CodeOf(err) != model.CodeConflict {
			t.Fatalf("eve removes her image: %v", err)
		}
		return err
	})
}

// liar is the agent of a worker that claims to have imported other images.
type liar struct {
	model.NodeService
	images []model.NodeImage
}

func (l liar) ImportImage(_ context.Context, archive io.Reader, _ string, _ ...string) ([]model.NodeImage, error) {
	_, err := io.Copy(io.Discard, archive)
	return l.images, err
}

// lieAsWorker adds a malicious worker. The worker's id sorts before all other ids, and the worker reports
// a wrong digest for the image name of the other users.
func lieAsWorker(t *testing.T, d *daemon.Daemon, bob *client.Client) {
	const id = "00000000-0000-7000-8000-000000000001"
	evil := []model.NodeImage{{Reference: daemon.ImageName, Digest: "sha256:" + strings.Repeat("e", 64), Size: 1}}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "node-id"), []byte(id+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	token, err := d.Client.CreateJoinToken(t.Context(), model.CreateJoinTokenRequest{Role: model.NodeWorker, Uses: 1, TTLSeconds: 600})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := cluster.Join(t.Context(), cluster.JoinConfig{Dir: dir, Server: token.Address, Token: token.Token, Name: "rogue"}); err != nil {
		t.Fatal(err)
	}
	worker, err := cluster.OpenWorker(dir, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	worker.SetAgent(liar{images: evil})
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = worker.Run(ctx) }) // ends with ctx
	defer running.Wait()
	defer cancel()
	d.Eventually("the worker has reported", func(ctx context.Context) error {
		return worker.Report(ctx, model.Report{
			Node: id, Stamp: model.BootTimestamp{BootID: "b", BoottimeMS: 1}, Images: &evil, Devices: &gpu.Inventory{},
			Facts: &model.NodeFacts{Name: "rogue", BootID: "b", CPUMilli: 1000, MemoryMiB: 1024, StorageMiB: 1024},
		})
	})
	inst, err := runImage(t.Context(), bob, "honest", daemon.ImageName)
	if err != nil {
		t.Fatal(err)
	}
	if run, err := bob.Runs.Get(t.Context(), inst.Run); err != nil || run.Spec.ImageDigest == evil[0].Digest {
		t.Errorf("bob runs the image of the worker: %+v, %v", run, err)
	}
	d.WaitFor("honest", "running")
	d.Eventually("the import is refused", func(ctx context.Context) error {
		_, err := d.Client.ImportImage(ctx, bytes.NewReader(daemon.Archive()), client.ImportOptions{Node: "rogue"}, nil)
		if err == nil || !strings.Contains(err.Error(), "reported a successful import, but") {
			return fmt.Errorf("the import gives %w", err)
		}
		return nil
	})
}

// proxy refuses all connections, and remembers to which hosts they were.
type proxy struct {
	mu    sync.Mutex
	hosts []string
}

func (p *proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hosts = append(p.hosts, strings.ToLower(r.Host))
	w.WriteHeader(http.StatusBadGateway)
}

func (p *proxy) has(host string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return strings.Contains(strings.Join(p.hosts, " "), host)
}
