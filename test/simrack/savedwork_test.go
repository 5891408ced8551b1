package simrack

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/cluster/notify/send"
	"berth/runtime"
)

// resumable has the program "train". It succeeds if it finds its checkpoint. Otherwise it saves a checkpoint and a
// result, and works until it is stopped.
var resumable = map[string]Program{"train": func(ctx context.Context, spec runtime.Spec) int {
	checkpoint := cmp.Or(spec.Dir, "/workspace") + "/checkpoint" // in the folder of the upload, if there is one
	write := func(name string) error { return os.WriteFile(HostPath(spec, name), []byte("saved"), 0o600) }
	if text, _ := os.ReadFile(HostPath(spec, checkpoint)); string(text) == "saved" && write(runtime.ResultsPath+"/last.pt") == nil {
		return 0
	}
	if errors.Join(write(checkpoint), write(runtime.ResultsPath+"/best.pt")) == nil {
		<-ctx.Done()
	}
	return 1
}}

func wantResults(t *testing.T, u *User, job string, files ...string) {
	t.Helper()
	dir := t.TempDir()
	out := u.Berth("job", "results", job, dir)
	for _, name := range files {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			t.Errorf("%v:\n%s", err, out)
		}
	}
}

func TestTasksContinueFromTheirCheckpoints(t *testing.T) {
	Run(t, Config{Servers: 1, Programs: resumable}, func(t *testing.T, r *Rack) {
		host, code := r.Hosts[0], t.TempDir()
		anna := host.AddMember("anna")
		r.Must(os.WriteFile(filepath.Join(code, "checkpoint"), []byte("uploaded"), 0o600))
		for name, stop := range map[string]func(){
			"limit":  func() { time.Sleep(time.Minute) },
			"cancel": func() { anna.Berth("stop", "cancel") },
			"drain": func() {
				host.Berth("admin", "node", "drain", host.Name, "--now", "--wait")
				host.Berth("admin", "node", "undrain", host.Name)
			},
		} {
			submit(anna, name, "--array", "0-1", "--gpus", "1", "--max-duration", "1m", "--upload", code, "--", "train")
			anna.AwaitRunning(name+"_0", 1)
			anna.AwaitRunning(name+"_1", 1)
			stop()
			anna.Await("Retention: until you delete the job( |$)", "get", name)
			time.Sleep(5 * time.Second) // the node trims the volumes
			anna.Berth("start", name)
			anna.Berth("wait", name)
			wantResults(t, anna, name, "0/best.pt", "0/last.pt", "1/best.pt", "1/last.pt")
			anna.Await("saved", "cp", name+"_1:checkpoint", "-")
		}
	})
}

// The files of a job can be read while it waits for a GPU, and its next attempt adds to the same results.
func TestResultsOutliveAPreemption(t *testing.T) {
	Run(t, Config{Servers: 1, GPUs: 1, Programs: resumable}, func(t *testing.T, r *Rack) {
		root, anna := r.Hosts[0].User, r.Hosts[0].AddMember("anna")
		submit(anna, "train", "--gpus", "1", "--preemptible", "--", "train")
		anna.AwaitRunning("train", 1)
		time.Sleep(time.Second)
		submit(root, "urgent", "--gpus", "1", "--priority", "10", "--", "sleep", "infinity")
		root.Berth("wait", "urgent", "--for", "running")
		anna.Await("saved", "cp", "train:/workspace/checkpoint", "-")
		wantResults(t, anna, "train", "best.pt")
		root.Berth("stop", "urgent")
		anna.Berth("wait", "train")
		wantResults(t, anna, "train", "best.pt", "last.pt")

		time.Sleep(time.Second)
		anna.Berth("start", "train", "--fresh-volume", "--wait", "--yes")
		wantResults(t, anna, "train", "best.pt", "attempt-2/last.pt")
	})
}

func TestEndedJobsExpireAfterAWarning(t *testing.T) {
	messages := make(chan string, 100)
	notify := func(_ context.Context, m send.Message) error { messages <- m.Text; return nil }
	Run(t, Config{Servers: 1, Notify: notify}, func(t *testing.T, r *Rack) {
		host := r.Hosts[0]
		anna := host.AddMember("anna")
		anna.Berth("notify", "add", "https://hooks.example.org/anna")
		submit(host.User, "foreign", "--", "sleep", "bad")
		submit(anna, "broken", "--gang", "2", "--", "sleep", "bad")
		for _, name := range []string{"old", "paper"} {
			submit(anna, name, "--", "sleep", "5")
			anna.Berth("wait", name)
		}
		anna.Await("Retention: until 2000-03-31", "get", "old")
		anna.Await("^No jobs", "job", "prune", "--older-than", "1d", "--yes")
		if _, err := anna.TryBerth(t.Context(), "job", "prune"); err == nil {
			t.Fatal("jobs were deleted without a confirmation")
		}
		anna.Await("^broken \\(anna\\): FAILED .* ago.* [KM]?i?B 1 job deleted$", "job", "prune", "--status", "FAILED", "--yes")

		skipDays(r, 84)
		anna.Await("jobs old, paper will be deleted starting", "status")
		anna.Await("kept until you delete", "keep", "paper")
		r.Within(time.Minute, func(context.Context) error {
			if len(messages) == 0 || !strings.Contains(<-messages, "berth keep") {
				return errors.New("anna has got no warning")
			}
			return nil
		})
		skipDays(r, 7)
		// The failed job stays too, because berth can't be sure that it made no files.
		anna.Await("AGE foreign root FAILED .* 91d paper anna SUCCEEDED .* 91d$", "ps", "-a", "--kind", "job")
		time.Sleep(time.Minute)
		if disks, err := host.Volumes.List(t.Context()); len(disks) != 2 {
			t.Errorf("the host has the disks %+v (%v)", disks, err)
		}
	})
}

// Nobody has chosen a retention period, and the node is off for more than a year.
func TestResultsOutlastTheDefaultRetention(t *testing.T) {
	Run(t, Config{Servers: 1, Programs: resumable}, func(t *testing.T, r *Rack) {
		anna := r.Hosts[0].AddMember("anna")
		submit(anna, "train", "--", "train")
		anna.AwaitRunning("train", 1)
		anna.Berth("restart", "train")
		anna.Berth("wait", "train")

		skipDays(r, 400)
		skipDays(r, 8)
		wantResults(t, anna, "train", "best.pt", "last.pt")
	})
}

// The job of a person who has left doesn't expire, and its receiver gets the results, also after its runs are deleted.
func TestResultsAreHandedOver(t *testing.T) {
	Run(t, Config{Servers: 1, Programs: resumable}, func(t *testing.T, r *Rack) {
		host := r.Hosts[0]
		anna, bob := host.AddMember("anna"), host.AddMember("bob")
		submit(bob, "train", "--", "train")
		bob.AwaitRunning("train", 1)
		host.Berth("admin", "user", "rm", "bob")
		host.Await("Retention: until you delete the job( |$)", "get", "train")
		host.Berth("transfer", "train", "--to", "anna")
		wantResults(t, anna, "train", "best.pt")
		skipDays(r, 100)
		skipDays(r, 1)
		host.Await(`^\[\]$`, "ps", "--runs", "-o", "json")
		wantResults(t, anna, "train", "best.pt")
	})
}

// skipDays lets days pass while the only host is off, which needs no processor time.
func skipDays(r *Rack, days time.Duration) {
	r.PowerOff(r.Hosts[0])
	time.Sleep(days * 24 * time.Hour)
	r.Hosts[0].Start()
	time.Sleep(10 * time.Second)
}

// The host is cut off before it reports the start, so the cluster never learns that the program has worked.
func TestUploadDoesNotReplaceSavedFiles(t *testing.T) {
	for result, flags := range map[string][]string{"best.pt": nil, "0/best.pt": {"--array", "0"}} {
		t.Run(result, func(t *testing.T) {
			var cutOff func()
			programs := map[string]Program{"train": func(ctx context.Context, spec runtime.Spec) int {
				cutOff()
				return resumable["train"](ctx, spec)
			}}
			Run(t, Config{Servers: 1, Workers: 1, Programs: programs}, func(t *testing.T, r *Rack) {
				server, worker, code := r.Hosts[0], r.Hosts[1], t.TempDir()
				cutOff = sync.OnceFunc(func() { r.CutOff(worker) })
				cordon(server, server)
				r.Must(os.WriteFile(filepath.Join(code, "checkpoint"), []byte("uploaded"), 0o600))
				submit(server.User, "train", append(flags, "--upload", code, "--max-duration", "1m", "--", "train")...)
				time.Sleep(5 * time.Second)
				r.PowerOff(worker)
				r.Net.Heal()
				worker.Start()
				server.Await("Retention: until you delete the job( |$)", "get", "train")
				time.Sleep(5 * time.Second)
				wantResults(t, server.User, "train", result)
				server.Berth("start", "train")
				server.Berth("wait", "train")
			})
		})
	}
}

// wantDownload checks the archive that the web page offers.
func wantDownload(t *testing.T, u *User, job string, texts ...string) {
	t.Helper()
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return u.options.DialSocket(ctx) }
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost/berth/v1/instances/"+job+"/results", nil)
	u.rack.Must(err)
	request.Header.Set("Authorization", "Bearer "+u.options.Token)
	answer, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(request)
	u.rack.Must(err)
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	for _, text := range texts {
		if err != nil || !strings.Contains(string(body), text) {
			t.Errorf("the download lacks %s (%v): %s", text, err, strings.ReplaceAll(string(body), "\x00", ""))
		}
	}
}

// Drained jobs go on from their checkpoints on another host, with and without failover.
func TestCheckpointsFollowDrainedJobs(t *testing.T) {
	Run(t, Config{Servers: 1, Workers: 1, Programs: resumable}, func(t *testing.T, r *Rack) {
		server, worker := r.Hosts[0], r.Hosts[1]
		cordon(server, worker)
		submit(server.User, "train", "--restart", "on-unreachable:1m", "--", "train")
		submit(server.User, "sweep", "--restart", "on-failure:1", "--array", "0", "--", "train")
		server.AwaitRunning("train", 1)
		server.AwaitRunning("sweep_0", 1)
		server.Berth("admin", "node", "uncordon", worker.Name)
		server.Berth("admin", "node", "drain", server.Name, "--now", "--wait")
		server.Berth("wait", "train")
		server.Berth("wait", "sweep")
		wantResults(t, server.User, "train", "best.pt", "last.pt")
		wantResults(t, server.User, "sweep", "0/best.pt", "0/last.pt")
	})
}

// A job and a sweep go to a server, which refuses their disks, and then their owner leaves the team.
func TestResultsOfEarlierDisks(t *testing.T) {
	Run(t, Config{Servers: 3, Workers: 1, Programs: resumable}, func(t *testing.T, r *Rack) {
		server, next, worker := r.Hosts[0], r.Hosts[1], r.Hosts[3]
		anna, bob := server.AddMember("anna"), server.AddMember("bob")
		cordon(server, r.Servers()...)
		submit(bob, "train", "--restart", "on-unreachable:1m", "--", "train")
		submit(bob, "sweep", "--restart", "on-unreachable:1m", "--array", "0", "--", "train")
		first, _ := bob.AwaitRunning("train", 1)
		bob.AwaitRunning("sweep_0", 1)
		server.Berth("admin", "node", "uncordon", next.Name)
		server.Berth("admin", "node", "drain", worker.Name, "--now", "--wait")
		bob.AwaitRunning("train", 2)
		bob.AwaitRunning("sweep_0", 2)
		time.Sleep(5 * time.Second)
		wantDownload(t, bob, "train", "train-results/best.pt", "train-results/attempt-1/best.pt")
		wantDownload(t, bob, "sweep", "sweep-results/0/best.pt", "sweep-results/0/attempt-1/best.pt")

		server.Berth("admin", "user", "rm", "bob")
		time.Sleep(5 * time.Second)
		server.Await("Retention: until you delete the job( |$)", "get", "sweep")
		wantResults(t, server.User, "sweep", "0/best.pt", "0/attempt-1/best.pt")
		server.Await("saved", "cp", "sweep_0:/workspace/checkpoint", "-")
		server.Berth("transfer", "train", "--to", "anna")
		earlier := "volume-" + first.Volume + "/best.pt"
		wantResults(t, anna, "train", "best.pt", earlier)
		wantDownload(t, anna, "train", "train-results/best.pt", earlier)

		r.PowerOff(next)
		time.Sleep(20 * time.Second)
		wantDownload(t, anna, "train", "problems.txt", earlier)
		dir := t.TempDir()
		out, failure := anna.TryBerth(t.Context(), "job", "results", "train", dir)
		if _, err := os.Stat(filepath.Join(dir, earlier)); err != nil || failure == nil {
			t.Errorf("without the latest disk, want the earlier results and an error: %v\n%s", err, out)
		}
	})
}
