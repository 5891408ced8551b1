package agent

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"berth/agent/containerspec"
	"berth/internal/retry"
	"berth/model"
	"berth/model/oci"
	"berth/model/process"
	"berth/runtime"
	"berth/runtime/runtimetest"
	"berth/test/support/need"
	"berth/test/support/tier"
)

// startPrepared starts an agent with a run that has a volume, a port and a probe
// and is ready at once.
func (h *host) startPrepared(t *testing.T, edit func(*model.Assignment)) *daemon {
	t.Helper()
	h.networks.Serve("run-1", 8888, answerStatus(200))
	if edit == nil {
		edit = func(*model.Assignment) {}
	}
	return h.startRun(t, all(withEverything, edit))
}

func TestARunGetsItsVolumeAndItsNetwork(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		d := h.startPrepared(t, nil)
		spec := h.createdSpecs()[0]
		disk := h.volumeDir(t, "volume-1")
		data := runtime.Mount{Source: filepath.Join(disk, "data"), Target: "/home/user", FromImage: true}
		results := runtime.Mount{Source: filepath.Join(disk, "results"), Target: "/.berth/results"}
		if spec.Disk != disk || spec.HomeDir != "/home/user" || len(spec.Mounts) != 5 || !reflect.DeepEqual(spec.Mounts[0], data) ||
			!reflect.DeepEqual(spec.Mounts[1], results) {
			t.Errorf("disk %s, home %s, mounts %v", spec.Disk, spec.HomeDir, spec.Mounts)
		}
		if want := "BERTH_RESULTS=/.berth/results"; !slices.Contains(spec.Env, want) {
			t.Errorf("no %s in %v", want, spec.Env)
		}
		if info, err := os.Stat(results.Source); err != nil || !info.IsDir() {
			t.Errorf("the directory of results: %v, %v", info, err)
		}
		if spec.Labels[containerspec.LabelVolume] != "volume-1" || spec.NetNS == "" {
			t.Errorf("labels %v, netns %q", spec.Labels, spec.NetNS)
		}
		network, _ := h.networks.Attached("run-1")
		want := runtime.NetworkSpec{ID: "run-1", Hostname: "env",
			Ports: []runtime.PublishedPort{{HostIP: "127.0.0.1", HostPort: 30000, Container: 8888}}}
		if diff := cmp.Diff(want, network); diff != "" {
			t.Error(diff)
		}
		if r := c.runState("run-1"); r.Phase != model.PhaseRunning || !r.Volume.OnDisk {
			t.Errorf("%s, volume %+v", r.Phase, r.Volume)
		}
		access := []model.AccessInfo{{Type: "NODE_PORT", Protocol: "HTTP", Host: "127.0.0.1", Port: 30000, Name: "page", Path: "/lab?token=${token}"}}
		if diff := cmp.Diff(access, c.runState("run-1").access); diff != "" {
			t.Error(diff)
		}
		c.stop("run-1", "user_stop")
		advance(time.Second)
		if r, left := c.runState("run-1"), h.leftovers(); len(left) != 0 || r.listed() {
			t.Errorf("left: %v", left)
		}
		d.stop(t)
		c.check(t)
	})
}

func (h *host) volumeDir(t *testing.T, id string) string {
	t.Helper()
	list, err := h.volumes.List(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range list {
		if v.ID == id {
			return v.Path
		}
	}
	t.Fatalf("no volume %s", id)
	return ""
}

func TestATemplatesHomeStays(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.startPrepared(t, func(a *model.Assignment) { a.Spec.Env = []process.EnvVar{{Name: "HOME", Value: "/root"}} })
		if env := h.createdSpecs()[0].Env; !slices.Contains(env, "HOME=/root") || slices.Contains(env, "HOME=/home/user") {
			t.Errorf("environment: %v", env)
		}
		d.stop(t)
		h.cluster.check(t)
	})
}

func TestResultsDir(t *testing.T) {
	tier.Gate(t)
	need.Root(t)
	volume, user := t.TempDir(), runtime.User{UID: 12, GID: 34}
	for range 2 {
		if dir, err := makeUserDir(resultsDir(volume), user); err != nil || dir != filepath.Join(volume, "results") {
			t.Fatalf("%s, %v", dir, err)
		}
	}
	for name, want := range map[string]runtime.User{"": {}, "results": user} {
		var stat unix.Stat_t
		if err := unix.Stat(filepath.Join(volume, name), &stat); err != nil || stat.Uid != want.UID || stat.Gid != want.GID {
			t.Errorf("%q is of %d:%d, %v", name, stat.Uid, stat.Gid, err)
		}
	}
}

// TestRootOfARun: jobs and instances start with the files of the image only if their user asks for it.
func TestRootOfARun(t *testing.T) {
	for _, test := range []struct {
		kind  model.RunKind
		fresh bool
		want  runtime.RootPolicy
	}{
		{model.KindInteractive, false, runtime.RootKeep}, {model.KindInteractive, true, runtime.RootSetAside},
		{model.KindJob, false, runtime.RootKeep}, {model.KindJob, true, runtime.RootSetAside},
	} {
		a := &model.Assignment{Kind: test.kind, Spec: model.RunSpec{FreshRoot: test.fresh}}
		if got := containerspec.New("c", "i", "", a, &containerspec.Resources{}).Root; got != test.want {
			t.Errorf("%s, fresh %v: %v, want %v", test.kind, test.fresh, got, test.want)
		}
	}
}

func TestVolumeErrors(t *testing.T) {
	for _, test := range []struct {
		name    string
		prepare func(*host)
		made    bool
		reason  string
		gone    bool
	}{
		{"lost", nil, true, "volume_lost", true},
		// The agent's own test of the host needs a disk too.
		{"corrupt", func(h *host) { repeat(2, func() { h.volumes.FailNext("Mount", runtime.ErrCorrupt) }) }, false, "volume_corrupt", false},
		{"invalid", func(h *host) { repeat(2, func() { h.volumes.FailNext("Mount", runtime.ErrInvalid) }) }, false, "volume_failed", false},
	} {
		t.Run(test.name, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				if test.prepare != nil {
					test.prepare(h)
				}
				d := h.startPrepared(t, func(a *model.Assignment) { a.Volume.OnDisk = test.made })
				advance(time.Second)
				r := h.cluster.runState("run-1")
				if r.Phase != model.PhaseFailed || r.reason != test.reason || r.listed() || len(h.createdSpecs()) != 0 {
					t.Errorf("%s (%s: %s), %d containers made", r.Phase, r.reason, r.message, len(h.createdSpecs()))
				}
				volumes, _ := h.cluster.volumeAndHealthReports()
				gone := slices.ContainsFunc(volumes, func(v model.VolumeReport) bool { return v.Deleted })
				if gone != test.gone || len(h.leftovers()) != 0 {
					t.Errorf("reported gone: %v; left: %v", gone, h.leftovers())
				}
				if list, _ := h.volumes.List(t.Context()); len(list) != 0 {
					t.Errorf("volumes: %v", list)
				}
				d.stop(t)
				h.cluster.check(t)
			})
		})
	}
}

// Temporary failures are reported and retried for a while.
func TestPreparingIsTriedAgain(t *testing.T) {
	for _, test := range []struct {
		fail   func(*host, int)
		reason string
	}{
		{func(h *host, n int) { repeat(n, func() { h.volumes.FailNext("Mount", runtime.ErrTooLarge) }) }, "no_space"},
		{func(h *host, n int) { repeat(n, func() { h.networks.FailNext("Attach", runtime.ErrNoAddress) }) }, "no_address"},
	} {
		for _, lasts := range []bool{false, true} {
			inSynctest(t, func(t *testing.T, h *host) {
				test.fail(h, map[bool]int{false: 4, true: 1000}[lasts])
				d := h.startPrepared(t, nil)
				if r := h.cluster.runState("run-1"); r.Phase != model.PhasePulling || r.reason != test.reason {
					t.Errorf("at first: %s (%s: %s)", r.Phase, r.reason, r.message)
				}
				advance(startTimeout + retry.MaxBackoff)
				r := h.cluster.runState("run-1")
				if !lasts && r.Phase != model.PhaseRunning || lasts && (r.Phase != model.PhaseFailed || r.reason != test.reason) {
					t.Errorf("%s, lasts %v: %s (%s: %s)", test.reason, lasts, r.Phase, r.reason, r.message)
				}
				if lasts && len(h.leftovers()) != 0 {
					t.Errorf("left: %v", h.leftovers())
				}
				d.stop(t)
				h.cluster.check(t)
			})
		}
	}
}

// A stop doesn't wait for the creation of a volume.
func TestAStopWhileAVolumeIsMade(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		release := h.volumes.Block("Mount")
		defer release()
		d := h.startPrepared(t, nil)
		c.stop("run-1", "user_stop")
		waitIdle()
		if got := c.phases("run-1"); got != "pulling, stopped, release "+uuid(0) || len(h.leftovers()) != 0 {
			t.Errorf("phases: %s; left: %v", got, h.leftovers())
		}
		d.stop(t)
		c.check(t)
	})
}

// The next run of an instance starts as soon as the previous run has released the
// volume and the ports.
func TestTheNextRunWaitsForTheOneBefore(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		same := func(a *model.Assignment) { a.Instance = "instance-1" }
		d := h.startPrepared(t, same)
		release := h.volumes.Block("Unmount")
		c.stop("run-1", "user_stop")
		advance(time.Second)
		h.networks.Serve("run-2", 8888, answerStatus(200))
		c.place("run-2", all(withEverything, same, func(a *model.Assignment) { a.Volume.OnDisk = true }), uuid(1))
		advance(time.Minute)
		if r := c.runState("run-2"); r.Phase != model.PhasePulling || r.reason != "in_use" || !strings.Contains(r.message, "run-1") {
			t.Errorf("%s (%s: %s)", r.Phase, r.reason, r.message)
		}
		release()
		waitIdle()
		if r := c.runState("run-2"); r.Phase != model.PhaseRunning || r.access[0].Port != 30000 {
			t.Errorf("%s (%s: %s), at %v", r.Phase, r.reason, r.message, r.access)
		}
		if diff := cmp.Diff([]string{"network run-2", "volume volume-1"}, h.leftovers()); diff != "" {
			t.Error(diff)
		}
		d.stop(t)
		c.check(t)
	})
}

// An ended run doesn't unmount a volume that a new run uses, even after a restart.
func TestAnOldRunLeavesTheVolumeToTheNewOne(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		d := h.startPrepared(t, nil)
		h.gpus.SetProcesses(processOn(uuid(0), 7))
		h.cgroups(7, "/berth/run-1")
		c.stop("run-1", "user_stop") // the device can't be released
		advance(time.Second)
		h.networks.Serve("run-2", 8888, answerStatus(200))
		c.place("run-2", all(withEverything, func(a *model.Assignment) { a.Volume.OnDisk = true }), uuid(1))
		advance(time.Second)
		d.stop(t)
		d = h.startDaemon("")
		advance(time.Minute)
		if diff := cmp.Diff([]string{"network run-2", "volume volume-1"}, h.leftovers()); diff != "" {
			t.Error(diff)
		}
		if r := c.runState("run-1"); !r.listed() || !r.stuck[uuid(0)] {
			t.Error("the device that is still used was released")
		}
		d.stop(t)
		c.check(t)
	})
}

// The end of a run is recorded before its volume and network are released. The
// devices stay held until then.
func TestUnreleasedResourcesHoldTheDevices(t *testing.T) {
	for _, what := range []string{"volume", "network"} {
		inSynctest(t, func(t *testing.T, h *host) {
			c := h.cluster
			d := h.startPrepared(t, nil)
			if what == "volume" {
				repeat(10, func() { h.volumes.FailNext("Unmount", errors.New("unmount: input/output error")) })
			} else {
				repeat(10, func() { h.networks.FailNext("Detach", errors.New("iptables: resource temporarily unavailable")) })
			}
			c.stop("run-1", "user_stop")
			advance(2 * killTimeout)
			if r := c.runState("run-1"); r.Phase != model.PhaseStopped || !r.held[uuid(0)] || !r.stuck[uuid(0)] {
				t.Errorf("%s: %s, held %v, stuck %v", what, r.Phase, r.held, r.stuck)
			}
			advance(time.Minute)
			if got := c.phases("run-1"); !strings.HasSuffix(got, "stopped, release "+uuid(0)) || len(h.leftovers()) != 0 {
				t.Errorf("%s: phases: %s; left %v", what, got, h.leftovers())
			}
			d.stop(t)
			c.check(t)
		})
	}
}

func TestImagesArePulled(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		const reference = "registry.lab/train:1"
		digest := h.Offer(runtimetest.Remote{Reference: reference, Username: "ann", Password: "pa55"})
		release := h.Block("Unpack")
		d := h.startRun(t, func(a *model.Assignment) {
			a.Spec.Image, a.Spec.ImageDigest = reference, digest
			a.Login = &model.RegistryLogin{Host: "registry.lab", Username: "ann", Password: model.NewSecret("pa55")}
		})
		if r := c.runState("run-1"); r.Phase != model.PhasePulling || r.reason != "pulling_image" || !strings.HasPrefix(r.message, "pulling image") {
			t.Errorf("%s (%s: %s)", r.Phase, r.reason, r.message)
		}
		want := oci.PullProgress{Reference: reference, DoneBytes: 500, TotalBytes: 1000, Layers: 2, LayersDone: 1}
		if got, ok := d.Pulling("run-1"); !ok || got != want {
			t.Errorf("progress: %+v, %v", got, ok)
		}
		release()
		waitIdle()
		if r := c.runState("run-1"); r.Phase != model.PhaseRunning || h.createdSpecs()[0].Image != reference || len(c.nodeReports().images) != 2 {
			t.Errorf("%s (%s: %s); images %v", r.Phase, r.reason, r.message, c.nodeReports().images)
		}
		if _, ok := d.Pulling("run-1"); ok {
			t.Error("it is still being pulled")
		}
		d.stop(t)
		c.check(t)
	})
}

// TestImageOfAnotherNode checks that a run starts with an image that no registry has, but another node.
func TestImageOfAnotherNode(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		digest := fmt.Sprintf("sha256:%x", sha256.Sum256([]byte("content")))
		h.cluster.blobs = map[string]string{digest: "run-1"}
		d := h.startRun(t, func(a *model.Assignment) { a.Spec.Image, a.Spec.ImageDigest = "train:1", digest })
		if r := h.cluster.runState("run-1"); r.Phase != model.PhaseRunning {
			t.Errorf("%s (%s: %s)", r.Phase, r.reason, r.message)
		}
		if part, err := d.ReadBlob(t.Context(), oci.Blob{Image: digest, Digest: digest}, 0); err != nil || string(part.Data) != "content" {
			t.Errorf("the node sends %+v, %v to others", part, err)
		}
		if _, err := d.ReadBlob(t.Context(), oci.Blob{Image: "none", Digest: digest}, 0); model.CodeOf(err) != model.CodeNotFound {
			t.Errorf("a blob that the node doesn't have: %v", err)
		}
		d.stop(t)
	})
}

func TestAStopEndsAPull(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		digest := h.Offer(runtimetest.Remote{Reference: "registry.lab/train:1"})
		release := h.Block("Unpack")
		defer release()
		d := h.startRun(t, func(a *model.Assignment) { a.Spec.Image, a.Spec.ImageDigest = "registry.lab/train:1", digest })
		h.cluster.stop("run-1", "user_stop")
		waitIdle()
		if got := h.cluster.phases("run-1"); got != "pulling, stopped, release "+uuid(0) {
			t.Errorf("phases: %s", got)
		}
		d.stop(t)
		h.cluster.check(t)
	})
}

func TestPullThatAdvancesGetsMoreTime(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		digest := h.Offer(runtimetest.Remote{Reference: "registry.lab/train:1"})
		h.FailNext("Pull", runtime.ErrRegistry)
		h.FailNext("Unpack", runtime.ErrRegistry)
		release := h.Block("Unpack")
		d := h.startRun(t, func(a *model.Assignment) { a.Spec.Image, a.Spec.ImageDigest = "registry.lab/train:1", digest })
		advance(startTimeout + time.Minute)
		release()
		advance(retry.MaxBackoff)
		if r := h.cluster.runState("run-1"); r.Phase != model.PhaseRunning {
			t.Errorf("%s (%s: %s)", r.Phase, r.reason, r.message)
		}
		d.stop(t)
	})
}

func TestPullsThatFail(t *testing.T) {
	const reference = "registry.lab/train:1"
	for _, test := range []struct {
		name   string
		offer  runtimetest.Remote
		fail   error
		reason string
	}{
		{"password", runtimetest.Remote{Reference: reference, Username: "bob", Password: "other"}, nil, "registry_denied"},
		{"password told", runtimetest.Remote{Reference: reference}, fmt.Errorf("GET https://ann:pa55-w0rd@registry.lab: %w", runtime.ErrDenied), "registry_denied"},
		{"absent", runtimetest.Remote{Reference: "registry.lab/other:1"}, nil, "image_missing"},
		{"platform", runtimetest.Remote{Reference: reference, Architecture: "s390x"}, nil, "wrong_platform"},
		{"damaged", runtimetest.Remote{Reference: reference, Damaged: true}, nil, "image_invalid"},
	} {
		inSynctest(t, func(t *testing.T, h *host) {
			digest := h.Offer(test.offer)
			if test.offer.Reference != reference {
				digest = "sha256:00"
			}
			if test.fail != nil {
				h.FailNext("Pull", test.fail)
			}
			d := h.startRun(t, func(a *model.Assignment) {
				a.Spec.Image, a.Spec.ImageDigest = reference, digest
				a.Login = &model.RegistryLogin{Host: "registry.lab", Username: "ann", Password: model.NewSecret("pa55-w0rd")}
				if test.reason != "registry_denied" {
					a.Login = nil
				}
			})
			r := h.cluster.runState("run-1")
			if r.Phase != model.PhaseFailed || r.reason != test.reason || r.listed() || strings.Contains(r.message, "pa55") {
				t.Errorf("%s: %s (%s: %s)", test.name, r.Phase, r.reason, r.message)
			}
			d.stop(t)
			h.cluster.check(t)
		})
	}
}

// A pull is retried for a while if the registry is unreachable or the image is too large.
func TestPullsAreTriedAgain(t *testing.T) {
	const reference = "registry.lab/train:1"
	for _, test := range []struct {
		err    error
		reason string
		lasts  bool
	}{
		{runtime.ErrRegistry, "registry_unavailable", false}, {runtime.ErrRegistry, "registry_unavailable", true},
		{runtime.ErrTooLarge, "no_space", false}, {runtime.ErrTooLarge, "no_space", true},
	} {
		inSynctest(t, func(t *testing.T, h *host) {
			c := h.cluster
			digest := h.Offer(runtimetest.Remote{Reference: reference})
			repeat(map[bool]int{false: 5, true: 1000}[test.lasts], func() { h.FailNext("Pull", test.err) })
			d := h.startRun(t, func(a *model.Assignment) { a.Spec.Image, a.Spec.ImageDigest = reference, digest })
			if r := c.runState("run-1"); r.Phase != model.PhasePulling || r.reason != test.reason || !strings.Contains(r.message, "retrying") {
				t.Errorf("at first: %s (%s: %s)", r.Phase, r.reason, r.message)
			}
			advance(startTimeout + retry.MaxBackoff)
			want := map[bool]model.Phase{false: model.PhaseRunning, true: model.PhaseFailed}[test.lasts]
			if r := c.runState("run-1"); r.Phase != want {
				t.Errorf("%s, lasts %v: %s (%s: %s)", test.reason, test.lasts, r.Phase, r.reason, r.message)
			}
			d.stop(t)
			c.check(t)
		})
	}
}

// A run without an assignment after its preparation leaves nothing behind.
func TestARunThatGoesWhileItIsPrepared(t *testing.T) {
	for name, block := range map[string]func(*host) func(){
		"volume":  func(h *host) func() { return h.volumes.Block("Mount") },
		"network": func(h *host) func() { return h.networks.Block("Attach") },
		"image":   func(h *host) func() { return h.Block("Unpack") },
	} {
		inSynctest(t, func(t *testing.T, h *host) {
			digest := h.Offer(runtimetest.Remote{Reference: "registry.lab/train:1"})
			release := block(h)
			d := h.startPrepared(t, func(a *model.Assignment) { a.Spec.Image, a.Spec.ImageDigest = "registry.lab/train:1", digest })
			h.cluster.markLost("run-1", true)
			waitIdle()
			release()
			advance(time.Second)
			if left := h.leftovers(); len(left) != 0 || d.Stats().Runs != 0 || len(h.createdSpecs()) != 0 {
				t.Errorf("%s: left %v, %d runs", name, left, d.Stats().Runs)
			}
			d.stop(t)
			h.cluster.check(t)
		})
	}
}

// The result of a task is ignored if the run was unassigned at the same moment.
func TestAResultForARunThatHasGone(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.startDaemon("")
		waitIdle()
		a := &model.Assignment{Run: "run-1", Phase: model.PhasePulling}
		withEverything(a)
		c := containerIn(runtime.StateRunning)
		for name, begin := range map[string]func(r *runner, in input){
			"pull":    func(r *runner, in input) { r.pullImage(t.Context(), in) },
			"prepare": func(r *runner, in input) { _ = r.prepareResources(t.Context(), in) },
			"probe":   func(r *runner, in input) { r.startProbe(t.Context(), in) },
		} {
			h.volumes.FailNext("Mount", runtime.ErrCorrupt)
			r := &runner{agent: d.Agent, run: "run-1", doneTasks: make(chan *task, 2)}
			begin(r, input{assignment: a, container: c})
			r.finishTask(<-r.doneTasks)
			if p := &r.progress; p.end != nil || p.image != "" || p.resources != nil || r.failures != 0 {
				t.Errorf("%s: %+v", name, p)
			}
		}
		d.stop(t)
	})
}
