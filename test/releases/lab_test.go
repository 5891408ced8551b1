package releases

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/test/support/hosts"
)

// lab is a cluster that one version of berth fills (lab_fill_test.go) and a later version must keep
// (lab_check_test.go). It acts like a user's script, so it relies only on documented commands and JSON fields.
//
//	l := newLab(t, oldBin, 1)
//	l.fill()
//	// Upgrade l.rack.Hosts, with l.install.
//	l.checkContainersSurvived()
//	l.check()
type lab struct {
	*testing.T
	rack *hosts.Rack
	bins map[*hosts.Host]string // the directory of each host's programs

	before labRecord
}

// labWorkspace is the workspace that holds the lab's instances and jobs.
const labWorkspace = "vision"

// commandTimeout is how long a command may wait, for a job for example, on a busy machine.
const commandTimeout = 5 * time.Minute

// newLab starts a cluster of servers with the programs in bin, and removes it when the test ends.
func newLab(t *testing.T, bin string, servers int) *lab {
	t.Helper()
	l := &lab{T: t, rack: newRack(t, bin, servers), bins: map[*hosts.Host]string{}}
	for _, h := range l.rack.Hosts {
		l.install(h, bin)
	}

	l.must(l.rack.FormCluster(t.Context(), servers))
	l.must(l.rack.WaitNodes(t.Context(), servers))
	return l
}

// newRack creates hosts without starting them. If the test fails, it logs what their berthds logged.
func newRack(t *testing.T, bin string, size int) *hosts.Rack {
	t.Helper()
	rack, err := hosts.New(t.Context(), hosts.Config{Bin: bin, Options: HostOptions}, size)
	if rack != nil {
		t.Cleanup(func() {
			if t.Failed() {
				for _, h := range rack.Hosts {
					t.Logf("log of %s:\n%s", h.Name, h.Log())
				}
			}
			if err := rack.Clear(context.Background()); err != nil {
				t.Error(err)
			}
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	return rack
}

// install replaces a host's programs with those in bin. The CLI changes at once, and berthd at its next start.
func (l *lab) install(h *hosts.Host, bin string) {
	h.Install(bin)
	l.bins[h] = bin
}

// host returns the host with the given index, wrapping around, so that a lab of any size spreads its work.
func (l *lab) host(index int) *hosts.Host { return l.rack.Hosts[index%len(l.rack.Hosts)] }

// rootOn returns the CLI of a host, as root runs it.
func (l *lab) rootOn(h *hosts.Host) Client {
	return Client{Bin: l.bins[h], Host: h, Env: []string{"BERTH_WORKSPACE=" + labWorkspace}}
}

// root returns the first host's CLI, as root runs it.
func (l *lab) root() Client { return l.rootOn(l.host(0)) }

// withKey returns the first host's CLI, logged in with an API key.
func (l *lab) withKey(key string) Client {
	c := l.root()
	c.Key = key
	return c
}

// owner returns the first host's CLI, logged in as User, who owns all instances and jobs.
func (l *lab) owner() Client { return l.withKey(l.before.ownerKey) }

func (l *lab) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

// run runs a command once, and returns its output. The arguments are the words of line, and then more.
func (l *lab) run(c Client, line string, more ...string) string {
	l.Helper()
	return l.runWithInput(c, "", line, more...)
}

func (l *lab) runWithInput(c Client, stdin, line string, more ...string) string {
	l.Helper()
	ctx, cancel := context.WithTimeout(l.Context(), commandTimeout)
	defer cancel()

	out, err := c.Run(ctx, stdin, line, more...)
	l.must(err)
	return out
}

// eventually repeats check until it succeeds. It logs the first failure, to show what a slow test is waiting for, and
// gives up at once if a berthd has exited.
func (l *lab) eventually(check func(context.Context) error) {
	l.Helper()
	logged := false
	l.must(hosts.Eventually(l.Context(), func(ctx context.Context) error {
		for _, h := range l.rack.Hosts {
			if !h.IsRunning() {
				l.Fatalf("berthd on %s has exited", h.Name)
			}
		}

		err := check(ctx)
		if err != nil && !logged {
			logged = true
			l.Logf("waiting: %v", err)
		}
		return err
	}))
}

// retry repeats a command until it succeeds, and returns its output.
func (l *lab) retry(c Client, line string, more ...string) (out string) {
	l.Helper()
	l.eventually(func(ctx context.Context) (err error) {
		out, err = c.Run(ctx, "", line, more...)
		return err
	})
	return out
}

// shell runs a script in one of the owner's containers, and returns its output. The script may run more than once,
// because a node that has just restarted needs a moment to reconnect to its containers.
func (l *lab) shell(name, script string) string {
	l.Helper()
	return l.retry(l.owner(), "exec "+name+" -- sh -c", script)
}

// logs returns what the program in one of the owner's containers has printed, without the notes that berth adds.
func (l *lab) logs(name string) string {
	l.Helper()
	lines := strings.Split(l.retry(l.owner(), "logs "+name), "\n")
	lines = slices.DeleteFunc(lines, func(line string) bool { return strings.HasPrefix(line, "berth: ") })
	return strings.Join(lines, "\n")
}

// want reports an error unless got equals want.
func (l *lab) want(what string, got, want any) {
	l.Helper()
	if got != want {
		l.Errorf("%s: got %#v, want %#v", what, got, want)
	}
}

// query runs a command with "-o json", and decodes what it prints: one object, an array or JSON Lines.
func query[T any](l *lab, c Client, line string) []T {
	l.Helper()
	text, err := json.Marshal(parseOutput(l.retry(c, line+" -o json")))
	l.must(err)

	var values []T
	l.must(json.Unmarshal(text, &values))
	return values
}

// object is an item of any list.
type object struct {
	ID   string `json:"id"`
	Name string `json:"name"`
}

// instance has the fields of "berth get" that the lab needs. Package model would follow a renamed field, but a user's
// script wouldn't.
type instance struct {
	Status string `json:"status"`
	Reason string `json:"reason"`
	Run    string `json:"run"`
	Cost   int64  `json:"cost_micro_usd"`
}

func (l *lab) get(name string) instance {
	l.Helper()
	return query[instance](l, l.owner(), "get "+name)[0]
}

// callService requests the page of one of the lab's services, with the key of a member who doesn't own it.
func (l *lab) callService(name string) string {
	l.Helper()
	socket := filepath.Join(filepath.Dir(l.host(0).Socket()), "api.sock")
	transport := &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		},
	}

	// The docs tell callers to try again after a 503.
	var body []byte
	l.eventually(func(ctx context.Context) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://berth/w/"+labWorkspace+"/services/"+name+"/page", nil)
		l.must(err)
		request.Header.Set("Authorization", "Bearer "+l.before.servicesKey)

		response, err := transport.RoundTrip(request)
		if err != nil {
			return fmt.Errorf("call service %s: %w", name, err)
		}
		defer response.Body.Close()

		body, err = io.ReadAll(response.Body)
		if err != nil {
			return fmt.Errorf("read the response of service %s: %w", name, err)
		}
		if response.StatusCode == http.StatusServiceUnavailable {
			return fmt.Errorf("service %s is unavailable: %s", name, body)
		}
		return nil
	})
	return strings.TrimSpace(string(body))
}
