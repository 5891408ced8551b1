package gpufaults

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"berth/model"
)

// TestPortsOfServerAndWorker gives the worker a network of Podman. No berthd is restarted after the worker has joined.
// Each host reaches the published port of an instance on the other host. Log, export and status are checked too.
func TestPortsOfServerAndWorker(t *testing.T) {
	c := newHosts(t, 2)
	worker := c.rack.Hosts[1]
	for _, command := range []string{"ip link add podman1 up type bridge", "ip addr add 10.89.0.1/24 dev podman1"} {
		if out, err := worker.NetworkCommand(t.Context(), strings.Fields(command)...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", command, err, out)
		}
	}
	c.form()
	_, err := c.client().PutTemplate(t.Context(), model.Template{Name: "server", Kind: model.KindInteractive, Spec: model.Spec{
		Image: "demo:latest", StopGrace: new(int64(1)), Command: []string{"/bin/sh", "-c", "nc -ll -p 80 -e hostname"},
		Ports: []model.Port{{Name: "name", Number: "80", Protocol: "TCP", Publish: true}},
	}})
	c.must(err)
	for _, name := range []string{"one", "two"} { // each takes all GPUs of a host
		c.berth("up", "-d", name, "--template", "server", "--gpus", "2", "--cpus", "0.1", "--memory", "64MiB", "--storage", "64MiB")
		c.waitStatus(name, model.StatusRunning)
		h, other := c.first(), worker
		if c.hostOf(name) == worker.Name {
			h, other = other, h
		}
		access := c.instance(name).Access
		if len(access) != 1 || access[0].Host != h.Address() {
			t.Fatalf("%s has the ports %+v, want one on %s", name, access, h.Address())
		}
		c.eventually(name, func() string {
			out, _ := other.NetworkCommand(t.Context(), "timeout", "5", "bash",
				"-c", fmt.Sprintf("cat </dev/tcp/%s/%d", access[0].Host, access[0].Port)).CombinedOutput()
			return strings.TrimSpace(string(out))
		})
		if want := "instance=" + name + " user=root workspace=default node=" + h.Name; !strings.Contains(h.Log(), want) {
			t.Errorf("the log lacks %q", want)
		}
	}
	c.eventually("true", func() string {
		want := `component=events .* instance=two user=root workspace=default node=` + c.hostOf("two")
		return fmt.Sprint(regexp.MustCompile(want).MatchString(c.first().Log()))
	})
	if out, err := worker.NetworkCommand(t.Context(), "ip", "route", "add", "10.189.7.0/24", "dev", "podman1", "table", "52").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	c.eventually("true", func() string {
		status := strings.Join(strings.Fields(c.berth("status")), " ")
		return fmt.Sprint(strings.Contains(status, "subnet 10.189.0.0/16 overlaps 10.189.7.0/24"))
	})
}
