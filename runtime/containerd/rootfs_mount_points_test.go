package containerd

import (
	"archive/tar"
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

// TestCheckMountPoints checks each link with which an image can move a mount to another place.
func TestCheckMountPoints(t *testing.T) {
	for name, test := range map[string]struct {
		links  map[string]string // path without leading slash → target
		target string            // of a mount, in addition to those of each container
		cwd    string
		says   string // in the error; empty: no error
	}{
		"no link":                     {target: "/workspace"},
		"a missing directory":         {target: "/a/b/c"},
		"a harmless link":             {links: map[string]string{"workspace": "/srv/files"}, target: "/workspace"},
		"the usual link of /var/run":  {links: map[string]string{"var/run": "/run"}, target: "/var/run/x"},
		"link to /dev":                {links: map[string]string{"workspace": "/dev"}, target: "/workspace", says: "/dev is reserved"},
		"relative link":               {links: map[string]string{"workspace": "../../proc/sys"}, target: "/workspace", says: "/proc is reserved"},
		"link of a parent":            {links: map[string]string{"home": "/dev"}, target: "/home/me", says: "resolves to /dev in"},
		"link through a link":         {links: map[string]string{"workspace": "a/../dev", "a": "/srv/x"}, target: "/workspace"},
		"up through a link":           {links: map[string]string{"workspace": "a/../../dev", "a": "/srv/x"}, target: "/workspace", says: "/dev is reserved"},
		"link to the root":            {links: map[string]string{"workspace": "/"}, target: "/workspace", says: "is reserved"},
		"link to itself":              {links: map[string]string{"workspace": "workspace"}, target: "/workspace", says: "too many levels"},
		"link to the helper":          {links: map[string]string{"workspace": "/.berth"}, target: "/workspace", says: "is reserved"},
		"link to the notice":          {links: map[string]string{"workspace": "/run/berth"}, target: "/workspace", says: "/run/berth is reserved"},
		"other files on a data dir":   {links: map[string]string{"etc": "/workspace"}, target: "/workspace", says: "/workspace/hosts is reserved"},
		"data directory on /etc":      {target: "/etc", says: "/etc/hosts is reserved"},
		"the kernel's files on data":  {links: map[string]string{"dev": "/workspace"}, target: "/workspace", says: "/dev in the container must be a directory"},
		"results on the data":         {links: map[string]string{".berth": "workspace"}, target: "/workspace", says: "is reserved"},
		"working directory":           {cwd: "/srv/new"},
		"working directory in /proc":  {cwd: "/proc/self/fd/7", says: "working directory"},
		"working directory by a link": {links: map[string]string{"srv": "/proc/self"}, cwd: "/srv/fd/7", says: "working directory"},
		"up from a mounted directory": {
			links: map[string]string{"workspace": "/dev/shm/..", "dev/shm": "/srv/a/b"}, target: "/workspace", says: "/dev is reserved",
		},
		"link hidden by an earlier mount": {
			links: map[string]string{"workspace": "/run/berth/x", "run/berth/x": "/srv"}, target: "/workspace", says: "/run/berth is reserved",
		},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			for link, target := range test.links {
				path := filepath.Join(root, link)
				if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.Symlink(target, path)); err != nil {
					t.Fatal(err)
				}
			}
			spec := &specs.Spec{Process: &specs.Process{Cwd: "/" + strings.TrimPrefix(test.cwd, "/")}}
			for _, target := range []string{"/proc", "/dev", "/dev/shm", "/sys", "/sys/fs/cgroup", runtime.HelperPath, "/etc/hosts", "/run/berth", test.target} {
				if target != "" {
					spec.Mounts = append(spec.Mounts, specs.Mount{Destination: target})
				}
			}
			err := checkMountPoints(root, spec)
			if test.says == "" && err != nil || test.says != "" && (!errors.Is(err, runtime.ErrInvalid) || !strings.Contains(err.Error(), test.says)) {
				t.Errorf("%v; want an error with %q", err, test.says)
			}
		})
	}
}

// TestLinkAsMountPoint checks that neither an image nor an earlier container with the same disk can
// move the data directory to a place that runc uses as root of the host.
func TestLinkAsMountPoint(t *testing.T) {
	f := newFixture(t, ociarchive.Options{Entries: []tar.Header{{Typeflag: tar.TypeSymlink, Name: "data", Linkname: "/dev"}}})
	disk := newDisk(t, 64)
	spec := onDisk("image", disk, "true")
	spec.Mounts[0].Target = "/data"
	if _, err := f.Create(t.Context(), spec); !errors.Is(err, runtime.ErrInvalid) || !strings.Contains(err.Error(), "/dev") {
		t.Errorf("a link of the image: %v", err)
	}
	first := shellSpec("first", "ln -s /proc/sys /workspace; echo linked")
	first.Disk = disk
	f.output(first)
	second := onDisk("second", disk, "ls -l /workspace")
	if _, err := f.Create(t.Context(), second); !errors.Is(err, runtime.ErrInvalid) || !strings.Contains(err.Error(), "/proc") {
		t.Errorf("a link of an earlier container: %v", err)
	}
	second.Root = runtime.RootSetAside
	if got := f.output(second); got != "total 0\n" {
		t.Errorf("with the files of the image, the container wrote %q", got)
	}
}

// TestHostileUserFiles checks that an image can't block berthd or read a file of the host through its
// list of users.
func TestHostileUserFiles(t *testing.T) {
	tier.Invariant(t)
	r := shared.open(t)
	for name, options := range map[string]ociarchive.Options{
		"pipe":           {Entries: []tar.Header{{Typeflag: tar.TypeFifo, Name: "etc/passwd"}}},
		"pipe as group":  {Entries: []tar.Header{{Typeflag: tar.TypeFifo, Name: "etc/group"}}},
		"device":         {Entries: []tar.Header{{Typeflag: tar.TypeChar, Name: "etc/passwd", Devmajor: 1, Devminor: 5}}},
		"directory":      {Entries: []tar.Header{{Typeflag: tar.TypeDir, Name: "etc/passwd/", Mode: 0o755}}},
		"link to itself": {Entries: []tar.Header{{Typeflag: tar.TypeSymlink, Name: "etc/passwd", Linkname: "passwd"}}},
		"link to a pipe": {Entries: []tar.Header{{Typeflag: tar.TypeFifo, Name: "pipe"},
			{Typeflag: tar.TypeSymlink, Name: "etc/passwd", Linkname: "../../../pipe"}}},
		"large file":      {Files: map[string][]byte{"etc/passwd": bytes.Repeat([]byte("#"), maxUserFile+1)}},
		"link to outside": {Entries: []tar.Header{{Typeflag: tar.TypeSymlink, Name: "etc/passwd", Linkname: "../../../../../../../../etc/shadow"}}},
	} {
		options.User = "daemon" // a user of the host, but not of the image
		imported, err := r.Import(t.Context(), bytes.NewReader(demoArchive(t, options)), "hostile:1")
		if err == nil {
			_, err = r.ImageUser(t.Context(), imported[0].Reference, imported[0].Digest)
		}
		if !errors.Is(err, runtime.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
	removeReplacedImages(t, r)
	if err := r.RemoveImage(t.Context(), "hostile:1"); err != nil {
		t.Error(err)
	}
	if err := unix.Access(r.cfg.tempMountsDir(), unix.F_OK); err != nil {
		t.Error(err)
	}
	if left, _ := filepath.Glob(filepath.Join(r.cfg.tempMountsDir(), "*")); len(left) > 0 {
		t.Errorf("left mounted: %q", left)
	}
}
