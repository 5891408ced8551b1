package nvml

import (
	"slices"
	"testing"
)

// A GPU without a usable serial number is listed all the same, and MIG devices have none of their own.
func TestSerialNumbers(t *testing.T) {
	s := newStub(t, "new")
	s.control("gpus=6", "mig@0=1", "consumer@1=1", "serial@2=0000000000000", "serial@3=\x1b[2J\xff", "fail@4=nvmlDeviceGetSerial", "serial@5=0324218045123 ")
	want := []string{"1320000000000", "", "", "", "", "", "0324218045123"}
	var got []string
	for _, d := range inventoryOf(t, s.open()).Devices {
		got = append(got, d.Serial)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q\nwant %q", got, want)
	}
}
