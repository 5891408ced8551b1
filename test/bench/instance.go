package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"berth/model"
	"berth/runtime"
	"berth/runtime/network"
	"berth/runtime/volume"
)

const (
	containerPort = 8888
	plainPort     = 23333 // below berthd's port range and the ephemeral ports
)

// measureInstance has an instance and a service compete for one GPU. Preemption puts the service to sleep without
// waiting for an idle timeout.
func measureInstance(b *bench) {
	n := b.startNode(1)
	n.run(fmt.Sprint("up box -p ", containerPort, jobFlags, "-- stamp serve"))
	container := must(n.Client().Instances.Get(b.ctx, "box")).Run
	times := b.interleave(61,
		func() float64 { return b.timeOutput(n.berth("exec box -- echo hello"), "hello") },
		func() float64 {
			return b.timeOutput(n.ctr("-n "+n.namespace()+" task exec --exec-id bench "+container+" echo hello"), "hello")
		})
	b.record("exec", times[0], times[1])

	stop := func() { n.run("stop box --wait"); n.awaitRelease() }
	stop()
	plain := newPlainInstance(n, must(n.Client().Instances.Get(b.ctx, "box")).Resources.StorageMiB)
	times = b.interleave(25, func() float64 {
		took := timeOf(func() { n.run("start box --wait") })
		expect("running containers", len(n.Containers()), 1)
		stop()
		return took
	}, func() float64 { started, _ := plain.cycle(); return started })
	b.record("start", times[0], times[1])

	n.run(fmt.Sprint("up service --models bench --preemptible --priority -10 --serve ", containerPort, jobFlags, "-- stamp serve"))
	key := must(n.Client().CreateKey(b.ctx, model.CreateKeyRequest{ServicesOnly: true})).Secret
	address, end, err := n.ForwardWeb()
	check(err)
	b.cleanup(func(context.Context) error { return end() })
	times = b.interleave(9, func() float64 {
		n.run("start box --wait")
		stop()
		b.settle()
		return timeOf(func() { check(b.callServer("http://"+address+model.ModelsPath, key, time.Now())) })
	}, func() float64 { _, answered := plain.cycle(); return answered })
	b.record("wake", times[0], times[1])
}

// callServer sends a chat request, and verifies that the answer comes from a newly started process.
func (b *bench) callServer(url, key string, startedAfter time.Time) error {
	request := must(http.NewRequestWithContext(b.ctx, http.MethodPost, url+"/v1/chat/completions", strings.NewReader(`{"model": "bench"}`)))
	request.Header.Set("Authorization", "Bearer "+key)
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text := string(must(io.ReadAll(response.Body)))
	if started, err := strconv.ParseInt(text, 10, 64); err != nil || started < startedAfter.UnixNano() {
		return fmt.Errorf("no new server answered: %s: %s", response.Status, text)
	}
	return nil
}

// plainInstance is a container that ctr starts without berthd. Like an instance, it has a volume and a published port,
// which berth's own packages set up in parallel.
type plainInstance struct {
	node
	networks *network.Networks
	volumes  *volume.Volumes
	sizeMiB  int64
}

func newPlainInstance(n node, sizeMiB int64) plainInstance {
	n.prepareCtr()
	p := plainInstance{node: n, sizeMiB: sizeMiB, volumes: must(volume.New(volume.Config{Dir: n.b.dir + "/volumes"}))}
	p.networks = must(network.New(network.Config{Dir: n.b.dir + "/network", RunDir: n.b.dir + "/run",
		Bridge: "berthbench", Subnet: "10.212.1.0/24", Log: slog.New(slog.DiscardHandler)}))
	n.b.cleanup(func(ctx context.Context) error {
		return errors.Join(p.volumes.Unmount(ctx, "plain"), p.volumes.Close(), p.networks.Clear(ctx))
	})
	p.cycle() // creates the volume and the bridge
	return p
}

// cycle starts and removes the container. It returns the seconds until ctr exited, and until the first response.
func (p plainInstance) cycle() (started, answered float64) {
	b, began := p.b, time.Now()
	var dir string
	var mounting errgroup.Group
	mounting.Go(func() (err error) {
		dir, err = p.volumes.Mount(b.ctx, runtime.VolumeSpec{ID: "plain", SizeMiB: p.sizeMiB})
		return err
	})
	attachment, err := p.networks.Attach(b.ctx, runtime.NetworkSpec{ID: "plain", Hostname: "plain",
		Ports: []runtime.PublishedPort{{HostIP: "127.0.0.1", HostPort: plainPort, Container: containerPort}}})
	check(errors.Join(err, mounting.Wait()))
	b.output(p.ctrRun(fmt.Sprintf("--detach --seccomp --log-uri file://%s/plain.log --with-ns network:%s --mount type=bind,dst=/data,options=rbind,src=%s",
		b.dir, attachment.NetNS, dir), "stamp serve"))
	started = time.Since(began).Seconds()
	b.await("the plain server", func() bool { return b.callServer(fmt.Sprint("http://127.0.0.1:", plainPort), "none", began) == nil })
	answered = time.Since(began).Seconds()
	_ = p.ctr("task rm --force plain").Run() // may exit with the task's code; the next command fails if the task remains
	b.output(p.ctr("container rm plain"))
	check(errors.Join(p.networks.Detach(b.ctx, "plain"), p.volumes.Unmount(b.ctx, "plain")))
	return started, answered
}
