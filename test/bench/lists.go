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
	homeRequests = []string{
		"me",
		"status",
		"timeline",
		"queue?others=true&limit=200",
		"reservations",
		"nodes?limit=500",
	}
	jobsRequests = []string{
		"me",
		"instances?workspace=*&kind=job&max_waiting=100&max_ended=100&limit=500",
		"instance-counts?workspace=*",
		"runs/metrics?workspace=*",
		"queue?limit=100",
		"devices?limit=500",
	}
)

// measureLists times everyday listings, and records the slowest.
func measureLists(b *bench) {
	heap.LimitGarbage() // as in berthd
	f := b.startFleet(1, labWorkers)
	socket := b.serveAPI(f.leader())
	f.fillLab()

	client := func(command string) string { return b.output(b.command("bin/berth", "--socket", socket, command)) }
	listings := []struct {
		name string
		read func() string
	}{
		{"berth ps", func() string { return client("ps") }},
		{"berth queue", func() string { return client("queue") }},
		{"home page", func() string { return b.loadScreen(socket, homeRequests) }},
		{"job list", func() string { return b.loadScreen(socket, jobsRequests) }},
	}

	var sides []sampler
	for _, listing := range listings {
		sides = append(sides, func() float64 {
			f.submitJobs(1, 1) // a lab's state changes all the time, so no answer may come from a cache
			b.settle()
			return timeOf(func() { expect("the listing has jobs", strings.Contains(listing.read(), "bench-"), true) })
		})
	}
	times := b.interleave(15, sides...)

	for i, listing := range listings {
		fmt.Fprintf(os.Stderr, "bench: %s: %s\n", listing.name, seconds.format(times[i]))
	}
	slowest := slices.MaxFunc(times, func(x, y samples) int { return cmp.Compare(x.median(), y.median()) })
	b.record("lists", slowest, samples{feelsInstant})
}

// fillLab leaves all GPUs busy, 100,000 jobs finished and 10,000 queued.
func (f *fleet) fillLab() {
	f.submitJobs(labWorkers*workerGPUs, 1)

	// The finished jobs have no GPUs, so that a whole batch fits at once.
	batch := sized(1000, 100)
	withoutGPUs := func(run *model.Run) bool { return len(run.Devices) == 0 }
	for range sized(100, 1) {
		f.submitJobs(batch, 0)
		f.b.await("placements", func() bool { return f.leader().View().CountPendingRuns() == 0 })
		expect("finished jobs", f.endRuns(model.PhaseSucceeded, model.ReasonExited, withoutGPUs), batch)
	}

	f.submitJobs(sized(10_000, 20), 1)
}

// submitJobs spreads jobs over all users. Like real jobs, they leave a volume behind.
func (f *fleet) submitJobs(count, gpus int) {
	var work errgroup.Group
	work.SetLimit(256)
	for range count {
		job := f.newInstance(gpus)
		job.Kind = model.KindJob
		job.Spec.VolumePath = "/workspace"
		job.Spec.MaxDuration = 3600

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
		url := "http://berth/berth/v1/" + path
		request := must(http.NewRequestWithContext(b.ctx, http.MethodGet, url, http.NoBody))
		response := must(transport.RoundTrip(request))
		must(io.Copy(&all, response.Body))
		check(response.Body.Close())
		expect("status of "+path, response.StatusCode, http.StatusOK)
	}
	return all.String()
}

// serveAPI returns a socket whose callers are cluster admins.
func (b *bench) serveAPI(c *cluster.Cluster) string {
	a := must(daemon.NewAPI(api.Config{
		Cluster: apiCluster{c},
		Version: "bench",
		NodeID:  "bench",
		Log:     slog.New(slog.DiscardHandler),
	}))
	server := a.Server(a.Handler())
	server.ConnContext = func(ctx context.Context, _ net.Conn) context.Context {
		return access.WithPrincipal(ctx, access.Principal{User: "user0", Role: model.RoleClusterAdmin})
	}

	listener := must(net.Listen("unix", b.dir+"/berth.sock"))
	go func() { _ = server.Serve(listener) }() // always returns an error after Close
	b.cleanup(func(context.Context) error { return server.Close() })
	return listener.Addr().String()
}

// apiCluster adapts a server to what the API needs.
type apiCluster struct{ *cluster.Cluster }

func (c apiCluster) Status() api.ClusterStatus {
	return api.ClusterStatus{Leader: c.Cluster.Status().Leader}
}
