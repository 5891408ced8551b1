package network

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"berth/runtime"
)

// checkPorts returns an error if one of spec's published ports is invalid, or is in use by a host process or by another
// container in records.
//
// A published port is a host port that the firewall forwards to a container. No socket holds the port, so a host
// process can still bind it later, but that process won't receive any connections.
func checkPorts(ctx context.Context, spec runtime.NetworkSpec, records map[string]record) error {
	for i, port := range spec.Ports {
		if err := checkPort(port); err != nil {
			return err
		}

		for _, other := range spec.Ports[:i] {
			if collide(port, other) {
				return fmt.Errorf("duplicate port %d: %w", port.HostPort, runtime.ErrInvalid)
			}
		}

		for id, r := range records {
			for _, other := range r.Spec.Ports {
				if id != spec.ID && collide(port, other) {
					return fmt.Errorf("port %d on %s is already published for %s: %w",
						port.HostPort, port.HostIP, id, runtime.ErrPortTaken)
				}
			}
		}

		if err := checkPortFree(ctx, port); err != nil {
			return err
		}
	}
	return nil
}

func checkPort(port runtime.PublishedPort) error {
	address, err := netip.ParseAddr(port.HostIP)
	if err != nil || !address.Is4() {
		return fmt.Errorf("publish address %q must be one of this node's IPv4 addresses: %w",
			port.HostIP, runtime.ErrInvalid)
	}
	if !isValidPort(port.HostPort) || !isValidPort(port.Container) {
		return fmt.Errorf("ports in mapping %d:%d must be between 1 and 65535: %w",
			port.HostPort, port.Container, runtime.ErrInvalid)
	}
	return nil
}

func isValidPort(port int) bool { return port >= 1 && port <= 65535 }

// collide reports whether a and b claim the same host port on the same address.
func collide(a, b runtime.PublishedPort) bool {
	return a.HostPort == b.HostPort && (a.HostIP == b.HostIP || isOnAllAddresses(a) || isOnAllAddresses(b))
}

// isOnAllAddresses reports whether port is published on all of the host's addresses.
func isOnAllAddresses(port runtime.PublishedPort) bool { return port.HostIP == "0.0.0.0" }

// checkPortFree verifies that no process on the host is using port, by briefly listening on it.
func checkPortFree(ctx context.Context, port runtime.PublishedPort) error {
	var config net.ListenConfig
	address := net.JoinHostPort(port.HostIP, strconv.Itoa(port.HostPort))
	listener, err := config.Listen(ctx, "tcp4", address)
	switch {
	case errors.Is(err, unix.EADDRINUSE):
		return fmt.Errorf("another process is listening on port %d on %s: %w",
			port.HostPort, port.HostIP, runtime.ErrPortTaken)
	case errors.Is(err, unix.EADDRNOTAVAIL):
		return fmt.Errorf("publish address %s isn't assigned to this node: %w", port.HostIP, runtime.ErrInvalid)
	case err != nil:
		return fmt.Errorf("check port %d on %s: %w", port.HostPort, port.HostIP, err)
	}
	return listener.Close()
}

// MovePorts moves published ports to new host addresses. Call it when the host's address changes while containers are
// running. replace maps an old address to the new one, and returns its argument for an address that hasn't changed.
func (n *Networks) MovePorts(ctx context.Context, replace func(hostIP string) string) error {
	n.mu.Lock()
	defer n.mu.Unlock()

	records, err := n.records()
	if err != nil {
		return err
	}

	mustMove := func(p runtime.PublishedPort) bool { return p.HostIP != replace(p.HostIP) }
	moved := false
	for id, r := range records {
		if !slices.ContainsFunc(r.Spec.Ports, mustMove) {
			continue
		}

		r.Spec.Ports = slices.Clone(r.Spec.Ports)
		for i := range r.Spec.Ports {
			r.Spec.Ports[i].HostIP = replace(r.Spec.Ports[i].HostIP)
		}

		if err := n.saveRecord(r); err != nil {
			return err
		}
		records[id] = r
		moved = true
	}

	if !moved {
		return nil
	}
	return n.applyRules(ctx, records)
}

// SetClosedPorts implements runtime.Networks.
func (n *Networks) SetClosedPorts(ctx context.Context, id string, hostPorts []int) error {
	n.mu.Lock()
	defer n.mu.Unlock()

	records, err := n.records()
	if err != nil {
		return err
	}
	r, known := records[id]
	if !known {
		return fmt.Errorf("network %s: %w", id, runtime.ErrNotFound)
	}

	ports := slices.Clone(r.Spec.Ports)
	for i := range ports {
		ports[i].Closed = slices.Contains(hostPorts, ports[i].HostPort)
	}

	var saveErr error
	if !slices.Equal(ports, r.Spec.Ports) {
		r.Spec.Ports = ports
		records[id] = r
		saveErr = n.saveRecord(r)
	}

	// Apply the rules even if the record is unchanged, since an earlier call may have failed here. And apply them if the
	// record can't be saved, so that a full disk doesn't keep a port open.
	if err := errors.Join(saveErr, n.applyRules(ctx, records)); err != nil {
		return fmt.Errorf("network %s: update published ports: %w", id, err)
	}
	return nil
}
