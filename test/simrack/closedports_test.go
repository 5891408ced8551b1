package simrack

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// openPorts returns the container port behind each of the host's open ports, in ascending order.
func openPorts(t *testing.T, h *Host) (open []int) {
	t.Helper()
	ids, err := h.Networks.List(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	for _, id := range ids {
		spec, _ := h.Networks.Attached(id)
		for _, port := range spec.Ports {
			if !port.Closed {
				open = append(open, port.Container)
			}
		}
	}
	slices.Sort(open)
	return open
}

func wantOpenPorts(t *testing.T, h *Host, want ...int) {
	t.Helper()
	if open := openPorts(t, h); !slices.Equal(open, want) {
		t.Errorf("the open ports are %v, want %v", open, want)
	}
}

func TestPortsOfTasksAndRanksClose(t *testing.T) {
	for _, parts := range []string{"--array 0-1", "--gang 2"} {
		t.Run(parts, func(t *testing.T) {
			Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
				root := r.Hosts[0]
				anna := root.AddMember("anna")
				flags := parts + " --access port:80=public --access port:81=public -- sleep 9999"
				submit(anna, "train", strings.Fields(flags)...)
				time.Sleep(time.Minute)
				wantOpenPorts(t, root, 80, 80, 81, 81)

				anna.Berth("set", "train", "--access", "port:80=owner")
				time.Sleep(time.Second)
				wantOpenPorts(t, root, 81, 81)
				wantAccess(t, anna, "train", "port:81=public")
			})
		})
	}
}

func TestUnreachableNodeClosesPortsWhenItIsBack(t *testing.T) {
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		root, worker := r.Hosts[0], r.Workers()[0]
		root.Berth("up", "-d", "nb", "--image", Image, "--on", worker.Name,
			"--access", "port:80=public", "--access", "port:81=public", "--", "sleep", "9999")
		root.AwaitRunning("nb", 1)
		worker.Stop()
		time.Sleep(time.Minute)

		said := root.Berth("set", "nb", "--access", "port:80=owner")
		if !strings.Contains(said, "is back: access port:80=owner") {
			t.Errorf("berth set doesn't mention the delay: %s", said)
		}
		said = root.Berth("admin", "cluster", "set", "--require-login")
		if !strings.Contains(said, "default/nb") {
			t.Errorf("the instance with open ports isn't named: %s", said)
		}
		wantOpenPorts(t, worker, 80, 81)

		worker.Start()
		time.Sleep(time.Minute)
		wantOpenPorts(t, worker)
		root.AwaitRunning("nb", 1)
	})
}
