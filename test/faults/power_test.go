package faults

import (
	"bytes"
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/test/support/hosts"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

var cuts = flag.Int("cuts", 100, "the number of power cuts")

// powerTest is a cluster whose hosts have their own disks, and a registry.
type powerTest struct {
	*volumeTest
	registry *hosts.Registry
	home     *hosts.Host // of instance nb
}

func newPowerTest(t *testing.T, n int) *powerTest {
	tr := newRack(t, hosts.Config{Bin: bin, OwnDisks: true}, n)
	p := &powerTest{volumeTest: &volumeTest{faultTest: tr, server: tr.rack.Hosts[0]}}
	var err error
	p.registry, err = tr.rack.ServeRegistry(t.Context(), p.imageWith("first"), 0)
	p.must(nil, err)
	return p
}

// imageWith returns an image that has a text in /etc/token.
func (p *powerTest) imageWith(token string) io.Reader {
	var archive bytes.Buffer
	p.must(nil, ociarchive.Write(&archive, ociarchive.Options{Files: map[string][]byte{"etc/token": []byte(token)}}))
	return &archive
}

func (p *powerTest) want(what, got, want string) {
	p.Helper()
	if !strings.Contains(got, want) {
		tier.Invariant(p.T)
		p.Fatalf("%s: got %.300q, want %q", what, got, want)
	}
}

// wantImage checks that the first job from an image succeeds on a host, and finds the token.
func (p *powerTest) wantImage(h *hosts.Host, image, token string) {
	p.Helper()
	p.want(image, p.berth("run check --storage 64MiB --image", image, "--on", h.Name, "-- cat /etc/token"), token)
	p.berth("rm check --yes")
}

// wantNoRepairs keeps the repair of images from hiding a missing sync.
func (p *powerTest) wantNoRepairs() {
	p.Helper()
	for _, h := range p.rack.Hosts {
		if strings.Contains(h.Log(), "is damaged") {
			tier.Invariant(p.T)
			p.Fatalf("a power cut damaged an image on %s", h.Name)
		}
	}
}

// boot restores the power, and waits until the new berthd processes take runs.
func (p *powerTest) boot(victims ...*hosts.Host) {
	p.Helper()
	for _, h := range victims {
		p.must(nil, h.RestorePower(p.Context()))
	}
	for _, h := range victims {
		p.eventually(func(ctx context.Context) error {
			if !h.IsRunning() {
				p.Fatalf("berthd on %s exited", h.Name)
			}
			n, err := p.server.Client().Nodes.Get(ctx, h.Name)
			if err == nil && (n.Facts.BootID != h.BootID() || !n.Ready || !n.Reachable) {
				err = fmt.Errorf("%s isn't back: %s", h.Name, n.Message)
			}
			return err
		})
	}
}

func TestPowerCutAfterPull(t *testing.T) {
	tier.Gate(t)
	p := newPowerTest(t, 1)
	p.must(nil, p.rack.FormCluster(t.Context(), 1))
	p.awaitReady(p.server)
	p.berth("image pull", p.registry.Reference)
	p.must(nil, p.server.CommitJournal())
	p.must(nil, p.server.CutPower(t.Context()))
	p.boot(p.server)
	p.wantImage(p.server, p.registry.Reference, "first")
	p.wantNoRepairs()
}

// TestPowerCuts cuts the power of a server, a worker or both during each kind of write. The first cut of each kind hits
// both, right after the acknowledgment. The others come at random moments.
func TestPowerCuts(t *testing.T) {
	p := newPowerTest(t, 2)
	p.chooseSeed()
	p.volumeTest = startNotebook(p.faultTest, p.rack.Hosts[1])
	p.berth("admin cluster set --trust-worker-volumes")
	p.berth("stop nb --wait")
	p.resumeNotebook()
	took, acknowledged := map[string]time.Duration{}, 0
	for i, done := 0, 0; done < *cuts; i++ {
		kind := writeKinds[i%len(writeKinds)]
		if !strings.Contains(kind.name, *only) {
			continue
		}
		victims, delay := p.rack.Hosts, 5*time.Minute
		if usual := took[kind.name]; usual > 0 {
			victims = [][]*hosts.Host{victims, victims[:1], victims[1:]}[p.random.IntN(3)]
			delay = time.Duration(p.random.Int64N(int64(usual) * 5 / 4))
		}
		w := kind.prepare(p, "t"+strings.ToLower(rand.Text()[:12]))
		after, isAcknowledged := p.cutDuring(w, delay, victims)
		if done++; isAcknowledged {
			took[kind.name] = after
			acknowledged++
		}
		t.Logf("%s cut %d: %s, %d hosts from %s, after %s, acknowledged: %t", time.Now().Format(time.TimeOnly),
			done, kind.name, len(victims), victims[0].Name, after.Round(time.Millisecond), isAcknowledged)
		p.boot(victims...)
		w.check(isAcknowledged)
		p.resumeNotebook()
		p.wantNoRepairs()
	}
	t.Logf("%d power cuts, %d of them right after an acknowledgment", *cuts, acknowledged)
}

// cutDuring cuts the power after a delay, or as soon as the write is acknowledged.
func (p *powerTest) cutDuring(w write, delay time.Duration, victims []*hosts.Host) (after time.Duration, acknowledged bool) {
	ctx, cancel := context.WithCancel(p.Context())
	defer cancel()
	began, ended := time.Now(), make(chan error, 1)
	go func() { ended <- w.run(ctx) }()
	select {
	case err := <-ended:
		p.must(nil, err)
		ended <- nil
	case <-time.After(delay):
	}
	after = time.Since(began)
	results := make(chan error, len(victims))
	for _, h := range victims {
		if p.random.IntN(2) == 0 {
			p.must(nil, h.CommitJournal())
		}
		go func() { results <- h.CutPower(p.Context()) }()
	}
	for range victims {
		p.must(nil, <-results)
	}
	cancel()
	return after, <-ended == nil
}

// resume starts an instance unless it's running.
func (p *powerTest) resume(instance string) {
	p.Helper()
	p.eventually(func(ctx context.Context) error {
		_, startErr := p.server.Berth(ctx, "start", instance, "--wait") // may still see the run from before the cut
		if _, err := p.server.Berth(ctx, "exec", instance, "--", "true"); err != nil {
			return fmt.Errorf("%w (start: %v)", err, startErr)
		}
		return nil
	})
}

func (p *powerTest) resumeNotebook() {
	p.Helper()
	p.resume("nb")
	p.home = p.wantFiles("nb", p.sums)
}

// TestDamagedImagesAreRepaired empties the files of an imported, a saved and a pulled image, as a disk that ignores
// flushes would. First the worker still has the compressed layers, and then it has nothing.
func TestDamagedImagesAreRepaired(t *testing.T) {
	p := newPowerTest(t, 2)
	worker := p.rack.Hosts[1]
	p.volumeTest = startNotebook(p.faultTest, worker)
	p.shell("nb", "echo saved >/etc/token")
	p.berth("image save nb env")
	p.berth("image pull", p.registry.Reference, "--node", worker.Name)
	p.awaitBackups(p.server, model.SubjectBlob, "docker.io/library/env:latest", 4)
	const unpacked, blobs = "snapshots/*/fs/*/*", "blobs/sha256/*"
	for _, patterns := range [][]string{{unpacked}, {unpacked, blobs}} {
		p.berth("stop nb --wait")
		worker.Pause()
		for _, pattern := range patterns {
			p.emptyFiles(filepath.Join(worker.Data(), "containerd/root/*", pattern))
		}
		p.must(nil, worker.CommitJournal())
		p.must(nil, worker.CutPower(t.Context()))
		p.boot(worker)
		p.berth("start nb --wait")
		p.want("host of the notebook", p.wantFiles("nb", p.sums).Name, worker.Name)
		p.wantImage(worker, "env", "saved")
		p.wantImage(worker, p.registry.Reference, "first")
	}
}

func (p *powerTest) emptyFiles(pattern string) {
	paths, _ := filepath.Glob(pattern) // the pattern is valid
	if len(paths) == 0 {
		p.Fatalf("nothing matches %s", pattern)
	}
	for _, path := range paths {
		if info, err := os.Lstat(path); err == nil && info.Mode().IsRegular() {
			p.must(nil, os.Truncate(path, 0))
		}
	}
}
