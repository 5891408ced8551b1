package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os/exec"
	goruntime "runtime"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"berth/api"
	"berth/api/access"
	"berth/cluster"
	"berth/daemon"
	"berth/model"
	"berth/state"
)

const (
	labHosts = 6
	labUsers = 15
)

// historySize is the number of jobs in a lab. Besides these, a job runs on each GPU.
type historySize struct{ waiting, ended int }

func (s historySize) String() string {
	return fmt.Sprintf("%s queued and %s finished jobs", count(s.waiting), count(s.ended))
}

var (
	historySizes  = sized([]historySize{{100, 0}, {1000, 10_000}, {10_000, 100_000}}, []historySize{{10, 0}, {20, 100}})
	commandRounds = sized(12, 1)
)

// labCommands are the measured commands of the client, and screens of the page. A job without a GPU starts at once.
var labCommands = []labCommand{
	{name: "berth ps", line: "ps"},
	{name: "berth queue", line: "queue"},
	{name: "berth status", line: "status"},
	{name: "berth run", line: "run -d NAME --image " + imageName + " --cpus 0.1 --memory 64MiB --storage 64MiB -- true"},
	{name: "web UI home page", requests: []string{"me", "status", "timeline", "queue?others=true&limit=200", "reservations", "nodes?limit=500"}},
	{name: "web UI job list", requests: []string{"me", "instances?workspace=*&kind=job&max_waiting=100&max_ended=100&limit=500",
		"instance-counts?workspace=*", "runs/metrics?workspace=*", "queue?limit=100", "devices?limit=500"}},
}

// labCommand is a command line of berth, or the requests of a screen, without the work of the browser.
type labCommand struct {
	name, line string
	requests   []string
}

// row returns the name of the command's result, as a format for a historySize.
func (c labCommand) row() string { return "CPU time: " + c.name + " (%s)" }

const memoryRow = "Server memory (%s)"

// lab is a server whose GPUs are all busy, with a growing queue and history.
type lab struct {
	*fleet
	socket string
	has    historySize
}

// measureHistory measures the processor time that client and server need for everyday commands, and the memory of the
// server, while queue and history grow. The baseline is the same command with the smallest size.
func (h *host) measureHistory(ctx context.Context) ([]result, error) {
	return h.withOneServer(ctx, labHosts, func(f *fleet) (results []result, err error) {
		stop, err := serveAPI(f.leader().Cluster, h.socket())
		if err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, stop()) }()
		l := &lab{fleet: f, socket: h.socket()}
		if err := l.submit(ctx, labHosts*gpusEach, 1); err != nil {
			return nil, err
		}
		for _, size := range historySizes {
			more, err := l.measureAt(ctx, size)
			if err != nil {
				return results, err
			}
			for i := 0; i < len(labCommands) && len(results) > 0; i++ {
				more[i] = more[i].beside(results[i].Value).ratioAtMost(2)
			}
			results = append(results, more...)
		}
		return results, nil
	})
}

func (l *lab) measureAt(ctx context.Context, size historySize) (results []result, err error) {
	// The timeline reads the new runs once. In berthd, the recorder of the GPU history does that as they come.
	if err := errors.Join(l.grow(ctx, size), l.get(ctx, "timeline"), snapshotsTaken(ctx, voters{l.leader()})); err != nil {
		return nil, err
	}
	for _, c := range labCommands {
		var sum time.Duration // a median would leave out the garbage collections
		for range commandRounds {
			took, err := l.measureCommand(ctx, c)
			if sum += took; err != nil {
				return nil, err
			}
		}
		results = append(results, newResult(fmt.Sprintf(c.row(), size), 1000*sum.Seconds()/float64(commandRounds), "ms"))
	}
	mib, _, err := residentMiB()
	before := processorTime()
	goruntime.GC()
	return append(results, newResult(fmt.Sprintf(memoryRow, size), mib, "MiB").atMost(400),
		newResult("… CPU time per garbage collection", 1000*(processorTime()-before).Seconds(), "ms")), err
}

// measureCommand returns the processor time of a client and of this process, until the scheduler is idle again.
func (l *lab) measureCommand(ctx context.Context, c labCommand) (time.Duration, error) {
	// In a lab, the state changes all the time, so no answer comes from a cache.
	if err := errors.Join(l.endJobsWithoutGPU(ctx), l.leader().write(ctx), waitUntilIdle(ctx)); err != nil {
		return 0, err
	}
	l.number++
	before := processorTime()
	ofClient, err := l.run(ctx, strings.ReplaceAll(c.line, "NAME", fmt.Sprint("new-", l.number)))
	for _, path := range c.requests {
		err = errors.Join(err, l.get(ctx, path))
	}
	err = errors.Join(err, waitUntilIdle(ctx))
	return processorTime() - before + ofClient, err
}

// run returns the processor time of the client with a command line, which may be empty.
func (l *lab) run(ctx context.Context, line string) (time.Duration, error) {
	if line == "" {
		return 0, nil
	}
	cmd := exec.CommandContext(ctx, "bin/berth", strings.Fields("--socket "+l.socket+" "+line)...)
	if text, err := cmd.CombinedOutput(); err != nil {
		return 0, fmt.Errorf("berth %s: %w: %s", line, err, text)
	}
	return cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), nil
}

func (l *lab) get(ctx context.Context, path string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://berth/berth/v1/"+path, http.NoBody)
	if err != nil {
		return err
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", l.socket)
	}
	response, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		text, err := io.ReadAll(response.Body)
		return errors.Join(err, fmt.Errorf("GET %s: %s: %.200s", path, response.Status, text))
	}
	_, err = io.Copy(io.Discard, response.Body)
	return err
}

// waitUntilIdle waits until this process has used almost no processor time for longer than the scheduler pauses.
func waitUntilIdle(ctx context.Context) error {
	const interval = 150 * time.Millisecond
	for {
		before := processorTime()
		if time.Sleep(interval); processorTime()-before < interval/20 || ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// grow adds ended and waiting jobs.
func (l *lab) grow(ctx context.Context, to historySize) error {
	for l.has.ended < to.ended {
		count := min(1000, to.ended-l.has.ended)
		if err := l.submit(ctx, count, 0); err != nil {
			return err
		}
		for view := l.leader().View(); view.CountPendingRuns() > l.has.waiting; view = l.leader().View() {
			if err := view.Wait(ctx, state.TopicRuns); err != nil {
				return err
			}
		}
		if err := l.endJobsWithoutGPU(ctx); err != nil {
			return err
		}
		l.has.ended += count
	}
	err := l.submit(ctx, to.waiting-l.has.waiting, 1)
	l.has = to
	return err
}

func (l *lab) endJobsWithoutGPU(ctx context.Context) error {
	return l.endRuns(ctx, model.PhaseSucceeded, model.ReasonExited, func(run *model.Run) bool { return len(run.Devices) == 0 })
}

// submit submits jobs of all users. Like real jobs, they have a volume, which stays after the end.
func (l *lab) submit(ctx context.Context, count, gpus int) error {
	work, ctx := errgroup.WithContext(ctx)
	work.SetLimit(256)
	for range count {
		l.number++
		cmd, by := newRun(fmt.Sprint("job-", l.number), gpus), state.Caller{Principal: fmt.Sprint("user", l.number%labUsers), Role: model.RoleClusterAdmin}
		cmd.ID, cmd.Run, cmd.Kind, cmd.Spec.VolumePath, cmd.Spec.MaxDuration = "", "", model.KindJob, "/workspace", 3600
		work.Go(func() error {
			_, err := l.leader().Propose(ctx, cmd, by)
			return err
		})
	}
	return work.Wait()
}

// serveAPI serves the API on a socket whose callers are cluster admins.
func serveAPI(c *cluster.Cluster, socket string) (stop func() error, err error) {
	a, err := daemon.NewAPI(api.Config{Cluster: apiCluster{c}, Version: "bench", NodeID: "bench", Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		return nil, err
	}
	l, err := net.Listen("unix", socket)
	if err != nil {
		return nil, err
	}
	server := a.Server(a.Handler())
	server.ConnContext = func(ctx context.Context, _ net.Conn) context.Context {
		return access.WithPrincipal(ctx, access.Principal{User: "user0", Role: model.RoleClusterAdmin})
	}
	go func() { _ = server.Serve(l) }() // always returns an error after Close
	return server.Close, nil
}

type apiCluster struct{ *cluster.Cluster }

func (c apiCluster) Status() api.ClusterStatus {
	return api.ClusterStatus{Leader: c.Cluster.Status().Leader}
}
