package simrack

import (
	"context"
	"io"
	"maps"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"time"

	"berth/gpu"
	"berth/internal/retry"
	"berth/runtime/runtimetest"
	"berth/test/support/grafana"
	"berth/test/support/prometheus"
)

// screen has what each panel on the dashboard's first screen shows, by title.
type screen map[string]string

// moment is a point in the day, and what the first screen must show then.
type moment struct {
	name string
	at   time.Time
	want screen
}

// day is a day in a lab with three servers, a worker and eight GPUs. The quiet hours are left out, because simulated
// time costs CPU.
type day struct {
	*modelServers
	recording prometheus.Recording
	moments   []moment
	want      screen // what's true right now

	start         time.Time
	leaderChange  time.Time
	brokenGPUHost string
}

// expect lets some time pass, and notes which panels must have changed by then. All others must stay as they were.
func (d *day) expect(after time.Duration, name string, changes screen) {
	time.Sleep(after)
	maps.Copy(d.want, changes)
	d.moments = append(d.moments, moment{name: name, at: time.Now(), want: maps.Clone(d.want)})
}

func (d *day) run() {
	ctx, cancel := context.WithCancel(d.t.Context())
	var scrapers sync.WaitGroup
	defer scrapers.Wait()
	defer cancel()

	d.start = time.Now()
	for _, h := range d.Hosts {
		scrapers.Go(func() { d.scrapeUntilDone(ctx, h) })
	}

	d.setUp()
	d.work()
	d.changeLeader()
	d.breakThings()
	d.loseServers()
}

// untilScrape returns the time until a host's next scrape. Like Prometheus, the test spreads its targets over the interval.
func (d *day) untilScrape(h *Host) time.Duration {
	offset := time.Duration(slices.Index(d.Hosts, h))*7*time.Second + 1234*time.Millisecond
	sinceScrape := (time.Since(d.start) + prometheus.ScrapeInterval - offset) % prometheus.ScrapeInterval
	return prometheus.ScrapeInterval - sinceScrape
}

func (d *day) scrapeUntilDone(ctx context.Context, h *Host) {
	for {
		retry.Sleep(ctx, d.untilScrape(h), nil)
		if ctx.Err() != nil {
			return
		}

		loadGPUs(h)
		at := time.Now()
		d.recording.Add(h.IP.String()+":7182", at, withSimulatedStart(h, scrapeMetrics(h)))
	}
}

var processStartLine = regexp.MustCompile(`(?m)^process_start_time_seconds .*`)

// withSimulatedStart replaces the start time of the test's process in a scrape with that of the host's berthd.
func withSimulatedStart(h *Host, scrape string) string {
	start := strconv.FormatInt(h.startedAt.Load(), 10)
	return processStartLine.ReplaceAllString(scrape, "process_start_time_seconds "+start)
}

// scrapeMetrics returns a host's response to GET /metrics, or "" if the request fails.
func scrapeMetrics(h *Host) string {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return h.options.DialSocket(ctx) }
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}, Timeout: 5 * time.Second}
	response, err := client.Get("http://localhost/metrics")
	if err != nil {
		return ""
	}
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		return ""
	}
	return string(body)
}

// loadGPUs makes the GPUs of a host's containers busy, except for those of containers that run the command "idle".
func loadGPUs(h *Host) {
	utilization := map[string]float64{}
	running := h.Containers.Running()
	for _, spec := range h.Containers.Started() {
		if slices.Contains(running, spec.ID) && !slices.Contains(spec.Args, "idle") {
			for _, uuid := range spec.Devices {
				utilization[uuid] = 0.9
			}
		}
	}

	var samples []gpu.Sample
	for _, uuid := range h.GPUs {
		values := map[gpu.Quantity]float64{gpu.Utilization: utilization[uuid]}
		samples = append(samples, gpu.Sample{UUID: uuid, At: time.Now(), Values: values})
	}
	h.Driver.SetSamples(samples...)
}

func (d *day) setUp() {
	root := d.Hosts[0]
	root.do("admin cluster set --backup-interval off")
	d.want = screen{}
	d.expect(time.Minute, "backups are off", screen{
		"Leader":                            "Elected (green)",
		"Nodes down":                        "0 (green)",
		"GPUs down":                         "0 (green)",
		"Services down":                     "0 (green)",
		"Problems":                          "Automatic backups are off",
		"Waiting runs":                      "0 (green)",
		"Longest wait":                      "Nobody waiting (green)",
		"Waiting runs by reason":            "",
		"Idle GPUs":                         "0 (green)",
		"Free GPUs":                         "8 (blue)",
		"GPUs":                              "8 free",
		"Backups":                           "Off (red)",
		"Volumes without a backup":          "Backups are off (red)",
		"Oldest backup of a changed volume": "Backups are off (red)",
	})

	root.do("admin cluster set --backup-interval 1h --bucket " + BucketURL)
	d.expect(time.Minute, "the key isn't saved", screen{
		"Problems":                          "No problems found",
		"Backups":                           "Key not saved (orange)",
		"Volumes without a backup":          "0 (green)",
		"Oldest backup of a changed volume": "None (blue)",
	})

	root.do("admin cluster set --key-saved")
	d.expect(time.Minute, "nothing has run yet", screen{"Backups": "On schedule (green)"})
}

func (d *day) work() {
	root := d.Hosts[0]
	root.do("admin price set gpu a100 2")

	// Of these jobs, one pulls an image and one fails.
	const remoteImage = "registry.example/train:1"
	for _, h := range d.Hosts {
		h.Containers.Offer(runtimetest.Remote{Reference: remoteImage, Build: "1"})
	}
	root.do("run -d pulls --gpus 1 --image " + remoteImage + " -- sleep 20")
	submit(root.User, "short", "--gpus", "1", "--", "sleep", "20")
	submit(root.User, "fails", "--gpus", "1", "--", "sleep", "typo")
	time.Sleep(time.Minute)

	// The service gets the worker, which fails later.
	cordon(root, d.Servers()...)
	upService(root.User, "chat", "--gpus", "2", "--idle-timeout", "0")
	for _, h := range d.Servers() {
		root.do("admin node uncordon " + h.Name)
	}
	submit(root.User, "train", "--gpus", "2", "--", "sleep", "9999")
	d.expect(time.Minute, "new volumes", screen{
		"Free GPUs":                "4 (blue)",
		"GPUs":                     "4 free, 4 in use",
		"Volumes without a backup": "2 (yellow)",
	})

	root.do("volume backup chat")
	root.do("volume backup train")
	d.expect(3*time.Minute, "all is well", screen{
		"Volumes without a backup":          "0 (green)",
		"Oldest backup of a changed volume": "3m0s (blue)",
	})

	// Somebody forgets a notebook, so one of two further jobs has to wait.
	root.do("up forgotten --gpus 1 --image " + Image + " -- idle")
	submit(root.User, "tune", "--gpus", "2", "--", "sleep", "9999")
	root.AwaitRunning("tune", 1)
	submit(root.User, "waits", "--gpus", "2", "--", "sleep", "9999")
	d.expect(10*time.Minute, "a job has waited for ten minutes", screen{
		"Waiting runs":                      "1 (yellow)",
		"Longest wait":                      "10m0s (yellow)",
		"Waiting runs by reason":            "1 waiting_for_gpu",
		"Idle GPUs":                         "1 (orange)",
		"Free GPUs":                         "1 (blue)",
		"GPUs":                              "1 free, 1 idle, 6 in use",
		"Volumes without a backup":          "2 (yellow)",
		"Oldest backup of a changed volume": "13m0s (blue)",
	})
}

// changeLeader kills the leader right after its scrape, so that Prometheus has the metrics of two leaders for a while.
func (d *day) changeLeader() {
	leader := d.Leader()
	start := time.Now()
	time.Sleep(d.untilScrape(leader) + time.Second)

	d.leaderChange = time.Now()
	d.Kill(leader)
	d.Leader()
	time.Sleep(prometheus.ScrapeInterval)
	leader.Start()

	d.expect(4*time.Minute-time.Since(start), "a new leader", screen{
		"Longest wait":                      "14m0s (yellow)",
		"Oldest backup of a changed volume": "17m0s (blue)",
	})
}

func (d *day) breakThings() {
	root := d.Hosts[0]
	start := time.Now()

	// A budget denies a start for the first time.
	root.do("workspace create frugal")
	root.do("workspace set frugal --daily-budget 0")
	if out, err := root.TryBerth(d.t.Context(), "-w", "frugal", "up", "denied", "--gpus", "1", "--image", Image); err == nil {
		d.t.Fatalf("the budget allowed a start: %s", out)
	}

	// The only free GPU fails, and so do the worker and the bucket.
	notebook, host := root.AwaitRunning("forgotten", 1)
	free := 1 - slices.Index(host.GPUs, notebook.Devices[0].UUID)
	breakGPU(host, host.GPUs[free])
	d.brokenGPUHost = host.Name

	worker := d.Workers()[0]
	d.PowerOff(worker)

	d.Bucket.SetDown(true)
	backupCtx, cancel := context.WithTimeout(d.t.Context(), time.Minute)
	defer cancel()
	if out, err := root.TryBerth(backupCtx, "volume", "backup", "tune"); err == nil {
		d.t.Fatalf("a backup succeeded without the bucket: %s", out)
	}

	d.expect(5*time.Minute-time.Since(start), "things are broken", screen{
		"Nodes down":    "1 (red)",
		"GPUs down":     "3 (red)",
		"Services down": "1 (red)",
		"Problems": "Backups are failing or overdue, " +
			"GPU " + strconv.Itoa(free) + " is unhealthy: xid_119 on " + host.Name + ", " +
			"Node is unreachable on " + worker.Name + ", " +
			"Services are down, " +
			"snapshot_not_stored on " + d.Leader().Name,
		"Longest wait":                      "19m0s (yellow)",
		"Free GPUs":                         "0 (blue)",
		"GPUs":                              "1 idle, 3 down, 4 in use",
		"Backups":                           "Failing (red)",
		"Oldest backup of a changed volume": "22m0s (blue)",
	})
}

func (d *day) loseServers() {
	// The server that stays has no idle GPU, so nothing is known about those either.
	_, notebookHost := d.Hosts[0].AwaitRunning("forgotten", 1)
	survivor := Without(d.Servers(), notebookHost)[0]
	d.Kill(Without(d.Servers(), survivor)...)

	for title := range d.want {
		d.want[title] = grafana.Unknown
	}
	d.expect(time.Minute, "no leader", screen{
		"Leader":                 "No leader (red)",
		"Problems":               unscraped(Without(d.Hosts, survivor)) + "Prometheus can't find a leader, server_without_leader on " + survivor.Name,
		"Waiting runs by reason": noData,
		"GPUs":                   noData,
	})

	d.Kill(survivor)
	d.expect(time.Minute, "berthd is down everywhere", screen{
		"Leader":   "berthd down (red)",
		"Problems": unscraped(d.Hosts) + "Prometheus can't find a leader",
	})
}

// unscraped returns the problems that say that Prometheus can't reach the hosts.
func unscraped(hosts []*Host) (problems string) {
	for _, h := range hosts {
		problems += "Can't scrape berthd on " + h.Name + ", "
	}
	return problems
}
