package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"berth/model"
	"berth/runtime"
	"berth/runtime/network"
	"berth/runtime/volume"
)

// measureInstance runs commands in the instance "box", restarts it, and has it compete with a service for one GPU.
func measureInstance(b *bench) {
	n := b.startNode(1)
	n.run(fmt.Sprintf("up box -p %d %s -- stamp serve", containerPort, jobFlags))
	measureExec(n)

	n.stopBox()
	plain := newPlainInstance(n)
	measureStart(n, plain)
	measureWake(n, plain)
}

func (n node) stopBox() {
	n.run("stop box --wait")
	n.awaitRelease()
}

func measureExec(n node) {
	b := n.b
	container := must(n.Client().Instances.Get(b.ctx, "box")).Run
	ctrExec := fmt.Sprintf("-n %s task exec --exec-id bench %s echo hello", n.namespace(), container)

	withBerth := func() float64 { return b.timeOutput(n.berth("exec box -- echo hello"), "hello") }
	withCtr := func() float64 { return b.timeOutput(n.ctr(ctrExec), "hello") }
	times := b.interleave(61, withBerth, withCtr)
	b.record("exec", times[0], times[1])
}

func measureStart(n node, plain plainInstance) {
	withBerth := func() float64 {
		took := timeOf(func() { n.run("start box --wait") })
		expect("running containers", len(n.Containers()), 1)
		n.stopBox()
		return took
	}
	withCtr := func() float64 {
		started, _ := plain.cycle()
		return started
	}

	times := n.b.interleave(25, withBerth, withCtr)
	n.b.record("start", times[0], times[1])
}

func measureWake(n node, plain plainInstance) {
	b := n.b
	n.run("up service" + serviceFlags + jobFlags + "-- stamp serve")
	service := n.modelsEndpoint()

	withBerth := func() float64 {
		n.run("start box --wait") // preempts the service
		n.stopBox()
		b.settle()
		return timeOf(func() { check(b.callNewServer(service, time.Now())) })
	}
	withCtr := func() float64 {
		_, answered := plain.cycle()
		return answered
	}

	times := b.interleave(9, withBerth, withCtr)
	b.record("wake", times[0], times[1])
}

// callNewServer sends a request to "stamp serve", and verifies that the answer comes from a newly started process.
func (b *bench) callNewServer(e endpoint, startedAfter time.Time) error {
	response, err := b.postChat(e, `{"model": "bench"}`)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	text := string(must(io.ReadAll(response.Body)))
	started, err := strconv.ParseInt(text, 10, 64)
	if err != nil || started < startedAfter.UnixNano() {
		return fmt.Errorf("no new server answered: %s: %s", response.Status, text)
	}
	return nil
}

// plainInstance is a container that ctr starts without berthd. Like an instance, it has a volume and a published port,
// which berth's own packages set up.
type plainInstance struct {
	node
	networks *network.Networks
	volumes  *volume.Volumes
}

func newPlainInstance(n node) plainInstance {
	b := n.b
	n.prepareCtr()

	p := plainInstance{node: n}
	p.volumes = must(volume.New(volume.Config{Dir: filepath.Join(b.dir, "volumes")}))
	p.networks = must(network.New(network.Config{
		Dir:    filepath.Join(b.dir, "network"),
		RunDir: filepath.Join(b.dir, "run"),
		Bridge: "berthbench",
		Subnet: "10.212.1.0/24",
		Log:    slog.New(slog.DiscardHandler),
	}))
	b.cleanup(func(ctx context.Context) error {
		return errors.Join(p.volumes.Unmount(ctx, "plain"), p.volumes.Close(), p.networks.Clear(ctx))
	})

	p.cycle() // creates the volume and the bridge
	return p
}

// cycle starts and removes the container. It returns the seconds until ctr exited, and until the first response.
func (p plainInstance) cycle() (started, answered float64) {
	began := time.Now()
	p.start()
	started = time.Since(began).Seconds()

	p.b.await("the plain server", func() bool { return p.b.callNewServer(plainEndpoint, began) == nil })
	answered = time.Since(began).Seconds()

	p.remove()
	return started, answered
}

// start sets up the volume and the network in parallel, as berthd does, and then starts the container.
func (p plainInstance) start() {
	b := p.b

	var dataDir string
	var mounting errgroup.Group
	mounting.Go(func() (err error) {
		dataDir, err = p.volumes.Mount(b.ctx, runtime.VolumeSpec{ID: "plain", SizeMiB: model.DefaultStorageMiB})
		return err
	})
	attachment, err := p.networks.Attach(b.ctx, runtime.NetworkSpec{
		ID:       "plain",
		Hostname: "plain",
		Ports:    []runtime.PublishedPort{{HostIP: "127.0.0.1", HostPort: plainPort, Container: containerPort}},
	})
	check(errors.Join(err, mounting.Wait()))

	flags := "--detach --seccomp" +
		" --log-uri file://" + filepath.Join(b.dir, "plain.log") +
		" --with-ns network:" + attachment.NetNS +
		" --mount type=bind,dst=/data,options=rbind,src=" + dataDir
	b.output(p.ctrRun(flags, "stamp serve"))
}

func (p plainInstance) remove() {
	// This command may exit with the task's code. If the task remains, the next one fails.
	_ = p.ctr("task rm --force plain").Run()
	p.b.output(p.ctr("container rm plain"))

	check(p.networks.Detach(p.b.ctx, "plain"))
	check(p.volumes.Unmount(p.b.ctx, "plain"))
}
