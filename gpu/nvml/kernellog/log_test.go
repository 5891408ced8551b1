package kernellog

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"berth/gpu/nvml/faults"
	"berth/test/support/need"
	"berth/test/support/tier"
)

// testLog is a file in the format of /dev/kmsg.
type testLog struct {
	*testing.T
	path     string
	position Position
	records  int
}

func newLog(t *testing.T) *testLog {
	dir := t.TempDir()
	l := &testLog{T: t, path: filepath.Join(dir, "kmsg"), position: Position{filepath.Join(dir, "position"), "boot-1"}}
	l.must(os.WriteFile(l.path, nil, 0o600))
	return l
}

func (l *testLog) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

func (l *testLog) append(text string) {
	file, err := os.OpenFile(l.path, os.O_WRONLY|os.O_APPEND, 0)
	l.must(err)
	_, err = file.WriteString(text)
	l.must(errors.Join(err, file.Close()))
}

// write appends records of the kernel.
func (l *testLog) write(texts ...string) {
	var lines strings.Builder
	for _, text := range texts {
		fmt.Fprintf(&lines, "4,%d,1843308145,c,caller=T1;%s\n", l.records, text)
		l.records++
	}
	l.append(lines.String())
}

func (l *testLog) open() *Log {
	log, err := Open(l.path, l.position)
	l.must(err)
	l.Cleanup(func() { l.must(log.Close()) })
	return log
}

func (l *testLog) read(log *Log) Batch {
	batch, err := log.Read()
	l.must(errors.Join(err, log.Commit()))
	return batch
}

// expect reads the log, and compares the codes of the reports.
func (l *testLog) expect(what string, log *Log, want ...uint64) Batch {
	l.Helper()
	batch := l.read(log)
	var got []uint64
	for _, r := range batch.Reports {
		got = append(got, r.Code)
	}
	if !slices.Equal(got, want) {
		l.Errorf("%s: %v, want %v", what, got, want)
	}
	return batch
}

func xid(code int) string {
	return fmt.Sprintf("NVRM: Xid (PCI:0000:3b:00): %d, pid=7, name=a, text", code)
}

func TestFormats(t *testing.T) {
	const gpu = "00000000:3B:00.0"
	ofGPU := func(code uint64, details faults.Details) Report {
		return Report{Kind: Xid, Address: gpu, Code: code, GPUInstance: None, ComputeInstance: None, Details: details}
	}
	fallen := Report{Kind: OffTheBus, Address: gpu, Code: 79, GPUInstance: None, ComputeInstance: None}
	const nvlink5 = " XC0 i0 Link 08 (0x004505c6 0x00000000 0x00000000 0x00000000 0x00000000 0x00000000)"
	for records, want := range map[string]Report{
		"NVRM: Xid (PCI:0000:3b:00): 79, pid='<unknown>', name=<unknown>, GPU has fallen off the bus.": ofGPU(79, faults.Details{}),
		"NVRM: Xid (0000:3b:00): 48, An uncorrectable double bit error":                                ofGPU(48, faults.Details{}),
		"NVRM: Xid (PCI:0018:3b:00 GPU-I:05 GPU-CI:01): 94, pid=7, name=a, Contained: SM (0x1)": {Kind: Xid,
			Address: "00000018:3B:00.0", Code: 94, GPUInstance: 5, ComputeInstance: 1},
		"NVRM: Xid (PCI:0000:3b:00): 149, NETIR_LINK_EVT  Fatal  " + nvlink5:           ofGPU(149, faults.Details{IsFatal: true}),
		"NVRM: Xid (PCI:0000:3b:00): 145, pid=7, name=a, RLW_REMAP Nonfatal" + nvlink5: ofGPU(145, faults.Details{}),
		"NVRM: Xid (PCI:0000:3b:00): 74, pid=7, name=a, NVLink: fatal error detected on link 3(0x1, 0x0, 0x10000, 0x0, 0x0, 0x0, 0x0) " +
			"link 4(0x100, 0x0, 0x0, 0x0, 0x0, 0x0, 0xA)": ofGPU(74, faults.Details{LinkRegisters: [7]uint32{0x101, 2: 0x10000, 6: 10}}),

		"NVRM: GPU 0000:3b:00.0: GPU has fallen off the bus.": fallen,
		"NVRM: GPU at 0000:3b:00.0 has fallen off the bus.":   fallen,
		`NVRM: The NVIDIA GPU 0000:3b:00.0\x0aNVRM: (PCI ID: 10de:26b5) installed in this system has\x0aNVRM: fallen off the bus and is not responding`:       fallen,
		"NVRM: The NVIDIA GPU 0000:3b:00.0\nNVRM: (PCI ID: 10de:26b5) installed in this system has\neth0: up\nNVRM: fallen off the bus and is not responding": fallen,
		`NVRM: The NVIDIA GPU 0000:3b:00.0 (PCI ID: 10de:26b5)\x0aNVRM: installed in this system is not supported`:                                            {},
		"NVRM: GPU at PCI:0000:3b:00: GPU-9a613ad4-057b-4fb1-8572-ae2d3c112a92":                                                                               {},

		"nvidia-nvswitch1: SXid (PCI:0000:c8:00.0): 20034, Fatal, Link 08 LTSSM Fault Up": {Kind: FatalSXid,
			Address: "00000000:C8:00.0", Code: 20034, Port: 8},
		"nvidia-nvswitch1: SXid (PCI:0000:c8:00.0): 10003, Fatal, unhandled interrupt": {Kind: FatalSXid,
			Address: "00000000:C8:00.0", Code: 10003, Port: None},
		"nvidia-nvswitch3: SXid (PCI:0000:c8:00.0): 12028, Non-fatal, Link 32 egress non-posted PRIV error": {},
		"nvidia-nvswitch3: SXid (PCI:0000:c8:00.0): 20034, Severity 1 Engine instance 08":                   {},

		// Names that a user has chosen, also longer ones than the kernel allows.
		"NVRM: Xid (PCI:[4711]: segfault at 0 ip 0000:3b:00): 79, in a[1000+1000]":             {},
		"a[4711]: segfault at 0 in " + xid(79):                                                 {},
		"a[4711]: segfault at 0 in nvidia-nvswitch1: SXid (PCI:0000:c8:00.0): 10003, Fatal, a": {},
		`NVRM: a\x0a` + xid(79): {},
		`NVRM: Xid (PCI:0000:3b:00): 31, pid=7, name=\x0a` + xid(79):                                   ofGPU(31, faults.Details{}),
		"NVRM: GPU 0000:3b:00.0: process fallen off the bus has failed":                                {},
		"NVRM: Xid (PCI:0000:3b:00): 145, pid=7, name=a Fatal XC0 i0 Link 0 (0x, A Nonfatal" + nvlink5: ofGPU(145, faults.Details{}),
		"NVRM: Xid (PCI:0000:3b:00): 74, pid=7, name=NVLink: link 1(0x0,0x0,0x0,0x40000,0x0,0x0,0x0), " +
			"NVLink: fatal error detected on link 3(0x1, 0x0, 0x0, 0x0, 0x0, 0x0, 0x0)": ofGPU(74, faults.Details{LinkRegisters: [7]uint32{1}}),
	} {
		l := newLog(t)
		l.write(strings.Split(records, "\n")...)
		got := l.read(l.open()).Reports
		if want == (Report{}) && len(got) > 0 || want != (Report{}) && !slices.Equal(got, []Report{want}) {
			t.Errorf("%s:\n%+v, want %+v", records, got, want)
		}
	}
}

// Root can write a record to try the alerts. The line of a user that the journal forwards begins with a name and a PID.
func TestWhichRecordsCount(t *testing.T) {
	l := newLog(t)
	l.append("12,0,1,-;" + xid(63) + "\n12,1,1,-;" + strings.Replace(xid(48), "NVRM", "NVRM[7]", 1) +
		"\n4,2,1,-;a\n 4,3,1,-;" + xid(62) + "\n" + strings.Repeat("x", 3*bufferSize) + "\n4,4,1,-;" + xid(79) + "\n4,5,1,-;NVRM: X")
	log := l.open()
	l.expect("root, a forwarded line, a property, a long line", log, 63, 79)
	l.append("id (PCI:0000:3b:00): 95, text\n")
	l.expect("the rest of a line", log, 95)
}

func TestEachRecordCountsOnceInABoot(t *testing.T) {
	l := newLog(t)
	l.write(xid(48))
	log := l.open()
	if !l.expect("the first start", log, 48).IsOld {
		t.Error("a record from before the start isn't old")
	}
	l.write(xid(62))
	if l.expect("a new record", log, 62).IsOld {
		t.Error("a new record is old")
	}
	l.write(xid(64))
	_, err := log.Read() // and a crash before Commit
	l.must(err)
	l.write(xid(79))
	l.expect("after a restart", l.open(), 64, 79)
	l.expect("after another restart", l.open())

	l.write(xid(95), "NVRM: loading NVIDIA UNIX Open Kernel Module for x86_64  570.1", xid(119))
	l.expect("after a new load of the driver", l.open(), 119)

	l.must(l.position.SkipExisting())
	l.must(l.position.Create())
	l.write(xid(120))
	log = l.open()
	l.expect("errors that are known already", log)
	l.write(xid(140))
	l.expect("after known errors", log, 140)

	l.position.BootID = "boot-2"
	l.expect("another boot", l.open(), 119, 120, 140)
}

func TestStorm(t *testing.T) {
	l := newLog(t)
	log := l.open()
	l.expect("an empty log", log)
	l.write(append(slices.Repeat([]string{"eth0: up"}, maxRecords), xid(79))...)
	l.expect("the limit of a Read", log)
	l.expect("the next Read", log, 79)

	l.write(xid(48))
	log.reader.read = func(int, []byte) (int, error) {
		log.reader.read = unix.Read
		return -1, unix.EPIPE
	}
	if !l.expect("after overwritten records", log, 48).HasGap || l.read(log).HasGap {
		t.Error("a gap must be reported once")
	}
}

// TestLogOfThisMachine reads the real log, and writes an error there as an operator does to try the alerts. The error is
// harmless for other readers: no GPU has the address, and Xid 106 is NVIDIA's test message.
func TestLogOfThisMachine(t *testing.T) {
	tier.Gate(t)
	if os.Geteuid() == 0 {
		tier.SkipUnlessSelected(t, "as root, this test writes a fake GPU error to the kernel's log")
	}

	const path = "/dev/kmsg"
	r, err := openReader(path)
	need.That(t, !errors.Is(err, fs.ErrPermission) && !errors.Is(err, fs.ErrNotExist), "this user can't read the kernel's log: run the command with sudo")
	l := &testLog{T: t, path: path}
	l.must(err)
	defer func() { l.must(unix.Close(r.fd)) }()
	text := "NVRM: Xid (PCI:ffff:ff:1f): 106, a test of berth " + rand.Text()
	// The level 7 keeps the record off the console. The kernel limits the rate for each open file, so one record passes.
	writeErr := os.WriteFile(path, []byte("<7>"+text+"\n"), 0)
	records, found := 0, Report{}
	for ; ; records++ {
		record, ok, err := r.next()
		if l.must(err); !ok {
			break
		}
		if string(record.text) == text {
			found = new(parser).parse(record.text)
		}
	}
	if records == 0 || writeErr == nil && !r.hasGap && found.Address != "0000FFFF:FF:1F.0" {
		t.Errorf("%d records; the report of the test: %+v", records, found)
	}
}
