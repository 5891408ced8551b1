package nvml

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestWidthOfThePCIeLink(t *testing.T) {
	s := newStub(t, "new")
	s.control()
	d := s.open()
	check := func(keys, want string) {
		t.Helper()
		s.control(strings.Fields(keys)...)
		if got, _ := findingsOf(t, d); got != want {
			t.Errorf("%s: %q, want %q", keys, got, want)
		}
	}
	check("pcie_width=16", "")
	check("pcie_width=2 pstate=8", "")
	check("pcie_width=8 pstate=2", "+pcie_narrow")
	check("pcie_width=2 pstate=8", "+pcie_narrow") // the notice doesn't come and go with the load

	port := filepath.Join(s.root, "sys/devices/pci0000:00/0000:00:01.0")
	s.write(filepath.Join(port, "0000:07:00.0/max_link_width"), "16\n")
	s.write(filepath.Join(port, "max_link_width"), "8\n")
	s.write(filepath.Join(s.root, "sys/bus/pci/devices/other"), "")
	if err := os.Symlink(filepath.Join(port, "0000:07:00.0"), pciDir(s.root, "00000000:07:00.0")); err != nil {
		t.Fatal(err)
	}
	check("pcie_width=8", "")
	check("pcie_width=4", "+pcie_narrow")
	check("pcie_width=4 virtual=1", "+pcie_narrow")
	check("model=T4 pcie_width=4", "+pcie_narrow")
	check("model=T4 pcie_width=4 virtual=1", "")
	check("model=RTX-3090 pcie_width=4", "")
	check("model=RTX-3090 pcie_width=2", "+pcie_narrow")
}
