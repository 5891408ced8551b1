package faults

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/api/client"
	"berth/internal/retry"
	"berth/model"
	"berth/test/support/hosts"
	"berth/test/support/membucket"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

const (
	linkMbit   = 10
	flapTime   = 15 * time.Second
	payloadMiB = 30
	payload    = payloadMiB << 20
	maxRatio   = 1.2
	smallFile  = 4096
)

// linkTest is a server and a worker, the edge, which runs the instance nb. Automatic backups are off.
type linkTest struct {
	*volumeTest
	edge     *hosts.Host
	registry *hosts.Registry
	uplink   hosts.Uplink
	cut      func(hosts.Uplink, context.Context) error
}

func newLinkTest(t *testing.T, edgeOptions ...string) *linkTest {
	t.Parallel()
	tr := newHosts(t, 0, 2)
	l := &linkTest{edge: tr.rack.Hosts[1]}
	var err error
	l.registry, err = tr.rack.ServeRegistry(t.Context(), largeImage(tr), 0)
	tr.must(nil, err)
	tr.rack.Hosts[0].Options, l.edge.Options = []string{"--tls-api=true"}, edgeOptions
	tr.rack.Hosts[0].Env = []string{"AWS_ACCESS_KEY_ID=access", "AWS_SECRET_ACCESS_KEY=secret"}
	l.volumeTest = startNotebook(tr, l.edge)
	l.berth("admin cluster set --trust-worker-volumes --backup-interval off")
	return l
}

func randomBytes(n int) []byte {
	data := make([]byte, n)
	rand.Read(data)
	return data
}

func largeImage(tr *faultTest) *bytes.Buffer {
	var archive bytes.Buffer
	tr.must(nil, ociarchive.Write(&archive, ociarchive.Options{Name: "large:latest", Files: map[string][]byte{"opt/data": randomBytes(payload)}}))
	return &archive
}

func (l *linkTest) throttle(h *hosts.Host) {
	var err error
	l.uplink, err = h.ThrottleLink(l.Context(), linkMbit)
	l.must(nil, err)
}

// count returns the bytes that cross the link during work.
func (l *linkTest) count(work func()) float64 {
	before, err := l.uplink.Bytes(l.Context())
	l.must(nil, err)
	work()
	after, err := l.uplink.Bytes(l.Context())
	l.must(nil, err)
	return float64(after - before)
}

// flap takes the link down half the time, until ctx ends. It waits for data, so that a slow start can't dodge the outage.
func (l *linkTest) flap(ctx context.Context) (outages int) {
	before, _ := l.uplink.Bytes(ctx)
	retry.Poll(ctx, time.Second, time.Hour, func() bool { now, _ := l.uplink.Bytes(ctx); return now > before+1<<20 })
	for up := flapTime / 2; retry.Sleep(ctx, up, nil); up = flapTime {
		outages++
		cutErr := l.cut(l.uplink, l.Context())
		retry.Sleep(ctx, flapTime, nil)
		if err := l.uplink.Restore(l.Context()); err != nil || cutErr != nil {
			l.Error(cutErr, err)
		}
	}
	return outages
}

// measure runs a transfer of size bytes on the flapping link.
func (l *linkTest) measure(what string, size int64, transfer func()) {
	l.Helper()
	began, outages := time.Now(), 0
	ratio := l.count(func() {
		var flapping sync.WaitGroup
		defer flapping.Wait()
		ctx, cancel := context.WithCancel(l.Context())
		defer cancel()
		flapping.Go(func() { outages = l.flap(ctx) })
		transfer()
	}) / float64(size)
	l.Logf("%s: %.2f times its size, %d outages, %s", what, ratio, outages, time.Since(began).Round(time.Second))
	if ratio > maxRatio || outages == 0 {
		l.Errorf("%s: want at most %.1f times the size, and an outage", what, maxRatio)
	}
	l.await("", "exec", "probe", "--", "true")
	l.await(`"reachable": true`, "admin", "node", "get", l.edge.Name, "-o", "json")
}

func (l *linkTest) measureCommand(what string, args ...string) {
	l.Helper()
	l.measure(what, payload, func() { l.berth(args...) })
}

// job runs a script on a host, and waits for its success.
func (l *linkTest) job(name string, h *hosts.Host, script string, flags ...string) {
	l.must(l.server.Berth(l.Context(), slices.Concat([]string{"run", "-d", name, "--image", "demo:latest", "--on", h.Name,
		"--storage", "256MiB", "--cpus", "0.5", "--memory", "128MiB"}, flags, []string{"--", "sh", "-ec", script})...))
	l.berth("wait", name)
}

func (l *linkTest) useBucket() {
	listener, err := l.rack.Listen()
	l.must(nil, err)
	server := &http.Server{Handler: &membucket.Server{}, ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(listener) }()
	l.Cleanup(func() { _ = server.Close() })
	l.berth("admin cluster set --bucket http://" + listener.Addr().String() + "/lab")
	time.Sleep(40 * time.Second) // the next scan copies existing backups to the bucket, which would count as waste
}

func TestFlappingLink(t *testing.T) {
	tier.Full(t, "link")
	for fault, cut := range map[string]func(hosts.Uplink, context.Context) error{"drop": hosts.Uplink.Drop, "reset": hosts.Uplink.Reset} {
		for kind, test := range map[string]func(*linkTest){
			"backups": flapBackups, "moves": flapMoves, "bucket": flapBucket, "images": flapImages, "outputs": flapOutputs, "client": flapClient,
		} {
			t.Run(kind+"-"+fault, func(t *testing.T) {
				l := newLinkTest(t)
				l.cut = cut
				l.berth("up probe --template lab --on", l.edge.Name)
				test(l)
			})
		}
	}
}

func flapBackups(l *linkTest) {
	l.write(payloadMiB)
	l.throttle(l.edge)
	l.measureCommand("backup from the edge", "volume backup nb")
	l.measureCommand("restore to the edge", "up clone --template lab --gpus 1 --volume nb@latest --on", l.edge.Name)
	l.wantFiles("clone", l.sums)
	l.useBucket() // or the upload's backup would cross the link too
	dir := l.TempDir()
	l.must(nil, os.WriteFile(filepath.Join(dir, "data"), randomBytes(payload), 0o600))
	l.measure("upload to the edge", payload, func() { l.job("code", l.edge, "test -s data", "--upload", dir) })
}

func flapMoves(l *linkTest) {
	l.write(payloadMiB)
	l.berth("stop nb --wait")
	l.throttle(l.edge)
	l.measureCommand("move from the edge", "volume move nb")
	l.measureCommand("backup to the edge", "volume backup nb")
	l.measureCommand("move to the edge", "volume move nb")
	l.berth("start nb --wait")
	l.wantFiles("nb", l.sums)
}

func flapBucket(l *linkTest) {
	l.write(payloadMiB)
	l.berth("stop nb --wait")
	l.berth("volume move nb")
	l.useBucket()
	l.throttle(l.server)
	l.measureCommand("backup to a bucket", "volume backup nb")
	l.measureCommand("restore from a bucket", "up clone --template lab --volume nb@latest --on", l.server.Name)
	l.wantFiles("clone", l.sums)
}

func flapImages(l *linkTest) {
	l.shell("nb", fmt.Sprintf("head -c %d /dev/urandom >/etc/weights", payload))
	l.berth("image save nb env")
	l.must(l.server.Client().ImportImage(l.Context(), largeImage(l.faultTest), client.ImportOptions{Node: l.server.Name}, nil))
	l.throttle(l.edge)
	l.measureCommand("saved image from the edge", "up saved --template lab --image env --on", l.server.Name)
	l.measure("image to the edge", l.registry.Size, func() { l.berth("up imported --template lab --image large --on", l.edge.Name) })
	l.measure("registry pull", l.registry.Size, func() { l.berth("image pull", l.registry.Reference, "--node", l.edge.Name) })
}

func flapOutputs(l *linkTest) {
	l.berth("rm nb --yes --wait")
	smallFiles := fmt.Sprintf(`cd $BERTH_RESULTS; for i in $(seq %d); do head -c %d /dev/urandom >$i; done`, payload/smallFile, smallFile)
	l.job("train", l.edge, smallFiles+"; head -c 6000000 /dev/urandom | base64")
	log := l.berth("logs train")
	l.throttle(l.edge)
	l.measure("backup of a log and small result files", payload+int64(len(log)), func() {
		l.berth("admin cluster set --backup-interval 1h")
		l.awaitBackups(l.server, model.SubjectLog, "train", 1)
		l.awaitBackups(l.server, model.SubjectResults, "train", 1)
	})
	l.berth("admin cluster set --backup-interval off")
	l.job("prep", l.server, fmt.Sprintf("head -c %d /dev/urandom >$BERTH_RESULTS/data", payload))
	l.measure("inputs to the edge", payload, func() { l.job("next", l.edge, "test -s $BERTH_INPUTS/prep/data", "--after", "prep") })
}

// flapClient runs the CLI behind the link.
func flapClient(l *linkTest) {
	l.berth("up box --template lab --storage 256MiB --on", l.server.Name)
	key, dir, data := l.berth("key create --admin"), l.TempDir(), randomBytes(payload)
	_, hash, _ := strings.Cut(l.berth("status"), "--ca-hash ")
	remote := func(args ...string) {
		cmd := l.edge.NetworkCommand(l.Context(), append([]string{filepath.Join(bin, "berth")}, args...)...)
		cmd.Env = append(cmd.Env, "HOME="+dir, "XDG_CONFIG_HOME="+dir, "BERTH_TOKEN="+key)
		if out, err := cmd.CombinedOutput(); err != nil {
			l.Fatalf("berth %v: %v: %s", args, err, out)
		}
	}
	remote("login", l.server.Address(), "--ca-hash", strings.Fields(hash)[0])
	inst, err := l.server.Client().Instances.Get(l.Context(), "box")
	l.must(nil, err)
	box := inst.ID + ":/data/file"
	l.must(nil, os.WriteFile(dir+"/sent", data, 0o600))
	l.throttle(l.edge)
	l.measure("CLI upload", payload, func() { remote("cp", dir+"/sent", box) })
	l.measure("CLI download", payload, func() { remote("cp", box, dir+"/direct") })
	l.measure("CLI download through the worker", payload, func() { l.must(l.edge.BerthWithKey(l.Context(), key, "cp", box, dir+"/forwarded")) })
	for _, name := range []string{"direct", "forwarded"} {
		if got, err := os.ReadFile(filepath.Join(dir, name)); !bytes.Equal(got, data) {
			l.Errorf("the %s download differs: %v", name, err)
		}
	}
}

// A link that's half free has no queue for shells and heartbeats to wait in. The test only logs their times, and checks
// the rate, which a busy machine can't raise.
func TestBandwidthLimit(t *testing.T) {
	tier.Full(t, "link")
	const limit = linkMbit / 2
	l := newLinkTest(t, fmt.Sprint("--network-transfer-mbit=", limit))
	l.write(payloadMiB)
	l.throttle(l.edge)
	l.Logf("berth exec on the idle link: %s", l.timeShells(func() { time.Sleep(5 * time.Second) }))
	for _, command := range []string{"volume backup nb", "up clone --template lab --volume nb@latest --on " + l.edge.Name,
		"image pull " + l.registry.Reference + " --node " + l.edge.Name} {
		began, times := time.Now(), ""
		mbit := l.count(func() { times = l.timeShells(func() { l.berth(command) }) }) * 8 / 1e6 / time.Since(began).Seconds()
		if l.Logf("%s: %.1f Mbit/s; berth exec: %s", command, mbit, times); mbit > limit*maxRatio {
			l.Errorf("%s exceeds the limit", command)
		}
	}
	if strings.Contains(l.berth("events --last 0 -o json"), "node.unreachable") {
		l.Errorf("heartbeats were lost")
	}
}

// timeShells runs commands in nb during work.
func (l *linkTest) timeShells(work func()) string {
	var times []time.Duration
	var shells sync.WaitGroup
	ctx, cancel := context.WithCancel(l.Context())
	stop := func() { cancel(); shells.Wait() }
	defer stop()
	shells.Go(func() {
		for more := true; more; more = retry.Sleep(ctx, time.Second, nil) {
			began := time.Now()
			if _, err := l.server.Berth(l.Context(), "exec", "nb", "--", "true"); err != nil {
				l.Error(err)
			}
			times = append(times, time.Since(began).Round(time.Millisecond))
		}
	})
	work()
	stop()
	slices.Sort(times)
	return fmt.Sprintf("median %s, max %s", times[len(times)/2], slices.Max(times))
}

// TestIdleTraffic measures the figures in docs/operators/edge.md.
func TestIdleTraffic(t *testing.T) {
	tier.Full(t, "link")
	for servers, maxMB := range map[int]float64{1: 110, 3: 250} {
		t.Run(fmt.Sprint(servers, "-servers"), func(t *testing.T) {
			t.Parallel()
			l := &linkTest{volumeTest: &volumeTest{faultTest: newHosts(t, servers, servers+1)}}
			l.must(nil, l.rack.FormCluster(t.Context(), servers))
			l.awaitReady(l.rack.Hosts[servers])
			l.throttle(l.rack.Hosts[servers])
			time.Sleep(30 * time.Second)
			began := time.Now()
			mb := l.count(func() { time.Sleep(2 * time.Minute) }) / 1e6 * 24 / time.Since(began).Hours()
			if t.Logf("%.0f MB per day", mb); mb > maxMB {
				t.Errorf("want at most %.0f MB", maxMB)
			}
		})
	}
}
