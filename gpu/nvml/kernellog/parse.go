package kernellog

import (
	"bytes"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"berth/gpu/nvml/faults"
)

// Kind is the kind of a Report.
type Kind int

// The kinds of reports.
const (
	Xid          Kind = iota + 1 // a numbered GPU error, which NVIDIA calls an Xid
	OffTheBus                    // a GPU has dropped off the PCI bus, for which the driver may also log Xid 79
	FatalSXid                    // a fatal numbered error (SXid) in an NVSwitch, which connects GPUs
	driverLoaded                 // the driver was loaded, which makes all earlier errors obsolete
)

// None is the value of a numeric Report field that the log message doesn't include.
const None = -1

// Report is an error that the driver has written to the kernel log.
type Report struct {
	Kind Kind
	// Address is the PCI address of the GPU or NVSwitch, in the same form as gpu.Info.PCIBusID.
	Address string
	Code    uint64 // the Xid or SXid number
	// GPUInstance and ComputeInstance identify the GPU partition (MIG device) that an Xid occurred on. Port is the
	// NVSwitch port that an SXid occurred on.
	GPUInstance, ComputeInstance, Port int
	Details                            faults.Details
}

// pciAddress captures the domain, bus and device of a PCI address.
const pciAddress = `([[:xdigit:]]{4,8}):([[:xdigit:]]{2}):([[:xdigit:]]{2})(?:\.[0-7])?`

// These patterns match records, the entries in the kernel log, and must resist forgery. Users choose the names of their
// processes and files, and the kernel logs those names, either in the middle of a record or, truncated to 15 bytes, at
// the start. So every pattern is anchored at the first byte, and needs more than 15 bytes to match.
var (
	// xidPattern matches, for example, "NVRM: Xid (PCI:0018:3b:00 GPU-I:05 GPU-CI:01): 94,".
	xidPattern = regexp.MustCompile(
		`^NVRM: Xid \((?:PCI:)?` + pciAddress + `(?: GPU-I:(\d{1,3}))?(?: GPU-CI:(\d{1,3}))?\): (\d{1,4}),`)
	sxidPattern = regexp.MustCompile(
		`^nvidia-nvswitch\d+: SXid \(PCI:` + pciAddress + `\): (\d{1,6}), Fatal,(?: Link (\d{1,3})\b)?`)
	// offTheBusPattern matches two forms of the message: one line from a running driver, or three joined lines from a
	// driver that's still loading.
	offTheBusPattern = regexp.MustCompile(`^NVRM: (?:GPU (?:at )?(?:PCI:)?|The NVIDIA GPU )` + pciAddress +
		`(?:[: ]|\\x0a|NVRM:|GPU|has|\(PCI ID: [[:xdigit:]:]+\)|installed in this system)+fallen off the bus`)
	loadPattern = regexp.MustCompile(`^NVRM: loading NVIDIA UNIX `)

	// These patterns match an Xid's details. The process name comes before the details and could imitate them, so only
	// the last match counts.
	nvlink5Pattern   = regexp.MustCompile(`^.* (Fatal|Non-?fatal) +XC\d+ +i\d+ +Link +-?\d+ +\(0x`)
	registersPattern = regexp.MustCompile(`(?i)link \d+ ?\(((?:0x[[:xdigit:]]{1,8}[,; ]*){7})\)`)
)

// parser finds reports in the kernel's records.
type parser struct {
	// unfinished holds the latest records, in case they're the start of a message that spans several records.
	unfinished [][]byte
}

// parse returns the report that a record contains or completes, or the zero Report if there is none.
func (p *parser) parse(text []byte) Report {
	if !bytes.HasPrefix(text, []byte("NVRM: ")) && !bytes.HasPrefix(text, []byte("nvidia-nvswitch")) {
		return Report{}
	}

	if m := xidPattern.FindSubmatch(text); m != nil {
		r := Report{
			Kind:            Xid,
			Address:         address(m),
			GPUInstance:     number(m[4]),
			ComputeInstance: number(m[5]),
			Code:            code(m[6]),
		}
		if faults.NeedsDetails(r.Code) {
			r.Details = parseDetails(string(text))
		}
		return r
	}

	if m := sxidPattern.FindSubmatch(text); m != nil {
		return Report{Kind: FatalSXid, Address: address(m), Code: code(m[4]), Port: number(m[5])}
	}
	if loadPattern.Match(text) {
		return Report{Kind: driverLoaded}
	}
	return p.parseOffTheBus(text)
}

// parseOffTheBus looks for a "fallen off the bus" message, which can span up to three of the driver's records. It tries
// the record alone first, and then together with the one or two before it.
func (p *parser) parseOffTheBus(text []byte) Report {
	const (
		maxRecords   = 3
		offTheBusXid = 79
	)

	p.unfinished = append(p.unfinished, bytes.Clone(text))
	if len(p.unfinished) > maxRecords {
		p.unfinished = p.unfinished[1:]
	}
	if !bytes.Contains(text, []byte("fallen off the bus")) {
		return Report{}
	}

	records := p.unfinished
	p.unfinished = nil
	for first := len(records) - 1; first >= 0; first-- {
		joined := bytes.Join(records[first:], []byte(" "))
		if m := offTheBusPattern.FindSubmatch(joined); m != nil {
			return Report{
				Kind:            OffTheBus,
				Address:         address(m),
				Code:            offTheBusXid,
				GPUInstance:     None,
				ComputeInstance: None,
			}
		}
	}
	return Report{}
}

// parseDetails extracts the NVLink details from an Xid record.
func parseDetails(text string) (details faults.Details) {
	if m := nvlink5Pattern.FindStringSubmatch(text); m != nil {
		details.IsFatal = m[1] == "Fatal"
	}

	// Look for registers only after the last "NVLink:", so that a process name can't imitate them.
	if i := strings.LastIndex(text, "NVLink:"); i >= 0 {
		text = text[i:]
	}
	for _, link := range registersPattern.FindAllStringSubmatch(text, -1) {
		registers := strings.Split(strings.ToLower(link[1]), "0x")[1:]
		for i, digits := range registers {
			digits = strings.TrimRight(digits, ",; ")
			register, _ := strconv.ParseUint(digits, 16, 32) // the pattern has checked the digits
			details.LinkRegisters[i] |= uint32(register)
		}
	}
	return details
}

// address formats the PCI address that pciAddress captured in a match's first three groups.
func address(match [][]byte) string {
	return strings.ToUpper(fmt.Sprintf("%08s:%s:%s.0", match[1], match[2], match[3]))
}

// number parses an optional group in a match, and returns None if it's absent.
func number(digits []byte) int {
	n, err := strconv.Atoi(string(digits))
	if err != nil {
		return None
	}
	return n
}

func code(digits []byte) uint64 {
	n, _ := strconv.ParseUint(string(digits), 10, 64) // the pattern has checked the digits
	return n
}
