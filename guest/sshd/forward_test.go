package sshd

import "testing"

func TestLimitOfListeners(t *testing.T) {
	l := newListeners(nil)
	defer l.closeAll()
	for i := 1; i <= maxListeners+1; i++ {
		if _, err := l.listenTCP(t.Context(), forwardedPort{}); (err == nil) != (i <= maxListeners) {
			t.Fatalf("listener %d: %v", i, err)
		}
	}
	if l.close("unknown") == nil {
		t.Error("a port that isn't forwarded was closed")
	}
}
