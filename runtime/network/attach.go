package network

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"

	"github.com/vishvananda/netlink"

	"berth/runtime"
)

// An attachment is one container's network: a network namespace, a veth pair to the host's bridge, an address, and
// firewall rules. Each attachment is described by a record on disk. A gang is a group of cooperating containers, called
// ranks, and a rank's attachment also has interfaces to the other ranks.

// Attach implements runtime.Networks.
func (n *Networks) Attach(ctx context.Context, spec runtime.NetworkSpec) (runtime.Attachment, error) {
	if err := checkID(spec.ID); err != nil {
		return runtime.Attachment{}, err
	}

	n.mu.Lock()
	defer n.mu.Unlock()

	records, err := n.records()
	if err != nil {
		return runtime.Attachment{}, err
	}

	// If the attachment already exists, only its /etc files need updating.
	existing, known := records[spec.ID]
	if known && n.isComplete(existing) && isSameNetwork(existing.Spec, spec) {
		existing.Spec.Hostname = spec.Hostname
		return n.attachment(existing), n.writeEtcFiles(existing)
	}

	if err := errors.Join(checkPorts(ctx, spec, records), n.checkGang(spec, records)); err != nil {
		return runtime.Attachment{}, fmt.Errorf("network %s: %w", spec.ID, err)
	}

	overlaps, err := n.avoidOverlaps(records)
	if err != nil {
		return runtime.Attachment{}, fmt.Errorf("network %s: %w", spec.ID, err)
	}

	// Keep the previous address if it's still valid.
	r := record{Spec: spec, Address: existing.Address}
	if !known || !n.isAssignable(r.Address) {
		r.Address, err = n.freeAddress(records, overlaps)
		if err != nil {
			return runtime.Attachment{}, fmt.Errorf("network %s: %w", spec.ID, err)
		}
	}

	// Remove whatever an earlier attempt left behind, and start from scratch.
	err = n.remove(ctx, spec.ID, records)
	if err == nil {
		err = n.create(ctx, r, records)
	}
	if err != nil {
		cleanupErr := n.remove(context.WithoutCancel(ctx), spec.ID, records)

		// If remove can't update the firewall, it leaves the record on disk. Delete the record anyway, because a
		// firewall that can't be updated never received this attachment's rules.
		cleanupErr = errors.Join(cleanupErr, os.RemoveAll(n.recordDir(spec.ID)))
		return runtime.Attachment{}, fmt.Errorf("network %s: %w", spec.ID, errors.Join(err, cleanupErr))
	}
	return n.attachment(r), nil
}

// isSameNetwork reports whether two specs need the same interfaces and rules. Their hostnames may differ.
func isSameNetwork(a, b runtime.NetworkSpec) bool {
	return slices.Equal(a.Ports, b.Ports) && a.Gang.Equal(b.Gang) && slices.Equal(a.RoCEInterfaces, b.RoCEInterfaces)
}

// isComplete reports whether all parts of an attachment exist. It doesn't check firewall rules, because Repair and
// every change apply the whole ruleset at once. It doesn't check gang interfaces either, because they're created before
// the bridge port is brought up.
func (n *Networks) isComplete(r record) bool {
	bridge, err := findLink(n.bridge)
	if err != nil || bridge == nil {
		return false
	}

	link, err := findLink(n.linkName(r.Spec.ID))
	if err != nil || link == nil || !isBridgePortUp(link, bridge) {
		return false
	}

	path := n.nsPath(r.Spec.ID)
	return n.isAssignable(r.Address) && isNetNS(path) && hasAddress(path, r.visibleAddress())
}

func isBridgePortUp(link, bridge netlink.Link) bool {
	return link.Attrs().MasterIndex == bridge.Attrs().Index && link.Attrs().Flags&net.FlagUp != 0
}

// create sets up a new attachment and adds it to records. It saves the record first, so that a crash can't leak the
// other parts, and applies the firewall rules before packets can flow.
func (n *Networks) create(ctx context.Context, r record, records map[string]record) error {
	bridge, _, err := n.ensureHost(ctx)
	if err != nil {
		return err
	}
	if err := n.checkRouteTo(r.Address, bridge); err != nil {
		return err
	}

	if err := n.saveRecord(r); err != nil {
		return err
	}
	records[r.Spec.ID] = r

	if _, err := n.ensureChains(ctx, records); err != nil {
		return err
	}
	if err := n.writeEtcFiles(r); err != nil {
		return err
	}
	if err := n.applyRules(ctx, records); err != nil {
		return err
	}

	if err := makeNetNS(n.nsPath(r.Spec.ID), n.sysPath(r.Spec.ID), setLoopbackUp); err != nil {
		return err
	}
	if err := n.addRoCEInterfaces(ctx, r.Spec); err != nil {
		return err
	}
	return n.connect(ctx, bridge, r, records)
}

// Detach implements runtime.Networks.
func (n *Networks) Detach(ctx context.Context, id string) error {
	if err := checkID(id); err != nil {
		return err
	}

	n.mu.Lock()
	defer n.mu.Unlock()

	records, err := n.records()
	if err != nil {
		return err
	}
	if err := n.remove(ctx, id, records); err != nil {
		return fmt.Errorf("network %s: %w", id, err)
	}
	return nil
}

// remove tears down an attachment and deletes it from records. The record on disk goes last, so that an interrupted
// removal can be retried.
func (n *Networks) remove(ctx context.Context, id string, records map[string]record) error {
	if err := removeLink(n.linkName(id)); err != nil {
		return err
	}

	// Without a record, there's no telling whether the container was in a gang, so assume that it was.
	r, known := records[id]
	if !known || r.Spec.Gang != nil {
		if err := removeGangLinks(n.nsPath(id)); err != nil {
			return err
		}
	}

	if err := errors.Join(removeMountPoint(n.nsPath(id)), removeMountPoint(n.sysPath(id))); err != nil {
		return err
	}

	delete(records, id)
	if known {
		if err := n.removeARPEntry(r.Address); err != nil {
			return err
		}
	}

	// Only published ports and gangs have firewall rules of their own.
	if len(r.Spec.Ports) > 0 || r.Spec.Gang != nil {
		if err := n.applyRules(ctx, records); err != nil {
			return err
		}
	}

	// The iptables input chain lists the hosts that share a gang with this one.
	if r.Spec.Gang != nil {
		if _, err := n.ensureChains(ctx, records); err != nil {
			return err
		}
	}
	return os.RemoveAll(n.recordDir(id))
}

// List implements runtime.Networks.
func (n *Networks) List(ctx context.Context) ([]string, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return n.knownIDs()
}
