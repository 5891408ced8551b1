package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"berth/api"
	"berth/api/access"
	"berth/cluster"
	"berth/daemon"
	"berth/internal/heap"
	"berth/model"
	"berth/state"
)

const (
	labWorkers   = 6
	labUsers     = 15
	feelsInstant = 0.2 // seconds
)

// The requests of two screens in the web UI.
var (
	homeRequests = []string{"me", "status", "timeline", "queue?others=true&limit=200", "reservations", "nodes?limit=500"}
	jobsRequests = []string{"me", "instances?workspace=*&kind=job&max_waiting=100&max_ended=100&limit=500",
		"instance-counts?workspace=*", "runs/metrics?workspace=*", "queue?limit=100", "devices?limit=500"}
)

// measureLists times everyday listings in a lab with all GPUs busy, 100,000 finished jobs and 10,000 queued ones.
func measureLists(b *bench) {
	heap.LimitGarbage() // as in berthd
	f := b.startFleet(1, labWorkers)
	server := f.leader()
	socket := b.serveAPI(server)
	f.submitJobs(labWorkers*workerGPUs, 1)
	for range sized(100, 1) {
		count := sized(1000, 100)
		f.submitJobs(count, 0)
		b.await("placements", func() bool { return server.View().CountPendingRuns() == 0 })
		expect("finished jobs", f.endRuns(model.PhaseSucceeded, model.ReasonExited, func(run *model.Run) bool { return len(run.Devices) == 0 }), count)
	}
	f.submitJobs(sized(10_000, 20), 1)
	listing := func(read func() string) sampler {
		return func() float64 {
			f.submitJobs(1, 1) // a lab's state changes all the time, so no answer may come from a cache
			b.settle()
			return timeOf(func() { expect("the listing has jobs", strings.Contains(read(), "bench-"), true) })
		}
	}
	times := b.interleave(15,
		listing(func() string { return b.output(b.command("bin/berth", "--socket", socket, "ps")) }),
		listing(func() string { return b.output(b.command("bin/berth", "--socket", socket, "queue")) }),
		listing(func() string { return b.loadScreen(socket, homeRequests) }),
		listing(func() string { return b.loadScreen(socket, jobsRequests) }))
	for i, name := range []string{"berth ps", "berth queue", "home page", "job list"} {
		fmt.Fprintf(os.Stderr, "bench: %s: %s\n", name, seconds.format(times[i]))
	}
	b.record("lists", slices.MaxFunc(times, func(a, b samples) int { return cmp.Compare(a.median(), b.median()) }), samples{feelsInstant})
}

// submitJobs spreads jobs over all users. Like real jobs, they leave a volume behind.
func (f *fleet) submitJobs(count, gpus int) {
	var work errgroup.Group
	work.SetLimit(256)
	for range count {
		job := f.newInstance(gpus)
		job.Kind, job.Spec.VolumePath, job.Spec.MaxDuration = model.KindJob, "/workspace", 3600
		by := state.Caller{Principal: fmt.Sprint("user", f.created%labUsers), Role: model.RoleClusterAdmin}
		work.Go(func() error {
			_, err := f.leader().Propose(f.b.ctx, job, by)
			return err
		})
	}
	check(work.Wait())
}

// loadScreen sends requests one after the other, and returns all responses.
func (b *bench) loadScreen(socket string, paths []string) string {
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
	defer transport.CloseIdleConnections()
	var all strings.Builder
	for _, path := range paths {
		response := must(transport.RoundTrip(must(http.NewRequestWithContext(b.ctx, http.MethodGet, "http://berth/berth/v1/"+path, http.NoBody))))
		must(io.Copy(&all, response.Body))
		check(response.Body.Close())
		expect("status of "+path, response.StatusCode, http.StatusOK)
	}
	return all.String()
}

// serveAPI returns a socket whose callers are cluster admins.
func (b *bench) serveAPI(c *cluster.Cluster) string {
	a := must(daemon.NewAPI(api.Config{Cluster: apiCluster{c}, Version: "bench", NodeID: "bench", Log: slog.New(slog.DiscardHandler)}))
	listener, server := must(net.Listen("unix", b.dir+"/berth.sock")), a.Server(a.Handler())
	server.ConnContext = func(ctx context.Context, _ net.Conn) context.Context {
		return access.WithPrincipal(ctx, access.Principal{User: "user0", Role: model.RoleClusterAdmin})
	}
	go func() { _ = server.Serve(listener) }() // always returns an error after Close
	b.cleanup(func(context.Context) error { return server.Close() })
	return listener.Addr().String()
}

type apiCluster struct{ *cluster.Cluster }

func (c apiCluster) Status() api.ClusterStatus {
	return api.ClusterStatus{Leader: c.Cluster.Status().Leader}
}
