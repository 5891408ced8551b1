package oci

import (
	"strings"
	"testing"
)

var sum = "sha256:" + strings.Repeat("ab", 32)

func TestParseReference(t *testing.T) {
	for text, want := range map[string]string{ // empty: invalid
		"busybox":                              "docker.io/library/busybox:latest",
		"library/busybox":                      "docker.io/library/busybox:latest",
		"docker.io/busybox:latest":             "docker.io/library/busybox:latest",
		"registry-1.docker.io/busybox":         "docker.io/library/busybox:latest",
		"Index.Docker.IO/library/busybox":      "docker.io/library/busybox:latest",
		"lab/train:2":                          "docker.io/lab/train:2",
		"GHCR.io/lab/train":                    "ghcr.io/lab/train:latest",
		"localhost/a:1":                        "localhost/a:1",
		"registry.lab:5000/a/b@" + sum:         "registry.lab:5000/a/b@" + sum,
		"busybox:1@" + sum:                     "docker.io/library/busybox@" + sum,
		"Evil/x:1":                             "", // Docker takes Evil for a registry
		"Busybox":                              "",
		"ghcr.io/Lab/train":                    "",
		"https://ghcr.io/a":                    "",
		"a/../../b":                            "",
		"user@registry.lab/a":                  "",
		"a b":                                  "",
		"a:b:c":                                "",
		"":                                     "",
		strings.Repeat("ab", 32):               "",
		strings.Repeat("a", MaxReference+1):    "",
		"busybox@sha256:12":                    "",
		"a@sha512:" + strings.Repeat("a", 128): "",
	} {
		got, err := ParseReference(text)
		switch {
		case want == "" && (err == nil || len(err.Error()) > 500):
			t.Errorf("%q gives %s, %v; want a short error", text, got, err)
		case want != "" && (err != nil || got.String() != want):
			t.Errorf("%q gives %s, %v; want %s", text, got, err, want)
		}
	}
}

func TestWithDigest(t *testing.T) {
	tagged, err := ParseReference("busybox:1")
	if err != nil {
		t.Fatal(err)
	}
	pinned, err := tagged.WithDigest(sum)
	if err != nil || pinned.String() != "docker.io/library/busybox@"+sum {
		t.Errorf("%s, %v", pinned, err)
	}
	if _, err := pinned.WithDigest(sum); err != nil {
		t.Error(err)
	}
	for _, other := range []string{"sha256:" + strings.Repeat("cd", 32), "sha256:12", ""} {
		if got, err := pinned.WithDigest(other); err == nil {
			t.Errorf("digest %q gives %s", other, got)
		}
	}
}

func TestParseRegistry(t *testing.T) {
	for host, want := range map[string]string{ // empty: invalid
		"docker.io": "docker.io", "registry-1.docker.io": "docker.io", "GHCR.io": "ghcr.io", "registry.lab:5000": "registry.lab:5000",
		"gpu1:5000": "gpu1:5000", "localhost": "localhost", "10.0.0.7:5000": "10.0.0.7:5000", "[::1]:5000": "[::1]:5000",
		"": "", "lab": "", "library": "", "Evil": "", "https://ghcr.io": "", "ghcr.io/lab": "", "no host.io": "", "a@b.io": "",
	} {
		if got, err := ParseRegistry(host); got != want || (err == nil) != (want != "") {
			t.Errorf("%q gives %q, %v; want %q", host, got, err, want)
		}
	}
}
