package network

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// The gate is a traffic control (tc) filter that drops every packet to a container unless berth's nftables table has
// marked it as checked. Reloading the host's firewall deletes the table but not the filter. Containers then become
// unreachable until Repair restores the table, rather than open to everyone.
//
// The gate is on the host's end of each veth pair rather than on the bridge, because any user on the host can bind a
// socket to the veth interface and send broadcasts that bypass the bridge.
//
// A container in a gang (see gang.go) also receives packets through VXLAN, where a rule in rank.nft.tmpl acts as the
// gate. The kernel clears a packet's mark when the packet enters another namespace, so that rule checks the priority
// field instead. The table sets the priority of accepted VXLAN packets to checkedMark.
const (
	checkedMark = 0x62657274 // the packet mark that the table sets; unprivileged processes can't set marks
	gateID      = 1          // the filter's priority and handle
)

// gateProgram returns the filter as a classic BPF program. It lets ARP through, because nftables never sees ARP.
func gateProgram() []unix.SockFilter {
	const (
		load        = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS
		jumpIfEqual = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K

		// These special offsets from linux/filter.h load packet metadata.
		protocol = 0xfffff000 // SKF_AD_OFF + SKF_AD_PROTOCOL
		mark     = 0xfffff014 // SKF_AD_OFF + SKF_AD_MARK
	)

	return []unix.SockFilter{
		{Code: load, K: protocol},
		{Code: jumpIfEqual, K: unix.ETH_P_ARP, Jt: 3}, // to TC_ACT_OK, which lets the packet pass
		{Code: load, K: mark},
		{Code: jumpIfEqual, K: checkedMark, Jt: 1}, // to TC_ACT_OK; otherwise TC_ACT_SHOT drops the packet
		{Code: unix.BPF_RET, K: uint32(netlink.TC_ACT_SHOT)},
		{Code: unix.BPF_RET, K: uint32(netlink.TC_ACT_OK)},
	}
}

// hasGate reports whether link, the host's end of a veth pair, has the gate. It returns false on error.
func hasGate(link netlink.Link) bool {
	filters, _ := netlink.FilterList(link, netlink.HANDLE_MIN_EGRESS)
	return slices.ContainsFunc(filters, func(f netlink.Filter) bool {
		return f.Type() == "bpf" && f.Attrs().Priority == gateID && f.Attrs().Handle == gateID
	})
}

// setGate adds or replaces the gate on link, the host's end of a veth pair. The gate goes away with the interface.
func setGate(link netlink.Link) error {
	// The filter attaches to a clsact qdisc, which may already exist.
	index := link.Attrs().Index
	err := netlink.QdiscAdd(&netlink.Clsact{QdiscAttrs: netlink.QdiscAttrs{
		LinkIndex: index,
		Handle:    netlink.MakeHandle(0xffff, 0),
		Parent:    netlink.HANDLE_CLSACT,
	}})
	if err == nil || errors.Is(err, unix.EEXIST) {
		err = addGate(index)
	}
	if err != nil {
		return fmt.Errorf("add packet filter to %s (requires the sch_ingress and cls_bpf kernel modules): %w",
			link.Attrs().Name, err)
	}
	return nil
}

// addGate attaches the filter to the interface with the given index. It builds the request by hand, because the netlink
// package doesn't support classic BPF.
func addGate(index int) error {
	program := gateProgram()
	code, err := binary.Append(nil, binary.NativeEndian, program)
	if err != nil {
		return err
	}

	request := nl.NewNetlinkRequest(unix.RTM_NEWTFILTER, unix.NLM_F_CREATE|unix.NLM_F_ACK)
	request.AddData(&nl.TcMsg{
		Ifindex: int32(index), // #nosec G115 -- the index of an interface
		Handle:  gateID,
		Parent:  netlink.HANDLE_MIN_EGRESS,
		Info:    netlink.MakeHandle(gateID, nl.Swap16(unix.ETH_P_ALL)),
	})
	request.AddData(nl.NewRtAttr(nl.TCA_KIND, nl.ZeroTerminated("bpf")))

	options := nl.NewRtAttr(nl.TCA_OPTIONS, nil)
	options.AddRtAttr(nl.TCA_BPF_OPS_LEN, nl.Uint16Attr(uint16(len(program)))) // #nosec G115 -- a few instructions
	options.AddRtAttr(nl.TCA_BPF_OPS, code)
	options.AddRtAttr(nl.TCA_BPF_FLAGS, nl.Uint32Attr(nl.TCA_BPF_FLAG_ACT_DIRECT))
	request.AddData(options)

	_, err = request.Execute(unix.NETLINK_ROUTE, 0)
	return err
}
