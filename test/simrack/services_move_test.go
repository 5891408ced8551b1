package simrack

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/cluster/notify/send"
	"berth/internal/retry"
	"berth/model"
	"berth/runtime"
	"berth/test/support/tier"
)

// notesLab has one server that takes no runs, and workers with one GPU each. anna's service "notes" runs on home. It
// keeps one note in its volume, which PUT replaces and GET returns.
type notesLab struct {
	*Rack
	root *Host
	anna *User
	home *Host
	run  *model.Run // the service's first run

	mu            sync.Mutex
	copies        map[string]bool // the containers that are running the service
	notifications []string
}

func withNotesLab(t *testing.T, workers int, test func(*testing.T, *notesLab)) {
	l := &notesLab{copies: map[string]bool{}}
	config := Config{Servers: 1, Workers: workers, GPUs: 1, Programs: map[string]Program{"notes": l.serve}, Notify: l.notify}

	Run(t, config, func(t *testing.T, r *Rack) {
		l.Rack = r
		l.root = r.Hosts[0]
		l.anna = l.root.AddMember("anna")
		cordon(l.root, l.root)
		l.root.Berth("admin", "cluster", "set", "--bucket", BucketURL)
		l.root.Berth("admin", "price", "set", "gpu", "a100", "60") // $1 a minute

		l.anna.Berth("notify", "add", "https://chat.example.org/anna")
		l.anna.Berth("up", "notes", "--serve", "8000", "--gpus", "1", "--idle-timeout", "5m", "--image", Image,
			"--restart", "on-unreachable:"+failover.String(), "--", "notes")
		l.run, l.home = l.anna.AwaitRunning("notes", 1)
		test(t, l)
	})
}

func (l *notesLab) notify(_ context.Context, m send.Message) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.notifications = append(l.notifications, fmt.Sprintf("%+v", m))
	return nil
}

// serve is the service's program. It fails the test if a second copy is running.
func (l *notesLab) serve(ctx context.Context, spec runtime.Spec) int {
	l.mu.Lock()
	if len(l.copies) > 0 {
		l.t.Errorf("container %s started while %v was running", spec.ID, l.copies)
	}
	l.copies[spec.ID] = true
	l.mu.Unlock()

	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.copies, spec.ID)
	}()

	retry.Sleep(ctx, serverLoadTime, nil)
	note := HostPath(spec, "/workspace/note")
	for _, h := range l.Hosts {
		defer h.Networks.Serve(spec.ID, 8000, func(conn net.Conn) { respondWithNote(conn, note) })()
	}
	<-ctx.Done()
	return 1
}

func respondWithNote(conn net.Conn, path string) {
	defer conn.Close()
	r, err := http.ReadRequest(bufio.NewReader(conn))
	if err != nil {
		return
	}

	if r.Method == http.MethodPut {
		text, _ := io.ReadAll(r.Body)
		_ = os.WriteFile(path, text, 0o600) // the response shows whether this worked
	}
	text, _ := os.ReadFile(path)
	fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: %d\r\n\r\n[%s]", len(text)+2, text)
}

func (l *notesLab) write(text string) {
	l.t.Helper()
	wantResponse(l.t, l.anna.call("PUT /services/notes/note", text), `^200.*\[`+text+`\]`)
}

func (l *notesLab) wantNote(service, text string) {
	l.t.Helper()
	wantResponse(l.t, l.anna.call("GET /services/"+service+"/note", ""), `^200.*\[`+text+`\]`)
}

// writeAroundBackup leaves the note "saved" in a backup, and the note "newer" in the volume.
func (l *notesLab) writeAroundBackup() {
	l.t.Helper()
	l.write("saved")
	l.anna.Berth("volume", "backup", "notes")
	l.anna.Await(`Last backup: \d`, "get", "notes")
	time.Sleep(time.Second)
	l.write("newer")
}

func (l *notesLab) wantNotification(pattern string) {
	l.t.Helper()
	l.Within(time.Minute, func(context.Context) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if !slices.ContainsFunc(l.notifications, regexp.MustCompile(pattern).MatchString) {
			return fmt.Errorf("no notification matches %q:\n%s", pattern, strings.Join(l.notifications, "\n"))
		}
		return nil
	})
}

// wantMoved waits until an attempt of the service runs on a node other than home.
func (l *notesLab) wantMoved(attempt int) {
	l.t.Helper()
	if _, host := l.anna.AwaitRunning("notes", attempt); host == l.home {
		l.t.Fatalf("the service is still on %s", host.Name)
	}
}

func TestServiceLeavesDeadNode(t *testing.T) {
	tier.Gate(t)
	for name, lose := range map[string]func(*Rack, ...*Host){"cut off": (*Rack).CutOff, "powered off": (*Rack).PowerOff} {
		t.Run(name, func(t *testing.T) {
			withNotesLab(t, 2, func(t *testing.T, l *notesLab) {
				l.writeAroundBackup()
				lose(l.Rack, l.home)
				time.Sleep(lease)

				l.wantMoved(2)
				l.wantNote("notes", "saved")
				const age = `a backup that was 2m old \(changes after .* aren't included\)`
				l.wantNotification(`notes moved to another node.*` + age)
				l.anna.Await(`moved to node .*`+age, "events")
				l.anna.Await(`Moved: .* off node `+l.home.Name+`, with `+age+`. Old volume: `+l.run.Volume, "get", "notes")

				// The node's return changes nothing for the service, but its owner gets the newer files and the GPU.
				l.Net.Heal()
				l.home.Start()
				l.wantNotification(`is back.*berth up NAME --volume ` + l.run.Volume)
				l.wantNote("notes", "saved")

				l.anna.Berth("up", "old", "--volume", l.run.Volume, "--gpus", "1", "--image", Image, "--", "idle")
				wantResponse(t, l.readFile("old:/workspace/note"), `^newer$`)
				l.anna.AwaitRunning("notes", 2)
			})
		})
	}
}

func (l *notesLab) readFile(path string) string {
	l.t.Helper()
	copied := l.t.TempDir() + "/copy"
	l.anna.Berth("cp", path, copied)
	text, err := os.ReadFile(copied)
	l.Must(err)
	return string(text)
}

// The cluster ends the run before it knows how long it lived, and the node has to tell it later.
func TestMovedServiceIsChargedForTheTimeThatItRan(t *testing.T) {
	tier.Gate(t)
	withNotesLab(t, 2, func(t *testing.T, l *notesLab) {
		l.writeAroundBackup()
		l.CutOff(l.home)
		for len(l.home.Containers.Running()) > 0 {
			time.Sleep(100 * time.Millisecond)
		}
		lived := time.Since(l.run.Times.Starting)

		time.Sleep(lease)
		l.wantMoved(2)
		l.Net.Heal()
		time.Sleep(time.Minute)

		first, err := l.anna.client.Runs.Get(t.Context(), l.run.ID)
		l.Must(err)
		const microUSDPerMinute = 1e6
		paid := time.Duration(float64(first.Cost) / microUSDPerMinute * float64(time.Minute))
		if (paid - lived).Abs() > 200*time.Millisecond {
			t.Errorf("the first run was charged for %s, want %s", paid, lived)
		}
	})
}

func TestRequestMovesSleepingServiceOffDeadNode(t *testing.T) {
	tier.Gate(t)
	// A request that comes before the failover time is held until then.
	for _, deadFor := range []time.Duration{failover / 2, 10 * time.Minute} {
		t.Run(deadFor.String(), func(t *testing.T) {
			withNotesLab(t, 2, func(t *testing.T, l *notesLab) {
				l.write("saved")
				awaitSleep(l.anna, "notes")
				time.Sleep(6 * time.Minute) // for the backup that follows a stop
				l.PowerOff(l.home)
				time.Sleep(deadFor)
				l.anna.Await(`notes anna SLEEPING`, "ps")

				l.wantNote("notes", "saved")
				l.wantMoved(2)
				l.wantNotification(`moved to another node.*nothing had changed since`)
			})
		})
	}
}

func TestWakingServiceLeavesDeadNode(t *testing.T) {
	tier.Gate(t)
	withNotesLab(t, 2, func(t *testing.T, l *notesLab) {
		l.writeAroundBackup()
		awaitSleep(l.anna, "notes")
		l.anna.Berth("start", "notes")
		time.Sleep(serverLoadTime / 2)
		l.PowerOff(l.home)
		time.Sleep(lease)

		l.wantMoved(3)
		l.wantNote("notes", "saved")
	})
}

func TestServiceWithoutBackupWaitsForItsNode(t *testing.T) {
	tier.Gate(t)
	withNotesLab(t, 2, func(t *testing.T, l *notesLab) {
		l.write("only copy")
		l.CutOff(l.home)
		time.Sleep(2 * lease)
		l.anna.Await(`can't move because it has no backup`, "get", "notes")
		wantResponse(t, l.anna.call("GET /services/notes/note", ""), `^503`)

		l.Net.Heal()
		l.anna.AwaitRunning("notes", 2)
		l.wantNote("notes", "only copy")
	})
}

// The only other node that takes runs is a server, which doesn't trust a worker's backups.
func TestServiceWithoutOtherNodeKeepsItsFiles(t *testing.T) {
	tier.Gate(t)
	withNotesLab(t, 1, func(t *testing.T, l *notesLab) {
		l.root.Berth("admin", "node", "uncordon", l.root.Name)
		l.writeAroundBackup()
		l.PowerOff(l.home)
		time.Sleep(2 * lease)
		l.anna.Await(`is a server and won't restore a lost worker's backups`, "get", "notes")

		l.home.Start()
		l.anna.AwaitRunning("notes", 2)
		l.wantNote("notes", "newer")
	})
}

func TestServiceMovesOnceAGPUIsFree(t *testing.T) {
	tier.Gate(t)
	withNotesLab(t, 2, func(t *testing.T, l *notesLab) {
		submit(l.anna, "train", "--gpus", "1", "--", "train")
		l.anna.AwaitRunning("train", 1)
		l.writeAroundBackup()
		l.PowerOff(l.home)
		time.Sleep(2 * lease)
		l.anna.Await(`notes anna PENDING waiting for GPU`, "ps")

		l.anna.Berth("stop", "train")
		l.wantMoved(2)
		l.wantNote("notes", "saved")
	})
}
