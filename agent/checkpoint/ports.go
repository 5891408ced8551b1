package checkpoint

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"berth/model"
)

// ErrNoPorts means that every host port in the range is in use by other instances.
var ErrNoPorts = errors.New("all ports are in use")

// hostPorts holds the host ports of an instance, a workload that keeps its identity from one run to the next. An
// instance keeps its ports while it's stopped. When the range runs out, the stopped instance that started least
// recently loses its ports.
type hostPorts struct {
	// LastStart orders instances by their latest start. Each start increments data.PortStarts and copies it here.
	LastStart uint64 `json:"used"`
	// ByName maps port names to host ports.
	ByName map[string]int `json:"by"`
	// Address is the IP address that the ports are published on.
	Address string `json:"address"`
	// HasMoved is set if MovePorts has changed Address since the instance last started.
	HasMoved bool `json:"moved,omitempty"`
}

// PortRange is the address and range of host ports on which runs are published. It includes both First and Last.
type PortRange struct {
	Address     string
	First, Last int
}

func (r PortRange) size() int { return r.Last - r.First + 1 }

func (r PortRange) contains(port int) bool { return r.First <= port && port <= r.Last }

// portsOwner returns the ID under which a run's ports are stored.
func portsOwner(a *model.Assignment) string { return cmp.Or(a.Instance, a.Run) }

// PortConflict describes host ports that were assigned to a run, but turned out to be in use by other processes.
type PortConflict struct {
	Assigned map[string]int // keyed by port name
	Taken    []string       // names of the ports that need new host ports
}

// AllocatePorts returns a host port for each of a run's published ports, keyed by port name. It reuses the instance's
// previous ports where possible, and saves any new ones. conflict is zero unless an earlier attempt ran into ports that
// were taken. inUse reports whether an instance must keep its ports.
//
// AllocatePorts returns ErrNoPorts if the range is exhausted. Any other error is a disk error.
func (f *File) AllocatePorts(
	a *model.Assignment, within PortRange, conflict PortConflict, inUse func(owner string) bool,
) (map[string]int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	owner := portsOwner(a)
	previous := f.data.Ports[owner]
	next := f.data // a working copy, so that running out of ports changes nothing
	next.Ports = maps.Clone(f.data.Ports)
	next.PortStarts++

	// Runs without GPUs can't take the last tenth of the range, so they can't keep GPU runs from starting.
	pickRange := within
	if a.Resources.GPUCount == 0 {
		pickRange.Last -= within.size() / 10
	}

	ports := map[string]int{}
	maps.Copy(ports, previous.ByName)
	maps.Copy(ports, conflict.Assigned)
	for _, port := range a.Spec.Ports {
		if !port.IsPublished() {
			delete(ports, port.Name)
			continue
		}
		canKeep := within.contains(ports[port.Name]) && !slices.Contains(conflict.Taken, port.Name)
		if canKeep {
			continue
		}

		// Record the ports picked so far, so that pickPort skips them.
		next.Ports[owner] = hostPorts{LastStart: next.PortStarts, ByName: ports}
		picked, err := next.pickPort(owner, pickRange, inUse)
		if err != nil {
			return nil, err
		}
		ports[port.Name] = picked
	}
	next.Ports[owner] = hostPorts{LastStart: next.PortStarts, ByName: ports, Address: within.Address}

	// If only the counters have changed, they can wait for the next write.
	addressChanged := len(ports) > 0 && within.Address != previous.Address
	if maps.Equal(ports, previous.ByName) && !addressChanged {
		f.data = next
		return ports, nil
	}
	return ports, f.save(next)
}

// pickPort returns a free port. It starts searching after the last allocated port, so that a released port isn't reused
// right away.
func (d *data) pickPort(owner string, within PortRange, inUse func(owner string) bool) (int, error) {
	for {
		taken := map[int]bool{}
		for _, ports := range d.Ports {
			for _, port := range ports.ByName {
				taken[port] = true
			}
		}

		for range within.size() {
			d.LastPort++
			if !within.contains(d.LastPort) {
				d.LastPort = within.First
			}
			if !taken[d.LastPort] {
				return d.LastPort, nil
			}
		}

		// The range is full. Free the ports of the stopped instance that started least recently, and try again.
		oldest := d.oldestStoppedPortsOwner(owner, inUse)
		if oldest == "" {
			return 0, fmt.Errorf("port range %d-%d: %w", within.First, within.Last, ErrNoPorts)
		}
		delete(d.Ports, oldest)
	}
}

// oldestStoppedPortsOwner returns the key in d.Ports of the stopped instance that started least recently, other than
// except. It returns "" if there is none.
func (d *data) oldestStoppedPortsOwner(except string, inUse func(owner string) bool) string {
	oldest := ""
	for owner, ports := range d.Ports {
		if owner == except || inUse(owner) {
			continue
		}
		if oldest == "" || ports.LastStart < d.Ports[oldest].LastStart {
			oldest = owner
		}
	}
	return oldest
}

// MovePorts changes the address of each instance's ports to the one that replace returns.
func (f *File) MovePorts(replace func(address string) string) {
	f.mu.Lock()
	defer f.mu.Unlock()

	for owner, ports := range f.data.Ports {
		address := replace(ports.Address)
		if address == ports.Address {
			continue
		}

		ports.Address = address
		ports.HasMoved = true
		f.data.Ports[owner] = ports
		_ = f.save(f.data) // if this fails, the next write saves the change
	}
}

// MovedAddress returns the address that MovePorts moved a run's ports to, or "" if they haven't moved.
func (f *File) MovedAddress(a *model.Assignment) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if own := f.data.Ports[portsOwner(a)]; own.HasMoved && len(own.ByName) > 0 {
		return own.Address
	}
	return ""
}

// AccessInfo returns the addresses at which a run's ports are published. It doesn't expand references to secrets
// (${name}) in their paths.
func (f *File) AccessInfo(a *model.Assignment) []model.AccessInfo {
	f.mu.Lock()
	defer f.mu.Unlock()

	var list []model.AccessInfo
	own := f.data.Ports[portsOwner(a)]
	for _, port := range a.Spec.Ports {
		hostPort := own.ByName[port.Name]
		if hostPort == 0 {
			continue
		}
		list = append(list, model.AccessInfo{
			Type:     "NODE_PORT",
			Protocol: port.Protocol,
			Host:     own.Address,
			Port:     hostPort,
			Name:     port.Name,
			Path:     port.Path,
		})
	}
	return list
}
