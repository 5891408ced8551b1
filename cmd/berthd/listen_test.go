package main

import "testing"

func TestOtherLoopback(t *testing.T) {
	for address, want := range map[string]string{"127.0.0.1:80": "[::1]:80", "127.0.0.1:0": "", "127.0.0.2:80": ""} {
		if got := otherLoopback(address); got != want {
			t.Errorf("%s: %q, want %q", address, got, want)
		}
	}
}
