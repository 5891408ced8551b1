// Package images builds small test images with the unusual settings found in users' images. It uses a static busybox
// and needs no network.
package images

import (
	"archive/tar"
	"bytes"
	"maps"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"berth/test/support/ociarchive"
)

// Image names. Each comment says what is unusual about the image.
const (
	OwnInit     = "own-init:1"    // has an init that only works as PID 1, and a STOPSIGNAL
	Environment = "environment:1" // has an entrypoint that sets up the environment
	Program     = "program:1"     // has a program as its entrypoint, and no shell
	StopSignal  = "stop-signal:1" // has a STOPSIGNAL for the command
	NoHome      = "no-home:1"     // HOME doesn't exist
	UserName    = "user-name:1"   // USER is a name, and su works without a password
	UserNumber  = "user-number:1" // USER is a number that isn't in /etc/passwd
	NoDir       = "no-dir:1"      // WORKDIR doesn't exist
	Volume      = "volume:1"      // declares a VOLUME for a directory that contains files
)

// ownInit behaves like the init of s6-overlay.
const ownInit = `#!/bin/sh
[ $$ = 1 ] || { echo "/init: can only run as pid 1"; exit 100; }
trap 'echo "init stops"; exit 0' USR1
echo "init runs"
"$@" & wait $!
`

// saveScript pretends to save its work on SIGTERM. The redirection hides the shell's message about the killed sleep.
const saveScript = `#!/bin/sh
trap 'echo saving; sleep 0.2; echo saved; exit 5' TERM
echo working
while :; do sleep 0.05; done 2>/dev/null
`

// recipes describes how to build each image, keyed by name.
var recipes = map[string]ociarchive.Options{
	OwnInit: {
		Files: map[string][]byte{"init": []byte(ownInit)},
		Config: func(c *v1.Config) {
			c.Entrypoint = []string{"/init"}
			c.Cmd = []string{"sleep", "1000"}
			c.StopSignal = "SIGUSR1"
		},
	},
	Environment: {
		Files: map[string][]byte{"entry": []byte("#!/bin/sh\nexport ACTIVATED=yes\nexec \"$@\"\n")},
		Config: func(c *v1.Config) {
			c.Entrypoint = []string{"/entry"}
			c.Cmd = []string{"env"}
		},
	},
	Program: {
		Config: func(c *v1.Config) {
			c.Entrypoint = []string{"/bin/echo", "program"}
			c.Cmd = []string{"default"}
		},
		Entries: []tar.Header{{Typeflag: tar.TypeReg, Name: "bin/sh", Mode: 0o644}}, // an empty file replaces the shell
	},
	StopSignal: {
		Config: func(c *v1.Config) {
			c.Entrypoint = nil
			c.StopSignal = "SIGRTMIN+3"
			c.Cmd = []string{
				"/bin/sh", "-c",
				"trap 'echo signal 37; exit' 37; echo working; while :; do sleep 0.05; done 2>/dev/null",
			}
		},
	},
	NoHome: {Env: []string{"HOME=/no/such/home"}, Config: plain},
	UserName: {
		User:   "berth",
		Config: plain,
		Files: map[string][]byte{
			"etc/passwd": []byte("root::0:0:root:/root:/bin/sh\nberth:x:1000:1000::/tmp:/bin/sh\n"),
		},
		Setuid: true,
	},
	UserNumber: {User: "4321:44", Config: plain},
	NoDir: {
		Config: func(c *v1.Config) {
			plain(c)
			c.WorkingDir = "/not/there"
		},
	},
	Volume: {
		Files: map[string][]byte{"data/model": []byte("weights")},
		Config: func(c *v1.Config) {
			plain(c)
			c.Volumes = map[string]struct{}{"/data": {}}
		},
	},
}

// plain makes the image run a shell, with no entrypoint.
func plain(c *v1.Config) {
	c.Entrypoint = nil
	c.Cmd = []string{"sh"}
}

// Archive returns the named image as an OCI archive. Every image includes /bin/save, a script that saves its work on
// SIGTERM.
func Archive(name string) ([]byte, error) {
	recipe := recipes[name]
	files := map[string][]byte{"bin/save": []byte(saveScript)}
	maps.Copy(files, recipe.Files)
	recipe.Name = name
	recipe.Files = files

	var archive bytes.Buffer
	err := ociarchive.Write(&archive, recipe)
	return archive.Bytes(), err
}
