package nvml

import (
	"slices"
	"testing"

	"berth/gpu"
)

// A GPU without a usable serial number is listed all the same, and MIG devices have no board of their own.
func TestBoards(t *testing.T) {
	s := newStub(t, "new")
	s.control("gpus=6", "mig@0=1", "consumer@1=1", "serial@2=0000000000000", "serial@3=\x1b[2J\xff", "fail@4=nvmlDeviceGetSerial", "serial@5=0324218045123 ")
	const part, firmware = "692-2G506-0210-002", "92.00.36.00.10"
	noSerial := gpu.Board{PartNumber: part, Firmware: firmware}
	want := []gpu.Board{
		{Serial: "1320000000000", PartNumber: part, Firmware: firmware}, {}, {Firmware: firmware}, noSerial, noSerial, noSerial,
		{Serial: "0324218045123", PartNumber: part, Firmware: firmware},
	}
	var got []gpu.Board
	for _, d := range inventoryOf(t, s.open()).Devices {
		got = append(got, d.Board)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q\nwant %q", got, want)
	}
}
