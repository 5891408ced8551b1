package main

import (
	"errors"
	"net"
	"testing"
	"time"
)

// TestAddressInUse checks that another program on the address of berthd only delays the listener.
func TestAddressInUse(t *testing.T) {
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	retry := make(chan time.Time)
	l, late, err := listenLate(other.Addr().String(), retry)
	if err != nil || !late {
		t.Fatalf("late: %v, %v", late, err)
	}
	accepted := make(chan error)
	accept := func() {
		conn, err := l.Accept()
		if err == nil {
			err = conn.Close()
		}
		accepted <- err
	}
	go accept()
	retry <- time.Time{} // still in use
	if err := other.Close(); err != nil {
		t.Fatal(err)
	}
	go func() { // the listener may open the address at the tick before, or need another tick
		for {
			select {
			case retry <- time.Time{}:
			case <-t.Context().Done():
				return
			}
		}
	}()
	for { // the listener opens the address after the tick
		conn, err := net.Dial("tcp", l.Addr().String())
		if err == nil {
			_ = conn.Close()
			break
		}
	}
	if err := <-accepted; err != nil {
		t.Error(err)
	}
	go accept()
	if err := l.Close(); err != nil {
		t.Error(err)
	}
	if err := <-accepted; !errors.Is(err, net.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}
