package cli

import "testing"

func TestParseClusterAddress(t *testing.T) {
	for typed, want := range map[string]string{
		"gpu.lab": "https://gpu.lab:7181", "https://gpu.lab:1/": "https://gpu.lab:1",
		"https://gpu.lab": "https://gpu.lab", "gpu.lab/path": "", ":7181": "", "http://gpu.lab": "",
	} {
		if got, err := parseClusterAddress(typed); got != want || (err == nil) != (want != "") {
			t.Errorf("%s: %q, %v", typed, got, err)
		}
	}
}

func TestIsLoopback(t *testing.T) {
	for host, want := range map[string]bool{"localhost": true, "127.0.0.1": true, "::1": true, "10.0.0.1": false, "gpu.lab": false, "": false} {
		if IsLoopback(host) != want {
			t.Errorf("%q: want %v", host, want)
		}
	}
}
