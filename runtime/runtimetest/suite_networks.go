package runtimetest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"berth/runtime"
)

// NetworkHost bundles an implementation of runtime.Networks with the hooks that the suite needs to test it. An
// attachment is one container's network, which Attach creates and Detach removes.
type NetworkHost struct {
	Networks runtime.Networks
	// Reopen returns another Networks for the same attachments, as after a restart of the
	// daemon.
	Reopen func(t *testing.T) runtime.Networks
	// Serve runs a server on 127.0.0.1:port inside the attachment for the rest of the test. The
	// server writes id to each connection and then closes it.
	Serve func(t *testing.T, id string, a runtime.Attachment, port int)
	// TakePort listens on an unused port on the host's 127.0.0.1, and returns the port. Calling
	// free closes the listener.
	TakePort func(t *testing.T) (port int, free func())
	// Break removes packet filter rules, as reloading a firewall does.
	Break func(t *testing.T)
	// Capacity is the maximum number of attachments in the subnet.
	Capacity int
	// Leftovers lists the resources of attachments on the host. It's also called during cleanup,
	// after t's context has been canceled.
	Leftovers func(t *testing.T) []string
}

// NetworkSuite runs the conformance tests for runtime.Networks. Each test removes the resources
// that it created.
func NetworkSuite(t *testing.T, host NetworkHost) {
	s := &networkSuite{host}
	for _, test := range []struct {
		name string
		run  func(*networkSuite, *testing.T)
	}{
		{"attach and detach", (*networkSuite).attachDetach},
		{"attach twice", (*networkSuite).attachTwice},
		{"attach with other ports", (*networkSuite).otherPorts},
		{"bad ids", (*networkSuite).badIDs},
		{"bad ports", (*networkSuite).badPorts},
		{"port taken by a process", (*networkSuite).portTaken},
		{"port taken by another", (*networkSuite).portOfAnother},
		{"closed ports", (*networkSuite).closedPorts},
		{"no address left", (*networkSuite).noAddress},
		{"detach of nothing", (*networkSuite).detachNothing},
		{"dial", (*networkSuite).dial},
		{"dial of nothing", (*networkSuite).dialNothing},
		{"listen", (*networkSuite).listen},
		{"repair", (*networkSuite).repair},
		{"reopen", (*networkSuite).reopen},
		{"context that has ended", (*networkSuite).canceled},
		{"several at once", (*networkSuite).several},
	} {
		t.Run(test.name, func(t *testing.T) {
			leavesNothing(t, host.Leftovers)
			test.run(s, t)
		})
	}
}

type networkSuite struct {
	NetworkHost
}

// attach creates an attachment that's removed at the end of the test.
func (s *networkSuite) attach(t *testing.T, id string, ports ...runtime.PublishedPort) runtime.Attachment {
	t.Helper()
	t.Cleanup(func() {
		if err := s.Networks.Detach(context.Background(), id); err != nil {
			t.Errorf("Detach %s: %v", id, err)
		}
	})

	a, err := s.Networks.Attach(t.Context(), runtime.NetworkSpec{ID: id, Hostname: "host-" + id, Ports: ports})
	if err != nil {
		t.Fatalf("Attach %s: %v", id, err)
	}
	return a
}

// refused checks that Attach fails with the given error and leaves no attachment behind.
func (s *networkSuite) refused(t *testing.T, spec runtime.NetworkSpec, want error) {
	t.Helper()
	_, err := s.Networks.Attach(t.Context(), spec)
	if !errors.Is(err, want) {
		t.Errorf("Attach %+v: %v, want %v", spec, err, want)
	}
	if slices.Contains(s.list(t), spec.ID) {
		t.Errorf("%q is attached after the error", spec.ID)
	}
}

func (s *networkSuite) list(t *testing.T) []string {
	t.Helper()
	ids, err := s.Networks.List(t.Context())
	if err != nil {
		t.Fatalf("List: %v", err)
	}
	slices.Sort(ids)
	return ids
}

// local returns a mapping from hostPort on the host's 127.0.0.1 to a port in the container.
func local(hostPort, container int) runtime.PublishedPort {
	return runtime.PublishedPort{HostIP: "127.0.0.1", HostPort: hostPort, Container: container}
}

func (s *networkSuite) attachDetach(t *testing.T) {
	a := s.attach(t, "one", local(31001, 80))
	if address, err := netip.ParseAddr(a.Address); err != nil || !address.Is4() {
		t.Errorf("address %q", a.Address)
	}

	wantWords := map[string][]string{
		a.NetNS:      nil,
		a.ResolvConf: nil,
		a.Hosts:      {"localhost", "host-one", a.Address},
	}
	for path, words := range wantWords {
		raw, err := os.ReadFile(path)
		if err != nil && path != a.NetNS { // a real namespace file may not be readable
			t.Error(err)
		}
		if _, err := os.Stat(path); err != nil {
			t.Error(err)
		}

		for _, word := range words {
			if !strings.Contains(string(raw), word) {
				t.Errorf("%s has no %q:\n%s", path, word, raw)
			}
		}
	}

	if diff := cmp.Diff([]string{"one"}, s.list(t)); diff != "" {
		t.Errorf("List (-want +got):\n%s", diff)
	}

	if err := s.Networks.Detach(t.Context(), "one"); err != nil {
		t.Fatal(err)
	}
	if list := s.list(t); len(list) != 0 {
		t.Errorf("List after Detach: %v", list)
	}
	if _, err := os.Stat(a.NetNS); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the namespace still exists after Detach: %v", err)
	}
}

func (s *networkSuite) attachTwice(t *testing.T) {
	first := s.attach(t, "one", local(31001, 80))
	second := s.attach(t, "one", local(31001, 80))
	if diff := cmp.Diff(first, second); diff != "" {
		t.Errorf("the second Attach returns another attachment (-first +second):\n%s", diff)
	}
}

func (s *networkSuite) otherPorts(t *testing.T) {
	s.attach(t, "one", local(31001, 80))
	s.attach(t, "one", local(31002, 80))
	s.attach(t, "two", local(31001, 80)) // the port is free again
}

func (s *networkSuite) badIDs(t *testing.T) {
	tooLong := strings.Repeat("a", maxNetworkID+1)
	for _, id := range []string{"", ".", "..", "a/b", "../a", "a b", "a\nb", tooLong} {
		s.refused(t, runtime.NetworkSpec{ID: id}, runtime.ErrInvalid)
	}
	s.attach(t, strings.Repeat("a", maxNetworkID))
}

func (s *networkSuite) badPorts(t *testing.T) {
	for _, ports := range [][]runtime.PublishedPort{
		{local(0, 80)},
		{local(65536, 80)},
		{local(31001, 0)},
		{local(31001, -1)},
		{local(31001, 80), local(31001, 81)},
		{{HostIP: "", HostPort: 31001, Container: 80}},
		{{HostIP: "localhost", HostPort: 31001, Container: 80}},
		{{HostIP: "::1", HostPort: 31001, Container: 80}},
	} {
		s.refused(t, runtime.NetworkSpec{ID: "one", Ports: ports}, runtime.ErrInvalid)
	}
}

func (s *networkSuite) portTaken(t *testing.T) {
	port, free := s.TakePort(t)
	s.refused(t, runtime.NetworkSpec{
		ID:    "one",
		Ports: []runtime.PublishedPort{local(31001, 80), local(port, 81)},
	}, runtime.ErrPortTaken)

	free()
	s.attach(t, "one", local(31001, 80), local(port, 81))
}

func (s *networkSuite) portOfAnother(t *testing.T) {
	s.attach(t, "one", local(31001, 80))
	s.refused(t, runtime.NetworkSpec{ID: "two", Ports: []runtime.PublishedPort{local(31001, 80)}}, runtime.ErrPortTaken)

	if err := s.Networks.Detach(t.Context(), "one"); err != nil {
		t.Fatal(err)
	}
	s.attach(t, "two", local(31001, 80))
}

// closedPorts checks that closing a port leaves the attachment working, and keeps the host port reserved.
func (s *networkSuite) closedPorts(t *testing.T) {
	err := s.Networks.SetClosedPorts(t.Context(), "one", []int{31001})
	wantError(t, "SetClosedPorts without an attachment", err, runtime.ErrNotFound)

	a := s.attach(t, "one", local(31001, 80))
	s.Serve(t, "one", a, 80)
	for range 2 {
		if err := s.Networks.SetClosedPorts(t.Context(), "one", []int{31001}); err != nil {
			t.Fatal(err)
		}
	}
	s.refused(t, runtime.NetworkSpec{ID: "two", Ports: []runtime.PublishedPort{local(31001, 80)}}, runtime.ErrPortTaken)

	conn, err := s.Networks.Dial(t.Context(), "one", 80)
	if err != nil {
		t.Fatalf("Dial behind a closed port: %v", err)
	}
	if err := conn.Close(); err != nil {
		t.Error(err)
	}
}

// noAddress uses up the subnet, and checks that Attach fails until an address is released.
func (s *networkSuite) noAddress(t *testing.T) {
	addresses := map[string]bool{}
	for i := range s.Capacity {
		a := s.attach(t, fmt.Sprintf("n%d", i))
		addresses[a.Address] = true
	}
	if len(addresses) != s.Capacity {
		t.Errorf("%d attachments have %d addresses", s.Capacity, len(addresses))
	}

	s.refused(t, runtime.NetworkSpec{ID: "more"}, runtime.ErrNoAddress)

	if err := s.Networks.Detach(t.Context(), "n3"); err != nil {
		t.Fatal(err)
	}
	if a := s.attach(t, "more"); !addresses[a.Address] {
		t.Errorf("address %s, want the released address", a.Address)
	}
}

func (s *networkSuite) detachNothing(t *testing.T) {
	for range 2 {
		if err := s.Networks.Detach(t.Context(), "nothing"); err != nil {
			t.Error(err)
		}
	}
}

func (s *networkSuite) dial(t *testing.T) {
	for _, id := range []string{"one", "two"} {
		a := s.attach(t, id)
		s.Serve(t, id, a, 8080)
	}

	for _, id := range []string{"one", "two", "one"} {
		conn, err := s.Networks.Dial(t.Context(), id, 8080)
		if err != nil {
			t.Fatal(err)
		}

		said, err := io.ReadAll(conn)
		if string(said) != id || err != nil {
			t.Errorf("Dial %s reaches %q, %v", id, said, err)
		}
		conn.Close()
	}

	if conn, err := s.Networks.Dial(t.Context(), "one", 8081); err == nil {
		conn.Close()
		t.Error("Dial reaches a port without a listener")
	}
}

func (s *networkSuite) dialNothing(t *testing.T) {
	if _, err := s.Networks.Dial(t.Context(), "nothing", 80); !errors.Is(err, runtime.ErrNotFound) {
		t.Errorf("Dial: %v, want %v", err, runtime.ErrNotFound)
	}
}

func (s *networkSuite) repair(t *testing.T) {
	s.attach(t, "one", local(31001, 80))
	s.wantRepair(t, false)
	s.Break(t)
	s.wantRepair(t, true)
	s.wantRepair(t, false)
}

// wantRepair calls Repair, and checks whether it found any rules missing.
func (s *networkSuite) wantRepair(t *testing.T, want bool) {
	t.Helper()
	missing, err := s.Networks.Repair(t.Context())
	repaired := len(missing) > 0
	if err != nil || repaired != want {
		t.Errorf("Repair: %q, %v, want missing rules: %v", missing, err, want)
	}
}

// reopen checks that a restarted daemon knows about existing attachments, including their addresses and ports.
func (s *networkSuite) reopen(t *testing.T) {
	first := s.attach(t, "one", local(31001, 80))
	again := *s
	again.Networks = s.Reopen(t)
	if diff := cmp.Diff([]string{"one"}, again.list(t)); diff != "" {
		t.Errorf("List (-want +got):\n%s", diff)
	}

	again.wantRepair(t, false)
	reattached := again.attach(t, "one", local(31001, 80))
	if diff := cmp.Diff(first, reattached); diff != "" {
		t.Errorf("Attach after a restart (-before +after):\n%s", diff)
	}
	if second := again.attach(t, "two"); second.Address == first.Address {
		t.Errorf("attachment two has the address %s of attachment one", second.Address)
	}

	again.refused(t, runtime.NetworkSpec{
		ID:    "three",
		Ports: []runtime.PublishedPort{local(31001, 80)},
	}, runtime.ErrPortTaken)
}

func (s *networkSuite) canceled(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	spec := runtime.NetworkSpec{ID: "one", Ports: []runtime.PublishedPort{local(31001, 80)}}
	if _, err := s.Networks.Attach(ctx, spec); !errors.Is(err, context.Canceled) {
		t.Errorf("Attach: %v, want %v", err, context.Canceled)
	}
	if list := s.list(t); len(list) != 0 {
		t.Errorf("List after the refused Attach: %v", list)
	}
}

func (s *networkSuite) several(t *testing.T) {
	const attachments = 6
	results := make(chan error, attachments)
	for i := range attachments {
		go func() {
			id := fmt.Sprintf("n%d", i)
			_, err := s.Networks.Attach(t.Context(), runtime.NetworkSpec{
				ID:    id,
				Ports: []runtime.PublishedPort{local(31001+i, 80)},
			})
			if err == nil {
				_, err = s.Networks.Repair(t.Context())
			}
			results <- errors.Join(err, s.Networks.Detach(t.Context(), id))
		}()
	}

	for range attachments {
		if err := <-results; err != nil {
			t.Error(err)
		}
	}
}

func (s *networkSuite) listen(t *testing.T) {
	if _, err := s.Networks.Listen(t.Context(), "one", 7180); !errors.Is(err, runtime.ErrNotFound) {
		t.Errorf("without an attachment: %v", err)
	}

	s.attach(t, "one")
	s.attach(t, "two")
	l, err := s.Networks.Listen(t.Context(), "one", 7180)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	// The listener must be reachable only from inside its own attachment.
	for _, id := range []string{"one", "two"} {
		conn, err := s.Networks.Dial(t.Context(), id, 7180)
		connected := err == nil
		wantConnected := id == "one"
		if connected != wantConnected {
			t.Errorf("dial in %s: %v", id, err)
		} else if connected {
			conn.Close()
		}
	}
}
