package checkpoint

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"berth/model"
)

// ErrNoPorts reports that other instances use every host port of the range.
var ErrNoPorts = errors.New("all ports are in use")

// hostPorts has the host ports of an instance by port name. An instance keeps its
// ports while it is stopped. When the range is used up, the instance that started
// least recently loses its ports.
type hostPorts struct {
	LastStart uint64         `json:"used"` // data.PortStarts at the last start
	ByName    map[string]int `json:"by"`
	Address   string         `json:"address"`         // at the last start, or from MovePorts
	HasMoved  bool           `json:"moved,omitempty"` // MovePorts has changed the address since the last start
}

// PortRange is the range of host ports for runs, from First to Last inclusive, and their address.
type PortRange struct {
	Address     string
	First, Last int
}

// portsOwner returns the id under which the ports of a run are stored.
func portsOwner(a *model.Assignment) string { return cmp.Or(a.Instance, a.Run) }

// PortConflict names the ports for which the run needs new host ports, because
// other programs use the assigned host ports.
type PortConflict struct {
	Assigned map[string]int // by port name
	Taken    []string       // names of the ports that need new host ports
}

// AllocatePorts returns the host port of each published port of a run: the earlier port if
// possible, otherwise a new port, which is stored on disk. The error is ErrNoPorts
// when the range is used up; any other error is a disk error. inUse reports whether
// an instance must keep its ports.
func (f *File) AllocatePorts(a *model.Assignment, within PortRange, conflict PortConflict, inUse func(owner string) bool) (map[string]int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	owner := portsOwner(a)
	own := f.data.Ports[owner]
	next := f.data
	next.Ports = maps.Clone(f.data.Ports)
	next.PortStarts++
	forNew := within
	if a.Resources.GPUCount == 0 { // the last tenth stays free, so that these runs can't keep others off the GPUs
		forNew.Last -= (within.Last - within.First + 1) / 10
	}

	ports := map[string]int{}
	maps.Copy(ports, own.ByName)
	maps.Copy(ports, conflict.Assigned)
	for _, port := range a.Spec.Ports {
		if !port.IsPublished() {
			delete(ports, port.Name)
			continue
		}
		if ports[port.Name] >= within.First && ports[port.Name] <= within.Last && !slices.Contains(conflict.Taken, port.Name) {
			continue
		}

		next.Ports[owner] = hostPorts{LastStart: next.PortStarts, ByName: ports} // so that pickPort skips the ports picked in this loop
		picked, err := next.pickPort(owner, forNew, inUse)
		if err != nil {
			return nil, err
		}
		ports[port.Name] = picked
	}

	next.Ports[owner] = hostPorts{LastStart: next.PortStarts, ByName: ports, Address: within.Address}
	if maps.Equal(ports, own.ByName) && (within.Address == own.Address || len(ports) == 0) {
		f.data = next // only the counters have changed; they reach the disk with the next save
		return ports, nil
	}
	return ports, f.save(next)
}

// pickPort returns a free port. pickPort continues after the last allocated port,
// so that a released port isn't reused at once.
func (d *data) pickPort(owner string, within PortRange, inUse func(owner string) bool) (int, error) {
	for {
		taken := map[int]bool{}
		for _, ports := range d.Ports {
			for _, port := range ports.ByName {
				taken[port] = true
			}
		}

		for range within.Last - within.First + 1 {
			if d.LastPort++; d.LastPort < within.First || d.LastPort > within.Last {
				d.LastPort = within.First
			}
			if !taken[d.LastPort] {
				return d.LastPort, nil
			}
		}

		oldest := ""
		for other, ports := range d.Ports {
			if other != owner && !inUse(other) && (oldest == "" || ports.LastStart < d.Ports[oldest].LastStart) {
				oldest = other
			}
		}

		if oldest == "" {
			return 0, fmt.Errorf("port range %d-%d: %w", within.First, within.Last, ErrNoPorts)
		}
		delete(d.Ports, oldest)
	}
}

// MovePorts replaces the address of all ports.
func (f *File) MovePorts(replace func(address string) string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for owner, ports := range f.data.Ports {
		if address := replace(ports.Address); address != ports.Address {
			ports.Address = address
			ports.HasMoved = true
			f.data.Ports[owner] = ports
			_ = f.save(f.data) // after an error, the change reaches the disk with the next save
		}
	}
}

// MovedAddress returns the address to which MovePorts has moved the ports of a run; empty: the ports haven't moved.
func (f *File) MovedAddress(a *model.Assignment) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if own := f.data.Ports[portsOwner(a)]; own.HasMoved && len(own.ByName) > 0 {
		return own.Address
	}
	return ""
}

// AccessInfo returns the addresses at which the ports of a run are published. References to secrets (${name}) in the
// paths aren't expanded.
func (f *File) AccessInfo(a *model.Assignment) []model.AccessInfo {
	f.mu.Lock()
	defer f.mu.Unlock()

	var list []model.AccessInfo
	own := f.data.Ports[portsOwner(a)]
	for _, port := range a.Spec.Ports {
		if host := own.ByName[port.Name]; host != 0 {
			list = append(list, model.AccessInfo{
				Type:     "NODE_PORT",
				Protocol: port.Protocol,
				Host:     own.Address,
				Port:     host,
				Name:     port.Name,
				Path:     port.Path,
			})
		}
	}
	return list
}
