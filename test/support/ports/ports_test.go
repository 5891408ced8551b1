package ports

import (
	"errors"
	"net"
	"syscall"
	"testing"
)

// Linux chooses among about 7,000 ports, so without a reservation dozens of the listeners would get a reserved port.
func TestReservedPortsAreNotChosen(t *testing.T) {
	reserved := map[string]bool{}
	for range 200 {
		reserved[Reserve(t)] = true
	}
	for range 2000 {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		l.Close()
		if reserved[l.Addr().String()] {
			t.Fatalf("another listener got %s", l.Addr())
		}
	}
}

func TestProgramListensAtReservedPort(t *testing.T) {
	address := Reserve(t)
	for range 2 {
		if _, err := net.Dial("tcp", address); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatalf("a connection without a listener: %v", err)
		}
		l, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		conn.Close()
		l.Close()
	}
}
