package snapshots

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/moby/sys/mountinfo"
)

// The fake host has the disk sda with two partitions, a logical volume on sda2, a loop device with a file on sda1,
// and the disk sdb.
func TestPlaceOfSnapshots(t *testing.T) {
	root, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	create := func(name string, write func(path string) error) {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := write(path); err != nil {
			t.Fatal(err)
		}
	}
	for name, text := range map[string]string{"sys/sda/sda1/partition": "1", "sys/sda/sda2/partition": "2",
		"sys/sdb/size": "1", "sys/loop0/loop/backing_file": root + "/data/image\n"} {
		create(name, func(path string) error { return os.WriteFile(path, []byte(text), 0o600) })
	}
	for name, target := range map[string]string{"sys/dev/block/8:1": "sys/sda/sda1", "sys/dev/block/8:2": "sys/sda/sda2", "sys/dev/block/8:16": "sys/sdb",
		"sys/dev/block/7:0": "sys/loop0", "sys/dev/block/253:0": "sys/dm-0",
		"sys/dm-0/slaves/sda2": "sys/sda/sda2", "sys/class/block/fake2": "sys/sda/sda2", "other/link": "data"} {
		create(name, func(path string) error { return os.Symlink(filepath.Join(root, target), path) })
	}
	d := disks{sys: filepath.Join(root, "sys")}
	for _, m := range []mountinfo.Info{
		{Mountpoint: "data", Major: 8, Minor: 1}, {Mountpoint: "partition", Major: 8, Minor: 2}, {Mountpoint: "other", Major: 8, Minor: 16},
		{Mountpoint: "lvm", Major: 253}, {Mountpoint: "loop", Major: 7}, {Mountpoint: "btrfs", Minor: 30, Source: "/dev/fake2"},
		{Mountpoint: "data/nfs", Minor: 31, Source: "nas:/backup"}, {Mountpoint: "memory", Minor: 32, FSType: "tmpfs"},
		{Mountpoint: "zfs1", Minor: 33, FSType: "zfs", Source: "tank/a"}, {Mountpoint: "zfs2", Minor: 34, FSType: "zfs", Source: "tank/b"},
	} {
		create(m.Mountpoint, func(path string) error { return os.MkdirAll(path, 0o700) })
		m.Mountpoint = filepath.Join(root, m.Mountpoint)
		d.mounts = append(d.mounts, &m)
	}
	const same = "on the same disk"
	for _, c := range []struct{ dir, data, want string }{
		{"data/new/snapshots", "data", same}, {"partition", "data", same}, {"lvm", "data", same}, {"loop", "data", same}, {"btrfs", "data", same},
		{"other/link/snapshots", "data", same}, {"zfs1", "zfs2", same}, {"memory", "data", "in memory"},
		{"other", "data", ""}, {"data/nfs/snapshots", "data", ""}, {"zfs1", "data", ""},
	} {
		if got := d.locationProblem("snapshots", filepath.Join(root, c.dir), filepath.Join(root, c.data)); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("snapshots in %s, data in %s: %q, want %q", c.dir, c.data, got, c.want)
		}
	}
	if LocationProblem("snapshots", filepath.Join(root, "snapshots"), root) == "" {
		t.Error("on this machine, a directory isn't on the disk of its parent")
	}
}
